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
      image: node:26-bookworm
      # Tests of faults mount disks and make network namespaces.
      options: --privileged
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        part:
          - run
          - promises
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
          - large-cluster
          - million-entries
          - model
          - model-processes
          - recoveries
          - native
          - platforms
    steps:
      - uses: actions/checkout@v4
        with:
          # The packages of releases are built from their commits.
          fetch-depth: 0
      # Tests list the files of the checkout, which belongs to a user outside the container.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # The script installs MinIO and Kubernetes with it.
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/nightly ${{ matrix.part }}
  # It asks the registry, whose answer changes without a commit, so it is no part of .ci/nightly.
  advisories:
    runs-on: ubuntu-latest
    container: node:26-bookworm
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - name: The versions in the lockfile
        run: npm audit --omit dev
      - name: The versions that a new installation of the package gets
        if: ${{ !cancelled() }}
        run: |
          rm package-lock.json
          npm install --package-lock-only --ignore-scripts --no-audit
          npm audit --omit dev
