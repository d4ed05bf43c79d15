# The targets that audit and publish a release. The Makefile includes this file.

.PHONY: image-audit image-push release-files release release-index conda-tools

image-audit: ## Fail if Debian has newer versions of pinned packages, or of those in the built images
	$(IMAGETOOL) audit

release-files: image-tools ## Build and audit images, Debian package and tar archive, without signing them
	IMAGE_EXACT=1 $(IMAGETOOL) build $(VARIANTS)
	$(IMAGETOOL) deb
	$(IMAGETOOL) audit

release: ## Build, audit, sign and check a release: KEY=private key (PEM, ECDSA P-256)
	@test -r "$(KEY)" || { echo "make release needs KEY=FILE, a private key: see Documentation/CONTAINER.md" >&2; exit 2; }
	$(MAKE) release-files
	$(IMAGETOOL) sign "$(KEY)"
	openssl pkey -in "$(KEY)" -pubout -out .build-image/release.pub
	$(IMAGETOOL) check .build-image/release.pub

release-index: ## Join the releases of two architectures in .build-image/index: RELEASES=folders, KEY=private key (optional)
	$(IMAGETOOL) index $(if $(KEY),--key "$(KEY)") $(RELEASES)

image-push: ## Push the images with their signatures: REPOSITORY=host/name, TAGS=others than the usual ones
	$(IMAGETOOL) push $(REPOSITORY) $(TAGS)

conda-tools:
	@dev/install-conda-tools.sh

image-test: conda-tools
