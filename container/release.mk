# The targets that audit and publish a release. The Makefile includes this file.

.PHONY: image-audit image-scan image-push release-files release release-index conda-tools test-install test-dependent test-arm \
	test-chart chart-cluster-tools chart-images test-chart-cluster docker-engine test-docker test-systemd

##@ Releases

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

release-index: ## Join the releases of two architectures in INDEX (default .build-image/index): RELEASES=folders, KEY=private key (optional)
	$(IMAGETOOL) index $(if $(KEY),--key "$(KEY)") $(if $(INDEX),--folder "$(INDEX)") $(RELEASES)

image-scan: ## Scan the images with trivy and a fresh database, and fail for a vulnerability that has a fix
	$(IMAGETOOL) scan

image-push: ## Scan the images, and push them with their signatures: REPOSITORY=host/name, TAGS=others than the usual ones
	$(IMAGETOOL) push $(REPOSITORY) $(TAGS)

##@ Tests of installations and of the chart

test-install: ## Run the programs of `make install` outside the checkout
	MAKE="$(MAKE)" Tests/Image/outside.sh install

test-dependent: tools ## Build and run programs that name the last commit by a git URL, with and without TLS
	SWIFT="$(SWIFT)" DEBUG_FLAGS="$(DEBUG_FLAGS)" Tests/Image/outside.sh dependent

test-arm: programs ## Build for arm64 on x86-64, and run a cluster of both architectures with qemu-user; needs root
	@dev/install-tools.sh arm64
	dev/test-environment.sh
	SWIFT="$(SWIFT)" container/cross-arm64.sh
	ETCD_UNDER_TEST="$(PROGRAMS)/etcd" PYTHONPATH=Tests/Interop .venv/bin/python -m pytest -q -p verdicts --timeout 600 Tests/Image/emulated_arm64.py

docker-engine:
	@dev/install-docker.sh engine

image-test: docker-engine

test-docker: programs image-tools docker-engine ## Run the manual's commands for Docker and Compose on a private engine, which needs root
	@dev/install-tools.sh test
	@dev/install-docker.sh compose
	dev/test-environment.sh
	IMAGE_ALLOW_NEWER=1 $(IMAGETOOL) build $(VARIANTS)
	.venv/bin/python -m pytest -v --timeout 600 -p support.no_skips Tests/Docker

test-systemd: programs image-tools ## Run the Debian package and its pages under systemd, on Debian 12 and 13; needs root
	@dev/install-tools.sh test
	dev/test-environment.sh
	IMAGE_ALLOW_NEWER=1 $(IMAGETOOL) deb
	.venv/bin/python -m pytest -v --timeout 1800 -p support.no_skips Tests/Systemd

test-chart: ## Lint and render the Helm chart, also with wrong values
	@dev/install-chart-tools.sh helm-4
	dev/test-environment.sh chart
	$(PYTEST) -q Tests/Chart/test_rendering.py

chart-cluster-tools:
	@dev/install-tools.sh test
	@dev/install-chart-tools.sh helm-3 helm-4 node runtime
	dev/test-environment.sh chart

chart-images: programs chart-cluster-tools ## Write our image, and those that the chart's tests need, to .build-image/chart/images.tar
	IMAGE_ALLOW_NEWER=1 PYTHONPATH=container python3 -B Tests/Chart/node/images.py

test-chart-cluster: chart-images ## Run the Helm chart on a real node of Kubernetes, which needs root, or on the cluster of CHART_KUBECONFIG
	Tests/Chart/node/run.sh .venv/bin/python -m pytest -v --timeout 3600 -n 4 --dist loadgroup --ignore Tests/Chart/test_rendering.py Tests/Chart

conda-tools:
	@dev/install-conda-tools.sh

image-test image-scan image-push: conda-tools
