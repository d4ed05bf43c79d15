name: Test
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 1 * * *"
permissions:
  contents: read
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        # The release of Go etcd that the tests compare with. They install 3.5.1 themselves.
        go-etcd: [3.5.1, 3.7.1]
    runs-on: ${{ matrix.runner }}
    container:
      image: swift:6.3.1-bookworm
      # The tests create namespaces, mounts and containers. With cgroup v2, podman gets no controllers below a cgroup that has processes,
      # so it needs the runner's root cgroup. Without an init, orphans that have ended would stay in the table of processes.
      options: --privileged --cgroupns=host --init
    env:
      # A runner keeps nothing.
      CHECK_CACHE: ""
    steps:
      - run: apt-get update -qq && apt-get install -y -qq make python3 python3-venv curl
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      # The tests install Helm, Kubernetes and the scanners with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install Go etcd
        if: matrix.go-etcd != '3.5.1'
        working-directory: /opt
        run: |
          unpack() {
            name=etcd-v$2-linux-$(dpkg --print-architecture)
            release=https://github.com/etcd-io/etcd/releases/download/v$2
            curl -fsSL --remote-name-all "$release/$name.tar.gz" "$release/SHA256SUMS"
            sha256sum --check --ignore-missing SHA256SUMS
            tar --no-same-owner -xf "$name.tar.gz"
            echo "$1=$PWD/$name" >>"$GITHUB_ENV"
          }
          unpack ETCD_GO_PROGRAMS ${{ matrix.go-etcd }}
          unpack ETCD_GO_OTHER_PROGRAMS 3.6.14
      # A runner has no cgroup v1, which the tests' own node needs. kind starts its node beside this container, with the runner's Docker.
      - name: Start a cluster for the chart
        if: github.event_name == 'schedule'
        run: |
          micromamba create -qy -p /opt/kind -c conda-forge kubernetes-kind docker-cli
          export PATH="/opt/kind/bin:$PATH"
          kind create cluster --wait 5m
          # conda-forge has no kubectl for Arm.
          docker cp --follow-link kind-control-plane:/usr/bin/kubectl /usr/local/bin/kubectl
          make chart-images
          kind load image-archive .build-image/chart/images.tar
          docker network connect kind "${{ job.container.id }}"
          kind get kubeconfig --internal >/opt/kind/kubeconfig
          echo CHART_KUBECONFIG=/opt/kind/kubeconfig >>"$GITHUB_ENV"
      # GitHub ends a job after 360 minutes. Cases that have begun run past MINUTES, and each one that hangs takes 40 more.
      - run: ${{ github.event_name == 'schedule' && 'make test-long MINUTES=180' || '.ci/run' }}
