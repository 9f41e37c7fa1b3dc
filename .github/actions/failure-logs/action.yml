name: failure-logs
description: Keeps the record of the tests with their logs, and the logs of builds and of kind.

inputs:
  name:
    description: The name of the artifact.
    required: true

runs:
  using: composite
  steps:
    - shell: bash
      run: .ci/pack-logs "$RUNNER_TEMP/logs.tar.gz"
    - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
      with:
        name: ${{ inputs.name }}-${{ github.run_attempt }}
        path: ${{ runner.temp }}/logs.tar.gz
        retention-days: 14
