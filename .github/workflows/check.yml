name: check

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: check-${{ github.head_ref || github.run_id }}
  cancel-in-progress: true

jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The steps install Debian's packages as root, and some create namespaces and mounts.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # earlier releases are built from the history
          persist-credentials: false
      - uses: ./.github/actions/prepare
      # A push is compared with the last commit that has passed, which need not be its parent.
      - uses: actions/cache/restore@v5
        with:
          path: ~/.cache/oncelog/ci
          key: run-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: run-
      - run: .ci/run
        env:
          BASE: ${{ github.event.pull_request.base.sha }}
      - uses: actions/cache/save@v5
        if: always()
        with:
          path: ~/.cache/oncelog/ci
          key: run-${{ github.run_id }}-${{ github.run_attempt }}
