# Runs the image, Compose, the systemd units and the chart on the runner's Docker and on kind.
name: containers

on:
  schedule:
    - cron: "47 3 * * 1"
  pull_request:
    paths: [Dockerfile, compose.yaml, "deploy/**", "scripts/**", "tests/deployments/**"]
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.95"

jobs:
  containers:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: docker build --tag kv:test .
      - run: kind create cluster --wait 5m && kind load docker-image kv:test
      - run: cargo xtask soak containers --docker unix:///var/run/docker.sock --kubernetes kind-kind --image kv:test
