# For a tag, publishes that release. Each night, rebuilds the newest release with Debian's newest packages.
name: Release
on:
  push:
    tags: ["v*"]
  schedule:
    - cron: "17 3 * * *"
permissions:
  contents: read
concurrency: release
defaults:
  run:
    shell: bash
jobs:
  # The other jobs run the release's own scripts, which may be older than this file: call only targets that the newest release has.
  plan:
    runs-on: ubuntu-24.04
    outputs:
      commit: ${{ steps.plan.outputs.commit }}
      dated: ${{ steps.plan.outputs.dated }}
      tags: ${{ steps.plan.outputs.tags }}
      latest: ${{ steps.plan.outputs.latest }}
      prerelease: ${{ steps.plan.outputs.prerelease }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - id: plan
        env:
          PYTHONPATH: container
        run: python3 -B -m imagetool plan "$GITHUB_REF" >>"$GITHUB_OUTPUT"
  build:
    needs: plan
    if: needs.plan.outputs.commit != ''
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container:
      image: swift:6.3.1-bookworm
      # test.yml has the reasons.
      options: --privileged --cgroupns=host --init
    env:
      IMAGE_SOURCE: ${{ github.server_url }}/${{ github.repository }}
      IMAGE_BUILDER: ${{ github.server_url }}/${{ github.workflow_ref }}
      # A runner keeps nothing.
      CHECK_CACHE: ""
    steps:
      - run: apt-get update -qq && apt-get install -y -qq make python3 python3-venv curl gh skopeo
      - uses: actions/checkout@v4
        with:
          ref: ${{ needs.plan.outputs.commit }}
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      # The lock file is outside the checkout, so that the images name a commit from which they can be built again.
      - name: Pin Debian's newest packages
        if: github.event_name == 'schedule'
        run: |
          export IMAGE_DEBIAN_LOCK="$RUNNER_TEMP/debian-packages.lock.json"
          make image-update-debian-lock
          echo "IMAGE_DEBIAN_LOCK=$IMAGE_DEBIAN_LOCK" >>"$GITHUB_ENV"
      # The tests install the scanners with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # All tests, because some of Debian's packages are linked into the programs.
      - run: .ci/run
      - name: Check that the checkout is still the commit
        run: git status --short && test -z "$(git status --porcelain)"
      - run: make release-files
      - run: tar -C .build-image -czf "release-$(dpkg --print-architecture).tar.gz" release
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: release-*.tar.gz
  publish:
    needs: [plan, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
      id-token: write
    container: debian:bookworm
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - run: apt-get update -qq && apt-get install -y -qq ca-certificates git make python3 curl gh jq skopeo
      - uses: actions/checkout@v4
        with:
          ref: ${{ needs.plan.outputs.commit }}
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - uses: sigstore/cosign-installer@v3
      # Each push installs trivy with it, and scans all images first.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: for name in amd64 arm64; do mkdir "$name"; tar -C "$name" -xf "release-$name.tar.gz"; done
      - run: make release-index RELEASES="amd64/release arm64/release"
      - name: Scan, push and sign
        env:
          IMAGE_RELEASE: .build-image/index
          DATED: ${{ needs.plan.outputs.dated }}
          FOLLOWED: ${{ needs.plan.outputs.tags }}
        run: |
          # cosign and skopeo both read this login.
          cosign login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          repository="ghcr.io/${GITHUB_REPOSITORY,,}"
          # The tags that people follow move only after the signing.
          make -s image-push REPOSITORY="$repository" TAGS="$DATED" | xargs -r cosign sign --yes --recursive
          for statement in ./*/release/*.provenance.json; do
            image="$repository@sha256:$(jq -r '.subject[0].digest.sha256' "$statement")"
            jq .predicate "$statement" >predicate.json
            cosign attest --yes --type slsaprovenance1 --predicate predicate.json "$image"
            cosign attest --yes --type spdxjson --predicate "${statement%.provenance.json}.spdx.json" "$image"
            cosign attest --yes --type cyclonedx --predicate "${statement%.provenance.json}.cyclonedx.json" "$image"
            cosign attest --yes --type openvex --predicate "${statement%.provenance.json}.openvex.json" "$image"
            cosign attest --yes --type urn:swift-etcd:debian-lock:v1 --predicate "${statement%.provenance.json}.debian-lock.json" "$image"
          done
          make image-push REPOSITORY="$repository" TAGS="$FOLLOWED"
      - if: github.event_name == 'push'
        run: |
          cp ./*/release/*.deb ./*/release/*.gz .
          cp amd64/release/swift-etcd.openvex.json .
          cp arm64/release/swift-etcd.openvex.json swift-etcd-arm64.openvex.json
          sha256sum ./*.deb ./*.gz ./*.openvex.json >SHA256SUMS
          cosign sign-blob --yes --bundle SHA256SUMS.bundle SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --generate-notes \
            --latest=${{ needs.plan.outputs.latest }} --prerelease=${{ needs.plan.outputs.prerelease }} \
            ./*.deb ./*.gz ./*.openvex.json SHA256SUMS*
