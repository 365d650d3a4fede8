name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  FULL: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 190
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade test builds earlier releases
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache: false # the tests run as root, with root's cache
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - uses: mamba-org/setup-micromamba@v2
        if: env.FULL == 'true'
        with:
          init-shell: none
      - name: Free disk space for PyTorch and the build cache
        if: env.FULL == 'true'
        run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/dotnet
      - name: Allow unprivileged user namespaces
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: Let the tests' unprivileged users reach the checkout
        run: chmod o+x "$HOME"
      - name: make test
        if: env.FULL != 'true'
        run: sudo env "PATH=$PATH" CI=true bash .ci/run
      - name: make test-full
        if: env.FULL == 'true'
        run: sudo env "PATH=$PATH" CI=true make test-full
