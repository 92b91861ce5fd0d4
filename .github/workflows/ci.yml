name: CI
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-latest
    # The script installs Debian's packages as root.
    container: node:26-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          # The packages of releases are built from their commits.
          fetch-depth: 0
      # The checkout belongs to a user outside the container.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # The script installs MinIO with it.
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run
  # Packs and installs the package, and runs the README's example, `up`, `down`, `cipherlog/testing` and the quickstart.
  first-hour:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: npm ci
      - run: npm run test:first-hour
