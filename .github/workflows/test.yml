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
      without-gate:
        description: Leave out the gate and the Compose test, which the caller runs itself
        type: boolean
        default: false
  workflow_dispatch:
    inputs:
      full:
        description: Run the full suite and check security advisories
        type: boolean
        default: false

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  gate:
    if: ${{ !inputs.without-gate }}
    uses: ./.github/workflows/part.yml
    with:
      part: gate

  compose:
    if: ${{ !inputs.without-gate }}
    uses: ./.github/workflows/part.yml
    with:
      part: compose

  list-parts:
    if: inputs.full
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        shell: bash
        run: |
          parts=$(tests/run --parts | jq --raw-input --null-input --compact-output '[inputs] - ["gate"]')
          echo "parts=$parts" >>"$GITHUB_OUTPUT"

  parts:
    needs: list-parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list-parts.outputs.parts) }}
    uses: ./.github/workflows/part.yml
    with:
      part: ${{ matrix.part }}

  platforms:
    if: inputs.full
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.100.1-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v7
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: |
          micromamba create -y -p /opt/languages -c conda-forge python=3.15
          echo /opt/languages/bin >>"$GITHUB_PATH"
      - uses: Swatinem/rust-cache@v2
      - run: .ci/run platforms

  # The gate optimises some crates. This has the build of a newcomer, whose nodes are the slowest.
  readme:
    if: inputs.full
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      - run: cargo build --locked --workspace
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: python3 tests/platforms/first_failure.py target/debug/minikafka
      - run: cargo test --locked --workspace

  readme-on-macos:
    if: inputs.full
    runs-on: macos-15
    timeout-minutes: 90
    # Like the macOS archive, it holds up no release before it has passed once.
    continue-on-error: true
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      - run: cargo build --locked --workspace
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: python3 tests/platforms/first_failure.py target/debug/minikafka

  compose-on-arm64:
    if: inputs.full
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - name: Run the README's Compose commands
        shell: bash
        run: |
          grep -E '^([A-Z_]+=\w+ )?docker compose ' README.md >"$RUNNER_TEMP/commands"
          bash -ex "$RUNNER_TEMP/commands" </dev/null | tee "$RUNNER_TEMP/output"
          grep -E 'Leader: 3\s+Replicas: 2,3,1' "$RUNNER_TEMP/output"

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-deny
      - run: cargo deny check licenses bans sources
      # A new advisory must not fail an unrelated pull request.
      - if: inputs.full
        run: cargo deny check advisories
      - run: packaging/notices.py --check
      - run: packaging/package

  workflows:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: docker://rhysd/actionlint:1.7.12
