# Runs one part of the full suite. `tests/run --parts` lists them.
name: Part

on:
  workflow_call:
    inputs:
      part:
        description: The part to run
        type: string
        required: true

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  run:
    name: ${{ inputs.part }}
    runs-on: ubuntu-24.04
    # A part takes up to 45 minutes on two cores, and a runner's two may be threads of one.
    timeout-minutes: 100
    # .ci/run installs Debian packages as root, and the tests create network namespaces and a Docker engine.
    # Benchmarks keep three replicas in /dev/shm.
    container:
      image: rust:1.100.1-bookworm
      options: --init --privileged --shm-size 2g
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: ${{ inputs.part == 'gate' && '1' || '0' }}
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      - if: inputs.part != 'gate'
        uses: actions/setup-go@v7
        with:
          go-version: stable
          cache: false
      # Debian's Python and Java are too old.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: |
          micromamba create -y -p /opt/languages -c conda-forge python=3.15 openjdk=25 maven
          echo /opt/languages/bin >>"$GITHUB_PATH"
      - run: rustup component add clippy rustfmt
      - run: apt-get update -q && apt-get install -q -y --no-install-recommends zstd
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # A cache is never replaced while its key stays, so only a job that has passed saves one. The action cannot see
      # the settings with which .ci/run compiles, because that script applies them later.
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ inputs.part }}-${{ hashFiles('.cargo/contributor.toml', '.ci/run') }}
      - if: inputs.part == 'upgrades' || inputs.part == 'kubernetes'
        uses: actions/cache@v5
        with:
          path: ~/.cache/minikafka/releases
          key: releases-${{ inputs.part }}-${{ runner.arch }}-${{ hashFiles('tests/harness/previous_release.py') }}

      # The runner mounts its own engine's socket, but the tests could not reach that engine's ports or share files
      # with it. With no engine at DOCKER_HOST, they start their own. In `env`, it would redirect the runner too.
      - run: DOCKER_HOST=unix:///nonexistent .ci/run "$PART"
        env:
          PART: ${{ inputs.part }}

      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: test-failures-${{ inputs.part }}-${{ github.run_attempt }}
          path: target/test-failures
