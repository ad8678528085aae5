#!/usr/bin/env bash
# Installs exactly the Python packages that a file pins into a virtual environment, unless they are there already.
#   python-tools.sh FILE FOLDER
set -euo pipefail
pinned=$1 home=$2
root=$(cd "$(dirname "$0")/../.." && pwd)
PATH=$root/target/tools:$PATH
# conda.py is what installs our Python, so it runs on the machine's own.
[ "$pinned" -ef "$root/tests/conda.txt" ] || "$root/packaging/scripts/ci-tools.sh" python
if cmp -s "$pinned" "$home/pinned" && [ "$("$home/bin/python" --version)" = "$(python3 --version)" ]; then exit 0; fi

echo "installing: $pinned into $home"
python3 -m venv --clear "$home"
if ! "$home/bin/python" -m pip install --quiet --disable-pip-version-check --no-deps -r "$pinned"; then
  printf 'error: the packages of %s cannot be installed from PyPI\ntry: check the network, and run this again\n' "$pinned" >&2
  exit 1
fi
cp "$pinned" "$home/pinned"
