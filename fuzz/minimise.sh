#!/usr/bin/env bash
# Replaces the committed inputs by the fewest that reach all edges, from them and from those that campaigns have found.
# Inputs with a name of their own stay.
#   fuzz/minimise.sh [TARGET...]
set -euo pipefail
cd "$(dirname "$0")/.."
source fuzz/common.sh

# Moves the inputs that libFuzzer has named by their hashes. Takes their folder and the new one.
move_unnamed() {
    local file hash='/[0-9a-f]{40}$'
    for file in "$1"/*; do
        [[ ! $file =~ $hash ]] || mv "$file" "$2"
    done
}

# Prints a folder as a packed corpus, without the findings. Takes the target and the folder.
pack() {
    local file
    for file in "$2"/*; do
        [[ -f $file && ! -f fuzz/corpus/$1/${file##*/} ]] || continue
        printf '%s ' "${file##*/}"
        od -An -v -tx1 "$file" | tr -cd '0123456789abcdef'
        printf '\n'
    done | LC_ALL=C sort
}

minimise() {
    local found=fuzz/found/$1 kept=fuzz/found/$1.kept options
    rm -rf "$kept"
    mkdir -p "$found" "fuzz/artifacts/$1"
    # cargo-fuzz leaves its inputs among the findings.
    move_unnamed "fuzz/corpus/$1" "$found"
    unpack "$1" "$kept"
    move_unnamed "$kept" "$found"

    choose_options "$1"
    "$programs/$1" "${options[@]}" -set_cover_merge=1 -use_counters=0 -artifact_prefix="fuzz/artifacts/$1/" \
        "$kept" "$found" > "$found.merge.log" 2>&1 ||
        fail 1 "the merge of $1 failed, and its corpus is unchanged: see $found.merge.log"
    # libFuzzer skips an input that crashes or hangs, and succeeds.
    ! grep -a 'Test unit written to' "$found.merge.log" | grep -av slow-unit >&2 ||
        fail 1 "inputs of $1 fail, so its corpus is unchanged: see $found.merge.log"

    pack "$1" "$kept" > "$kept.hex"
    mv "$kept.hex" "fuzz/corpus/$1.hex"
    printf '%s: %d inputs, %d bytes\n' "$1" "$(find "$kept" -type f | wc -l)" "$(cat "$kept"/* | wc -c)"
    rm -r "$kept"
}

choose_targets "$@"
build_guided
for target in "${targets[@]}"; do
    [ -x "$programs/$target" ] || fail 1 "the target $target does not build"
done
export -f choose_options fail flags_of minimise move_unnamed pack unpack unpack_file
export programs
printf '%s\n' "${targets[@]}" | xargs -P "${FUZZ_JOBS:-$(getconf _NPROCESSORS_ONLN)}" -n 1 \
    "$BASH" -o pipefail -ec 'minimise "$@"' minimise || exit 1
