# Pushes and pull requests run the gate. The nightly and release workflows call this one for the full suite.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      full:
        description: Run the full suite and check security advisories
        type: boolean
        required: true

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: 1.95.0

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.full && 180 || 60 }}
    # .ci/run installs Debian packages as root, and the tests create network namespaces and a Docker engine.
    # Benchmarks keep three replicas in /dev/shm.
    container:
      image: rust:1.95.0-bookworm
      options: --init --privileged --shm-size 2g
    steps:
      - uses: actions/checkout@v7
        with:
          # The full suite builds the previous release.
          fetch-depth: ${{ inputs.full && '0' || '1' }}
      - uses: actions/setup-node@v7
        with:
          node-version: 20
          package-manager-cache: false
      - if: inputs.full
        uses: actions/setup-go@v7
        with:
          go-version: stable
          cache: false
      - if: inputs.full
        uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: rustup component add clippy rustfmt
      - run: apt-get update -q && apt-get install -q -y --no-install-recommends python3-venv
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ inputs.full && 'full' || '' }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: test-failures
          path: target/test-failures

  platforms:
    if: inputs.full
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container:
      image: rust:1.95.0-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v7
      - run: apt-get update -q && apt-get install -q -y --no-install-recommends python3-venv
      - run: .ci/run platforms

  readme-on-macos:
    if: inputs.full
    runs-on: macos-15
    timeout-minutes: 45
    # Like the macOS archive, it holds up no release before it has passed once.
    continue-on-error: true
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo build --release --locked
      - run: python3 tests/platforms/first_failure.py target/release/minikafka

  compose-on-arm64:
    if: inputs.full
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - name: Run the README's Compose commands
        shell: bash
        run: |
          grep '^docker compose ' README.md >"$RUNNER_TEMP/commands"
          bash -ex "$RUNNER_TEMP/commands" </dev/null | tee "$RUNNER_TEMP/output"
          grep -E 'Leader: 3\s+Replicas: 2,3,1' "$RUNNER_TEMP/output"

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          # packaging/semver builds earlier releases.
          fetch-depth: 0
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-deny,cargo-semver-checks
      - run: cargo deny check licenses bans sources
      # A new advisory must not fail an unrelated pull request.
      - if: inputs.full
        run: cargo deny check advisories
      - run: packaging/notices.py --check
      - run: packaging/semver
      - run: packaging/package

  workflows:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: docker://rhysd/actionlint:1.7.12
