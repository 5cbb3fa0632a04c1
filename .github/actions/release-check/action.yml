name: Release check
description: Prepare this Debian container, and run a new release check on it

inputs:
  arguments:
    description: More ARGS for make release-check
    required: true

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
        micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
    - shell: bash
      env:
        ARGUMENTS: ${{ inputs.arguments }}
      run: |
        install "$RUNNER_TEMP/bin/micromamba" /usr/local/bin
        sysctl --ignore kernel.apparmor_restrict_unprivileged_userns=0
        git config --system --add safe.directory "*"
        make programs
        make release-check ARGS="--anew $ARGUMENTS"
