# Runs .ci/run, which installs what it needs and says at its end what it skipped.
name: gate

on:
  push:
    branches: [main]
  pull_request:
  # New advisories appear without a commit.
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: gate-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The gate is written for Debian 12, and installs Debian's packages as root.
    container:
      image: rust:1.95-bookworm
      # Tests leave processes for init to collect, lock memory, and trace their own processes.
      options: --init --shm-size 2g --ulimit memlock=-1 --cap-add IPC_LOCK --cap-add SYS_PTRACE
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # With micromamba the gate takes its tools prebuilt.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
      - run: .ci/run
