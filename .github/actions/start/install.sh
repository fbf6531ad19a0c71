#!/usr/bin/env bash
# Installs Odradek into a virtual environment of its own, puts its commands on the job's PATH, and runs start.py.
set -euo pipefail

source=$(cd "$GITHUB_ACTION_PATH/../../.." && pwd)
home=$(mktemp -d "$RUNNER_TEMP/odradek.XXXXXX")

# uv downloads this Python if the machine has none.  The settings of the job's own project do not apply.
"$UV" venv --quiet --no-config --no-project --python "$PYTHON" "$home/venv"
# For the few records of a test, compiled modules would save less time than their build takes.
ODRADEK_BUILD=pure "$UV" pip install --quiet --no-config --compile-bytecode --python "$home/venv/bin/python" \
    --only-binary google-re2 --only-binary cryptography "${INPUT_PACKAGE:-${source}[console]}"

# The environment's own bin/ stays off the PATH: its `python` would hide the job's.
"$home/venv/bin/odradek" shims "$home/bin"
ln -s "$home/venv/bin/odradek" "$home/bin/"
echo "$home/bin" >>"$GITHUB_PATH"

exec "$home/venv/bin/python" "$GITHUB_ACTION_PATH/start.py" "$home"
