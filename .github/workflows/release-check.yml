# See docs/project/releasing.md. The check needs root, loop devices and systemd-nspawn, and a skipped test counts as failed.
# Many tests fetch Debian's packages from the machine's own sources, so it runs in a Debian container. Its volumes keep the
# tests' overlays off Docker's.
name: Release check

on:
  workflow_dispatch:
    inputs:
      runner:
        description: The label of the x86-64 Linux machines to run on, which need Docker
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
    container:
      image: debian:12
      options: --privileged --init --cgroupns=host
      volumes: ["/dev:/dev", "/lib/modules:/lib/modules", /tmp, /var/tmp, /var/cache/picluster, /var/lib/containers]
    timeout-minutes: 240
    steps:
      - run: apt-get update -qq && apt-get install -qq bzip2 ca-certificates git make procps python3-venv
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/release-check
        with:
          arguments: --shard ${{ matrix.number }}/${{ strategy.job-total }}
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: shard-${{ matrix.number }}
          path: .git/release-check/
          include-hidden-files: true
          overwrite: true

  merge:
    needs: shard
    runs-on: ${{ inputs.runner }}
    container:
      image: debian:12
      options: --privileged --init --cgroupns=host
      volumes: ["/dev:/dev", "/lib/modules:/lib/modules", /tmp, /var/tmp, /var/cache/picluster, /var/lib/containers]
    timeout-minutes: 60
    steps:
      - run: apt-get update -qq && apt-get install -qq bzip2 ca-certificates git make procps python3-venv
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: shard-*
          path: build/shards
      - uses: ./.github/actions/release-check
        with:
          arguments: --merge build/shards/*/journal
      - name: Keep the files to commit
        uses: actions/upload-artifact@v7
        with:
          name: records
          path: |
            .ci/proven
            .ci/durations
          include-hidden-files: true
