# Runs the stages of .ci/run side by side. No forge has run this file yet.
name: checks

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * *"
    - cron: "43 5 * * 1" # only the job "newest"

permissions:
  contents: read

jobs:
  pythons:
    if: github.event.schedule != '43 5 * * 1'
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.12", "3.13", "3.14", "3.15"]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-python@v5
        with:
          python-version: ${{ matrix.python }}
      - run: PYTHONS=${{ matrix.python }} .ci/run pythons

  newest:
    if: github.event.schedule == '43 5 * * 1'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2 # for the newest Python
        with:
          init-shell: none
      - run: .ci/run newest

  macos:
    if: github.event.schedule != '43 5 * * 1'
    runs-on: macos-15 # Apple silicon
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.14"]
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: ${{ matrix.python }}
      - run: python -m pip install -c constraints.txt pip
      - run: python -m pip install -c constraints.txt --build-constraint constraints.txt . --group test
      - run: python -m pytest --noconftest tests/process/macos/scenarios.py

  stages:
    if: github.event.schedule != '43 5 * * 1'
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.stage == 'seeds' && 240 || 90 }}
    container:
      image: python:3.11-bookworm # the real peers come from Debian's packages
      options: --privileged --init # the tests make namespaces and mounts
    strategy:
      fail-fast: false
      matrix:
        # Each night, this job and "pythons" run every stage of .ci/run full except "newest", and new seeds.
        stage: >-
          ${{ fromJSON(github.event_name == 'schedule'
          && '["static", "site", "quick", "unit", "samples", "released", "faults", "security", "operations", "sequences", "process",
          "interop", "sdks", "browser", "containers", "matrix", "chart", "workloads", "package", "slow_clock", "released_all", "seeds"]'
          || '["static", "site", "quick", "unit", "samples", "released"]') }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - if: matrix.stage == 'sdks'
        uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          cache: false
      - if: matrix.stage == 'sdks'
        run: apt-get update && apt-get install -y --no-install-recommends openjdk-17-jdk-headless maven
      - run: git config --system --add safe.directory "$PWD"
      - run: tests/support/install-peers >> "$GITHUB_PATH" && .ci/install packages
      - run: .ci/run ${{ matrix.stage }}
