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
    container: node:24-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      # The script installs MinIO with it.
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run
