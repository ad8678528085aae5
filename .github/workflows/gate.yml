# Runs .ci/run, which installs what it needs and fails here if it skips a check. Also tests on arm64 and on a Mac.
name: gate

on:
  push:
    branches: [main]
  pull_request:
  # New advisories appear without a commit.
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:
  # For release.yml.
  workflow_call:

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
      image: rust:1.100-bookworm
      # Tests leave processes for init to collect, lock memory, and trace their own processes. They keep their files in
      # /dev/shm if more than 4 GB are free there and programs can run from it.
      # The last line is for the tests that mount a small disk, or make a network with its own /proc. The kernel mounts no
      # second /proc while Docker masks parts of the first. tests/needs.sh has a probe for each right.
      options: >-
        --init --tmpfs /dev/shm:rw,exec,size=5g --ulimit memlock=-1 --cap-add IPC_LOCK --cap-add SYS_PTRACE
        --cap-add SYS_ADMIN --cap-add NET_ADMIN --security-opt apparmor=unconfined --security-opt systempaths=unconfined
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
      # Compiled dependencies. A change of Cargo.lock or of the compiler renews them.
      - uses: Swatinem/rust-cache@v2
        with:
          cache-on-failure: true
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - uses: actions/cache@v5
        with:
          path: |
            ~/.npm
            ~/.cache/pip
          key: packages-${{ hashFiles('**/package-lock.json', '**/*requirements*.txt', 'tests/*.txt') }}
          restore-keys: packages-
      - name: Get Apache Milagro's records
        run: |
          packaging/scripts/milagro.sh "$RUNNER_TEMP/vectors"
          echo "DTA_OUTSIDE_VECTORS=$RUNNER_TEMP/vectors" >>"$GITHUB_ENV"
      # The gate fetches the newest advisories itself.
      - run: .ci/run
        env:
          DTA_NO_SKIPS: "1"

  # The README's two commands. The rest of the gate needs x86-64, where the committed WebAssembly modules are built.
  arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 120
    container:
      image: rust:1.100-bookworm
      # `make test-slow` leaves out the tests that need further rights, and counts them.
      options: --init --tmpfs /dev/shm:rw,exec,size=5g --ulimit memlock=-1 --cap-add IPC_LOCK --cap-add SYS_PTRACE
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: Swatinem/rust-cache@v2
        with:
          cache-on-failure: true
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: make demo demo-clean ONCE=1
      - run: make test test-slow

  # Only the crate `client` is meant for macOS. This runner has no containers, and too old a bash for our scripts.
  macos:
    runs-on: macos-15
    timeout-minutes: 45
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - name: Test the client, and the files and clocks under it
        run: |
          ulimit -n 4096
          cargo test --locked --package client
          cargo test --locked --package base --lib -- files::low_level clock
