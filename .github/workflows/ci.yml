name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  first-tier:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest]
        python: ["3.14", "3.15"]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: ${{ matrix.python }}
          cache: pip
      - run: pip install '.[quicktest]'
      - run: pytest
      - run: pip install '.[test]'
      - run: .ci/check
        if: matrix.os == 'ubuntu-latest' && matrix.python == '3.14'
      - name: Real brokers on this system
        run: pytest tests/io/test_testing.py tests/io/cli/test_produce_consume.py tests/io/broker/test_disk.py

  windows: # `.ci/release windows` runs the same tests under Wine.
    strategy:
      fail-fast: false
      matrix:
        python: ["3.14", "3.15"]
    runs-on: windows-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: ${{ matrix.python }}
          cache: pip
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false # The library for Go has no dependencies.
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - run: pip install '.[console]' confluent-kafka hypothesis pytest pytest-timeout
      - run: python -m pytest --noconftest -p no:cacheprovider -ra tests/test_disk_contract.py tests/long/windows/native

  action:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - id: odradek
        uses: ./.github/actions/start
        with:
          topics: orders:3:1
      - run: echo tea | odradek produce orders
      - run: test "$(odradek consume orders -e -b "$SERVERS")" = tea
        env:
          SERVERS: ${{ steps.odradek.outputs.bootstrap-servers }}

  second-tier:
    runs-on: ubuntu-latest
    container:
      image: debian:12
      options: --init --privileged --volume /tmp # The tests create namespaces, and mount file systems in /tmp.
    timeout-minutes: 90
    steps:
      - run: apt-get update -qq && apt-get install -y -qq --no-install-recommends ca-certificates git
      - uses: actions/checkout@v7
        with:
          fetch-depth: 2 # A fresh seed that fails is run again on the parent commit.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/run
