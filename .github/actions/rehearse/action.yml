name: rehearse
description: Crash-test your queue workers, annotate the failures and upload the reports.

inputs:
  program:
    description: "`rehearse`, or `cargo` for rehearsals that are tests of your crate."
    default: rehearse
  args:
    description: Arguments for the program, written as in a shell. The default is `run`, or `test` for `cargo`.
    default: ""
  from:
    description: >-
      The revision that is deployed now, such as the base of the pull request. The action fetches it if the
      clone lacks it, and passes it as `--from`.
    default: ""
  wheel:
    description: >-
      Path or URL of the wheel to install. A path can contain `*`. Without a wheel, the action uses
      `rehearse` from the PATH, or else compiles it.
    default: ""
  retention-days:
    description: Number of days to keep the uploaded reports.
    default: "14"

outputs:
  exit-code:
    description: Exit code of `rehearse`.
    value: ${{ steps.run.outputs.exit-code }}
  reports:
    description: Directory that holds the reports, or empty if the command wrote none.
    value: ${{ steps.run.outputs.reports }}

runs:
  using: composite
  steps:
    - name: Name the build
      id: build
      if: inputs.program == 'rehearse' && inputs.wheel == ''
      shell: bash
      run: |
        command -v rehearse || echo "key=$("$GITHUB_ACTION_PATH/build-key")" >> "$GITHUB_OUTPUT"
    - name: Restore the compiled program
      id: compiled
      if: steps.build.outputs.key != ''
      uses: actions/cache/restore@v6
      with:
        path: ${{ runner.temp }}/rehearse-program
        key: ${{ steps.build.outputs.key }}
    - name: Install rehearse
      if: inputs.program == 'rehearse'
      shell: bash
      env:
        WHEEL: ${{ inputs.wheel }}
      run: '"$GITHUB_ACTION_PATH/install" "$WHEEL"'
    - name: Save the compiled program
      if: steps.build.outputs.key != '' && steps.compiled.outputs.cache-hit != 'true'
      uses: actions/cache/save@v6
      with:
        path: ${{ runner.temp }}/rehearse-program
        key: ${{ steps.build.outputs.key }}
    - name: Name the cache
      id: cache
      shell: bash
      env:
        ARGS: ${{ inputs.args }}
      run: |
        echo "prefix=rehearse-$GITHUB_JOB-$(sha256sum <<< "$ARGS" | cut -c 1-16)-" >> "$GITHUB_OUTPUT"
        echo "directory=${XDG_CACHE_HOME:-$HOME/.cache}/rehearse" >> "$GITHUB_OUTPUT"
    - name: Restore the saved results
      id: restore
      uses: actions/cache/restore@v6
      with:
        path: ${{ steps.cache.outputs.directory }}
        # An entry cannot be replaced, so each run saves its own and restores the newest.
        key: ${{ steps.cache.outputs.prefix }}${{ github.run_id }}-${{ github.run_attempt }}
        restore-keys: ${{ steps.cache.outputs.prefix }}
    - name: Run rehearse
      id: run
      shell: bash
      env:
        ARGS: ${{ inputs.args }}
        FROM: ${{ inputs.from }}
        PROGRAM: ${{ inputs.program }}
      run: '"$GITHUB_ACTION_PATH/run" "$ARGS" "$FROM" "$PROGRAM"'
    - name: Save the results
      if: always() && steps.run.outputs.reports != ''
      uses: actions/cache/save@v6
      with:
        path: ${{ steps.cache.outputs.directory }}
        key: ${{ steps.restore.outputs.cache-primary-key }}
    - name: Upload the reports
      if: always() && steps.run.outputs.reports != ''
      uses: actions/upload-artifact@v7
      with:
        name: ${{ steps.run.outputs.artifact }}
        path: ${{ steps.run.outputs.reports }}
        retention-days: ${{ inputs.retention-days }}
