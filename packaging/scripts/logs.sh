#!/usr/bin/env bash
# The checks of the audit log that the gate leaves out: a real witness, and lives with every event. Arguments go to the test binary.
set -euo pipefail
cd "$(dirname "$0")/../.."
target=$PWD/target
export PATH=$target/torchwood:$PATH no_proxy="localhost,127.0.0.1,${no_proxy:-}"

command -v litewitness >/dev/null || GOBIN=$target/torchwood go install filippo.io/torchwood/cmd/{litewitness,witnessctl}@v0.11.0 ||
  { printf 'error: litewitness is missing\ntry: put it and witnessctl, or Go 1.27, on the PATH\n' >&2; exit 1; }
cargo test --release --config .cargo/checked.toml --workspace --features system-tests --locked --test system log_verification:: -- --ignored "$@"
