# A tag vVERSION drafts a release with archives, wheels and images, each with a checksum, and pushes the full
# image to this repository's container registry. Started by hand, it builds and checks the same files, and publishes nothing.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      version: ${{ steps.read.outputs.version }}
    steps:
      - uses: actions/checkout@v7
      - id: read
        run: sed -n '/^\[workspace.package]/,/^$/s/^version = "\(.*\)"/version=\1/p' Cargo.toml >>"$GITHUB_OUTPUT"
      - name: Compare the tag with Cargo.toml and the changelog
        env:
          VERSION: ${{ steps.read.outputs.version }}
        run: |
          if [ "$GITHUB_REF_TYPE" = tag ]; then
            [ "$GITHUB_REF_NAME" = "v$VERSION" ] || { echo "::error::Cargo.toml has version $VERSION"; exit 1; }
          fi
          grep -Fx "## $VERSION" CHANGELOG.md || { echo "::error::CHANGELOG.md has no section $VERSION"; exit 1; }

  gate:
    needs: version
    uses: ./.github/workflows/part.yml
    with:
      part: gate

  # No image is pushed before one has formed a cluster.
  compose:
    needs: version
    uses: ./.github/workflows/part.yml
    with:
      part: compose

  # Nothing waits for this. Add it to the `needs` of `draft` once it has passed on GitHub's runners.
  full-suite:
    needs: version
    uses: ./.github/workflows/test.yml
    with:
      full: true
      without-gate: true

  # What is published is built without a cache.
  binaries:
    needs: version
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: sudo apt-get update -q && sudo apt-get install -q -y --no-install-recommends kcat
      - run: packaging/notices.py --check
      - run: packaging/release
      - run: packaging/check-wheel target/dist/*.whl
      - uses: actions/upload-artifact@v7
        with:
          name: binaries-${{ matrix.runner }}
          path: target/dist/minikafka-*
          if-no-files-found: error
          overwrite: true

  images:
    needs: version
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - name: Build, run and save both images
        shell: bash
        env:
          VERSION: ${{ needs.version.outputs.version }}
        run: |
          mkdir images
          for target in full slim; do
            image=minikafka:$VERSION-$target
            file=minikafka-$VERSION-image-$target-$(uname -m).tar.gz
            docker build --target "$target" --tag "$image" \
              --label org.opencontainers.image.source="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
              --build-arg VERSION="$VERSION" --build-arg MINIKAFKA_COMMIT="${GITHUB_SHA::7}" .
            docker run --rm --entrypoint /usr/bin/minikafka "$image" --version
            container=$(docker create "$image")
            docker cp "$container:/usr/share/doc/minikafka/THIRD-PARTY-NOTICES" - | tar xO | cmp - THIRD-PARTY-NOTICES
            docker cp "$container:/etc/ssl/certs/ca-certificates.crt" - | tar xO | grep -c 'BEGIN CERTIFICATE'
            docker cp "$container:/usr/bin/minikafka" "$RUNNER_TEMP/minikafka"
            packaging/check_backtrace.py "$RUNNER_TEMP/minikafka"
            docker save "$image" | gzip >"images/$file"
            (cd images && sha256sum "$file" >"$file.sha256")
          done
      - uses: actions/upload-artifact@v7
        with:
          name: images-${{ matrix.runner }}
          path: images
          if-no-files-found: error
          overwrite: true

  draft:
    needs: [version, gate, binaries, images]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      # The run also has the logs of failed tests, even from earlier attempts.
      - uses: actions/download-artifact@v8
        with:
          pattern: "{binaries,images}-*"
          path: assets
          merge-multiple: true
      - run: sha256sum --check ./*.sha256
        working-directory: assets
      - name: Take the notes from the changelog
        env:
          VERSION: ${{ needs.version.outputs.version }}
        run: awk -v title="## $VERSION" '/^## / { inside = $0 == title; next } inside' CHANGELOG.md | tee notes.md
      - if: github.event_name == 'push'
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file notes.md assets/*
        env:
          GH_TOKEN: ${{ github.token }}

  registry:
    needs: [version, draft, compose]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      packages: write
    env:
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: images-*
          merge-multiple: true
      - name: Load the tested images
        shell: bash
        run: |
          for processor in x86_64 aarch64; do
            docker load --input "minikafka-$VERSION-image-full-$processor.tar.gz"
            docker tag "minikafka:$VERSION-full" "ghcr.io/${GITHUB_REPOSITORY,,}:$VERSION-$processor"
          done
      - name: Push them under one name
        if: github.event_name == 'push'
        shell: bash
        env:
          TOKEN: ${{ github.token }}
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:$VERSION
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker push "$image-x86_64"
          docker push "$image-aarch64"
          docker buildx imagetools create --tag "$image" "$image-x86_64" "$image-aarch64"

  # The macOS build is untried, so nothing waits for it. If it passes its checks, it joins the draft.
  macos:
    needs: draft
    continue-on-error: true
    runs-on: macos-15
    timeout-minutes: 90
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: brew install kcat
      - run: packaging/release
      - run: packaging/check-wheel target/dist/*.whl
      - if: github.event_name == 'push'
        run: gh release upload "$GITHUB_REF_NAME" target/dist/minikafka-*
        env:
          GH_TOKEN: ${{ github.token }}
