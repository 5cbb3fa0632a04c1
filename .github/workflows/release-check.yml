# See docs/project/releasing.md. The check needs root, loop devices and systemd-nspawn, and a skipped test counts as failed.
# It has passed only on Debian 12. On Ubuntu, expect failures in the tests that need Debian's packages.
name: Release check

on:
  workflow_dispatch:
    inputs:
      runner:
        description: The label of the x86-64 Linux machines to run on
        default: ubuntu-24.04

permissions:
  contents: read

jobs:
  shard:
    strategy:
      fail-fast: false
      matrix:
        number: [1, 2, 3, 4, 5, 6]
    runs-on: ${{ inputs.runner }}
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/release-check
        with:
          arguments: --shard ${{ matrix.number }}/${{ strategy.job-total }}
      - uses: actions/upload-artifact@v5
        if: ${{ !cancelled() }}
        with:
          name: shard-${{ matrix.number }}
          path: .git/release-check/
          include-hidden-files: true
          overwrite: true

  merge:
    needs: shard
    runs-on: ${{ inputs.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/download-artifact@v6
        with:
          pattern: shard-*
          path: build/shards
      - uses: ./.github/actions/release-check
        with:
          arguments: --merge build/shards/*/journal
      - name: Keep the files to commit
        uses: actions/upload-artifact@v5
        with:
          name: records
          path: |
            .ci/proven
            .ci/durations
          include-hidden-files: true
