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
    - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
      with:
        name: ${{ inputs.name }}-${{ github.run_attempt }}
        path: ${{ runner.temp }}/logs.tar.gz
        retention-days: 14
