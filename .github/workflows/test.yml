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
    container:
      image: rust:1.95.0-bookworm
      options: --init --privileged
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
        uses: mamba-org/setup-micromamba@v2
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
