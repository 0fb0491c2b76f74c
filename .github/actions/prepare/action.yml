name: prepare
description: Prepares a checkout in the Go image for .ci/run and .ci/long.

runs:
  using: composite
  steps:
    # Git refuses a repository that belongs to another user, and the job runs as root.
    - run: chown -R root:root .
      shell: bash
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
