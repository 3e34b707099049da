#!/usr/bin/env bash
# Writes each committed input as a file to fuzz/found/TARGET.
#   fuzz/unpack.sh [TARGET...]
set -euo pipefail
cd "$(dirname "$0")/.."
source fuzz/common.sh

choose_targets "$@"
for target in "${targets[@]}"; do
    unpack "$target" "fuzz/found/$target"
done
