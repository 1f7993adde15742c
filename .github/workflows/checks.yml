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
  newest:
    if: github.event.schedule == '43 5 * * 1'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: .ci/run newest

  macos:
    if: github.event.schedule != '43 5 * * 1'
    runs-on: macos-15 # Apple silicon
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: python -m pip install -c constraints.txt pip
      - run: python -m pip install -c constraints.txt --build-constraint constraints.txt . --group test
      - run: python -m pytest --noconftest tests/process/macos/scenarios.py

  stages:
    if: github.event.schedule != '43 5 * * 1'
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.stage == 'seeds' && 240 || 90 }}
    container:
      image: python:3.15-bookworm # as in .python-version. The real peers come from Debian's packages
      options: --privileged --init # the tests make namespaces and mounts
    strategy:
      fail-fast: false
      matrix:
        # Each night, this job runs every stage of .ci/run full except "newest", and new seeds.
        stage: >-
          ${{ fromJSON(github.event_name == 'schedule'
          && '["static", "site", "quick", "unit", "samples", "faults", "security", "operations", "sequences", "process", "limits",
          "interop", "sdks", "locks", "browser", "containers", "matrix", "chart", "workloads", "package", "slow_clock", "seeds"]'
          || '["static", "site", "quick", "unit", "samples"]') }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - uses: actions/setup-go@v7
        with:
          go-version-file: examples/go/go.mod
          cache: false
      - if: matrix.stage == 'sdks'
        name: Install Maven 3.10 # Debian's is too old, and only downloads it
        working-directory: /opt
        run: |
          apt-get update && apt-get install -y --no-install-recommends maven
          mvn --batch-mode --strict-checksums dependency:copy -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory=.
          tar -xzf apache-maven-3.10.3-bin.tar.gz
          echo "$PWD/apache-maven-3.10.3/bin" >> "$GITHUB_PATH"
      - if: matrix.stage == 'sdks'
        uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: "25"
      - run: git config --system --add safe.directory "$PWD"
      - run: tests/support/install-peers >> "$GITHUB_PATH" && .ci/install packages
      - run: .ci/run ${{ matrix.stage }}
