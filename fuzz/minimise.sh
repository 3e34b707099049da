#!/usr/bin/env bash
# Replaces the committed inputs by the fewest that reach all edges, from them and from those that campaigns have found.
# Inputs with a name of their own stay.
#   fuzz/minimise.sh [TARGET...]
set -euo pipefail
cd "$(dirname "$0")/.."
source fuzz/common.sh

minimise() {
    local corpus=fuzz/corpus/$1 found=fuzz/found/$1
    mkdir -p "$corpus" "$found"
    find "$corpus" -type f | { grep -E '/[0-9a-f]{40}$' || true; } | xargs -r mv -t "$found"
    "$programs/$1" -set_cover_merge=1 -use_counters=0 -timeout=10 -artifact_prefix="$found." "$corpus" "$found" \
        > "$found.merge.log" 2>&1
    printf '%s: %d inputs, %d bytes\n' "$1" "$(find "$corpus" -type f | wc -l)" "$(cat "$corpus"/* | wc -c)"
}

choose_targets "$@"
build_guided
for target in "${targets[@]}"; do
    [ -x "$programs/$target" ] || fail 1 "the target $target does not build"
done
export -f minimise
export programs
printf '%s\n' "${targets[@]}" | xargs -P "$(getconf _NPROCESSORS_ONLN)" -n 1 bash -ec 'minimise "$@"' minimise
