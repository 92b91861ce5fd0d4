name: Nightly
on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-latest
    container:
      image: node:24-bookworm
      # Tests of faults mount disks and make network namespaces.
      options: --privileged
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        part:
          - run
          - seeds
          - long-1
          - long-2
          - long-3
          - long-4
          - long-5
          - long-6
          - bench
          - mutants
          - simulations
          - model
          - model-processes
          - native
    steps:
      - uses: actions/checkout@v4
      # The script installs MinIO and Kubernetes with it.
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/nightly ${{ matrix.part }}
