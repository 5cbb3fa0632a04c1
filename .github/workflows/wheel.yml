# Builds the package for a tag such as v1.2.3, and keeps it as an artifact. It uploads nothing to a package index.
name: Build the wheel

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  wheel:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the source archive, and the wheel from it
        run: |
          python3 -m venv "$RUNNER_TEMP/tools"
          "$RUNNER_TEMP/tools/bin/pip" install --constraint constraints.txt uv
          "$RUNNER_TEMP/tools/bin/uv" build
      - name: Install the wheel of the tag's version, and run it outside the checkout
        working-directory: ${{ runner.temp }}
        run: |
          python3 -m venv installed
          installed/bin/pip install "$GITHUB_WORKSPACE/dist/picluster_toolkit-${GITHUB_REF_NAME#v}-py3-none-any.whl[console]"
          installed/bin/picluster docs first-cluster >/dev/null
          installed/bin/picluster demo --script
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: dist/
          if-no-files-found: error
