name: rehearse
description: Crash-test your queue workers, annotate the failures and upload the reports.

inputs:
  args:
    description: Arguments for `rehearse`, written as in a shell.
    default: run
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
    - name: Install rehearse
      shell: bash
      env:
        WHEEL: ${{ inputs.wheel }}
      run: '"$GITHUB_ACTION_PATH/install" "$WHEEL"'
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
      uses: actions/cache/restore@v4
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
      run: '"$GITHUB_ACTION_PATH/run" "$ARGS" "$FROM"'
    - name: Save the results
      if: always() && steps.run.outputs.reports != ''
      uses: actions/cache/save@v4
      with:
        path: ${{ steps.cache.outputs.directory }}
        key: ${{ steps.restore.outputs.cache-primary-key }}
    - name: Upload the reports
      if: always() && steps.run.outputs.reports != ''
      uses: actions/upload-artifact@v4
      with:
        name: ${{ steps.run.outputs.artifact }}
        path: ${{ steps.run.outputs.reports }}
        retention-days: ${{ inputs.retention-days }}
