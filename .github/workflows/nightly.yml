# The third tier of the tests, with one job for each part.  The release workflow calls it too.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      names: ${{ steps.parts.outputs.names }}
    steps:
      - uses: actions/checkout@v7
      - id: parts
        shell: bash
        run: echo "names=$(.ci/release --list | jq --raw-input . | jq --slurp --compact-output .)" >>"$GITHUB_OUTPUT"

  part:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
        runner: [ubuntu-latest]
        include:
          - {part: arm64, runner: ubuntu-24.04-arm} # This part runs twice: under emulation, and natively.
    runs-on: ${{ matrix.runner }}
    container:
      image: debian:12
      options: --init --privileged --volume /tmp # The tests create namespaces, loop devices, and overlays in /tmp.
    timeout-minutes: ${{ matrix.part == 'branches' && 120 || 60 }} # That part runs the first two tiers.
    steps:
      - run: apt-get update -qq && apt-get install -y -qq --no-install-recommends ca-certificates git
      - uses: actions/checkout@v7
        with:
          fetch-depth: 2 # A fresh seed that fails is run again on the parent commit.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/release "$PART"
        env:
          PART: ${{ matrix.part }}
          NODE_GB: 1 # The part `size` then needs 9 GB. GitHub promises 14 GB, which must also hold the tools.
