# Runs the stages of .ci/run side by side. actionlint accepts this file, but no forge has run it yet.
name: checks

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

jobs:
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        stage: [static, site, short, released, newest]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the tests run the released versions
      - uses: actions/setup-python@v5
        with:
          python-version: "3.x"
      - run: .ci/run ${{ matrix.stage }}

  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: python:3.11-bookworm # the real peers come from Debian's packages
      options: --privileged --init # the tests make namespaces and mounts
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(github.event_name == 'schedule' && '["nightly"]' || '["guards", "process", "interop"]') }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --system --add safe.directory "$PWD"
      - run: .ci/run ${{ matrix.stage }}
