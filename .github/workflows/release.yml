# For a tag such as v0.2.0: makes the packages, with a program for each platform, publishes the image, and drafts a
# release with these files and the chart.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.95"

jobs:
  test:
    uses: ./.github/workflows/test.yml

  containers:
    uses: ./.github/workflows/containers.yml

  packages:
    strategy:
      matrix:
        include:
          # A program needs a C library at least as new as the one that it was built with, so Linux builds in Debian 12.
          # The other packages are the same on all platforms, and are taken from the first.
          - { os: ubuntu-24.04, container: "rust:1.95-bookworm", options: --pgo, files: "*" }
          - { os: ubuntu-24.04-arm, container: "rust:1.95-bookworm", options: --pgo, files: "*.tar.gz" }
          - { os: macos-15, files: "*.tar.gz" }
    runs-on: ${{ matrix.os }}
    container: ${{ matrix.container }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo xtask package ${{ matrix.options }}
        env:
          CARGO_PROFILE_RELEASE_DEBUG: "false"
      - name: Check the version, and play in an empty folder
        shell: bash
        run: |
          kv=$PWD/target/dist/kv
          "$kv" --version | grep --fixed-strings --word-regexp "${GITHUB_REF_NAME#v}"
          cd "$(mktemp -d)"
          "$kv" play &
          trap 'kill $!' EXIT
          for address in 127.0.0.1:7700 127.0.0.1:7101/ready; do
            curl --fail --retry 6 --retry-all-errors --output response "$address"
          done
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.os }}
          path: target/packages/${{ matrix.files }}

  installations:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo xtask soak packages

  image:
    needs: [test, containers, packages, installations]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
      - name: Publish the image, and pack a chart that uses it
        run: |
          image=$REGISTRY/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker build --tag "$image" --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
          echo "$TOKEN" | docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin
          docker push "$image"
          sed -i "s|^image: .*|image: $image|" deploy/helm/values.yaml
          helm package deploy/helm --version "${GITHUB_REF_NAME#v}" --app-version "${GITHUB_REF_NAME#v}"
        env:
          REGISTRY: ${{ vars.REGISTRY }}
          TOKEN: ${{ secrets.REGISTRY_TOKEN || github.token }}
      - uses: actions/upload-artifact@v4
        with:
          name: chart
          path: kv-*.tgz

  draft:
    needs: [image]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          merge-multiple: true
      - run: sha256sum kv* >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes kv* SHA256SUMS
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
