name: Check and test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make check docs

  linux:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        python: ["3.11", "3.15"]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          # Some tests compare with the earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - name: Install the programs that the tests use
        run: sudo python3 -B -m tests.programs --if-root test
      - name: Allow the network namespaces that the tests run in
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: make test-all

  # Most tests need Linux: they use its namespaces and programs, or test code that runs on the Pis. macOS and Windows run only
  # the fast tests of the folders in tests/portable/folders.txt. Compose files, SSH, discovery, cards and the demo
  # are not tested there.
  controller:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, windows-2025]
        python: ["3.11", "3.15"]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    defaults:
      run:
        shell: bash
    steps:
      - name: Check out symbolic links as links, since the tests read recipes through them
        run: git config --global core.symlinks true
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: python -m pip install --constraint constraints.txt --editable '.[console,dev]'
      - name: Every command loads and shows its help
        run: python -m tests.portable.check_helps
      - name: The fast tests that need no Linux
        run: python -m pytest -m 'not slow and not scenario and not machine and not timed' @tests/portable/folders.txt
