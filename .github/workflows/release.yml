# A tag vVERSION drafts a release with archives, wheels and images, each with a checksum, and pushes the full
# image to this repository's container registry.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: 1.95.0

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v7
      - name: Compare the tag with Cargo.toml and the changelog
        run: |
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          grep -Fx "## ${GITHUB_REF_NAME#v}" CHANGELOG.md

  test:
    needs: version
    uses: ./.github/workflows/test.yml
    with:
      full: true

  binaries:
    needs: version
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: sudo apt-get update -q && sudo apt-get install -q -y --no-install-recommends kcat
      - run: packaging/release
      - run: packaging/check-wheel target/dist/*.whl
      - uses: actions/upload-artifact@v7
        with:
          name: binaries-${{ matrix.runner }}
          path: target/dist/minikafka-*
          if-no-files-found: error

  images:
    needs: version
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - name: Build, run and save both images
        shell: bash
        run: |
          version=${GITHUB_REF_NAME#v}
          mkdir images
          for target in full slim; do
            image=minikafka:$version-$target
            file=minikafka-$version-image-$target-$(uname -m).tar.gz
            docker build --target "$target" --tag "$image" \
              --label org.opencontainers.image.source="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
              --build-arg VERSION="$version" --build-arg MINIKAFKA_COMMIT="${GITHUB_SHA::7}" .
            docker run --rm --entrypoint /usr/bin/minikafka "$image" --version
            container=$(docker create "$image")
            docker cp "$container:/usr/share/doc/minikafka/THIRD-PARTY-NOTICES" - | tar xO | cmp - THIRD-PARTY-NOTICES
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

  draft:
    needs: [test, binaries, images]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          path: assets
          merge-multiple: true
      - run: sha256sum --check ./*.sha256
        working-directory: assets
      - name: Draft the release with its section of the changelog
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v title="## ${GITHUB_REF_NAME#v}" '/^## / { inside = $0 == title; next } inside' CHANGELOG.md >notes.md
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file notes.md assets/*

  registry:
    needs: draft
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: images-*
          merge-multiple: true
      - name: Push the tested images under one name
        shell: bash
        env:
          TOKEN: ${{ github.token }}
        run: |
          version=${GITHUB_REF_NAME#v}
          image=ghcr.io/${GITHUB_REPOSITORY,,}:$version
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for processor in x86_64 aarch64; do
            docker load --input "minikafka-$version-image-full-$processor.tar.gz"
            docker tag "minikafka:$version-full" "$image-$processor"
            docker push "$image-$processor"
          done
          docker buildx imagetools create --tag "$image" "$image-x86_64" "$image-aarch64"

  # The macOS build is untried, so nothing waits for it. If it passes its checks, it joins the draft.
  macos:
    needs: draft
    continue-on-error: true
    runs-on: macos-15
    timeout-minutes: 60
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
      - run: gh release upload "$GITHUB_REF_NAME" target/dist/minikafka-*
        env:
          GH_TOKEN: ${{ github.token }}
