# Runs the checks and all tests on every change, in parallel jobs, and `cargo xtask soak` once a week.
name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  # The release workflow begins with this one.
  workflow_call:

permissions:
  contents: read

env:
  # The oldest version that kv supports. Newer ones bring new lints.
  RUSTUP_TOOLCHAIN: "1.95"

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, macos-15]
        # `quick` is lint and the quick tier. The others are the areas of the full tier.
        part: [quick, core, sim, stage, unit, wasm, page, js, nodes, browser]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.part }}
          cache-directories: ~/.cache/kv
      - name: Allow network namespaces, and choose the browser that fits the installed driver
        if: runner.os == 'Linux'
        run: |
          sudo apt-get update -qq # Set-up unpacks Prometheus, and never calls sudo without a terminal.
          sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
          echo "KV_CHROMIUM=$(command -v google-chrome)" >>"$GITHUB_ENV"
      - name: Choose the browser
        if: runner.os == 'macOS'
        run: echo "KV_CHROMIUM=/Applications/Google Chrome.app/Contents/MacOS/Google Chrome" >>"$GITHUB_ENV"
      - run: brew install shellcheck
        if: runner.os == 'macOS' && (matrix.part == 'quick' || matrix.part == 'unit')
      - run: brew install prometheus
        if: runner.os == 'macOS' && matrix.part == 'nodes'
      - run: sudo apt-get install -qq -y --no-install-recommends libreoffice-calc-nogui
        if: runner.os == 'Linux' && (matrix.part == 'browser' || github.event_name == 'schedule')
      - run: brew install --cask libreoffice
        if: runner.os == 'macOS' && matrix.part == 'browser'
      - run: .ci/run
        if: matrix.part == 'quick'
      - run: cargo xtask test --full ${{ matrix.part }}
        if: matrix.part != 'quick'
      - run: cargo xtask soak
        if: github.event_name == 'schedule' && runner.os == 'Linux' && matrix.part == 'quick'

  # kv does not run on Windows, but xtask must compile there to point to WSL.
  windows:
    runs-on: windows-2025
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - run: cargo check --locked --package xtask
