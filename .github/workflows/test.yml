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
    runs-on: ${{ matrix.runner }}
    container:
      image: swift:6.3.1-bookworm
      # The tests create namespaces, mounts and containers.
      options: --privileged
    steps:
      - run: apt-get update -qq && apt-get install -y -qq make python3 python3-venv
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - run: make ${{ github.event_name == 'schedule' && 'test-long' || 'test test-release' }}
