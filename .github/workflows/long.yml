name: Long tests
on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-latest
    container: node:24-bookworm
    strategy:
      fail-fast: false
      matrix:
        script: ['test:long', 'test:mutants', 'test:model -- --seeds 500', 'test:model -- --real --seeds 20']
    steps:
      - uses: actions/checkout@v4
      - run: npm ci
      - run: npm run ${{ matrix.script }}
