name: long

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

concurrency: long

jobs:
  long:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # earlier releases are built from the history
          persist-credentials: false
      - uses: ./.github/actions/prepare
      # A job may be too short for all steps. The next one continues with the journal of this one.
      - uses: actions/cache/restore@v5
        with:
          path: ~/.cache/oncelog/ci
          key: long-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: long-
      - run: .ci/long --once
        timeout-minutes: 345
      - uses: actions/cache/save@v5
        if: always()
        with:
          path: ~/.cache/oncelog/ci
          key: long-${{ github.run_id }}-${{ github.run_attempt }}
