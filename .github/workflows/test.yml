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
      # The runner's Docker looks for the folders of bind mounts on the runner, so this folder has the same path on both sides.
      volumes:
        - /srv/docker-tests:/srv/docker-tests
    env:
      # A runner keeps nothing.
      CHECK_CACHE: ""
      # A runner has no cgroup v1 for a private engine, so the tests of Docker use the runner's. Set this nowhere else: the tests
      # take the manual's names of containers and volumes, which a developer may use for real data.
      MACHINES_DOCKER_FOLDER: /srv/docker-tests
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
      # GitHub mounts the socket of the runner's Docker into this container, but no client. Debian's client is too old for that engine.
      - name: Install Docker's client
        run: |
          micromamba create -qy -p /opt/docker -c conda-forge docker-cli docker-compose
          install /opt/docker/bin/docker /usr/local/bin
          install -D -t /usr/local/lib/docker/cli-plugins /opt/docker/bin/docker-compose
          docker version
          docker compose version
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
          micromamba create -qy -p /opt/kind -c conda-forge kubernetes-kind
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
