#!/usr/bin/env bash
# Builds the fuzz targets for ClusterFuzzLite and OSS-Fuzz, and puts each one into $OUT with its corpus, dictionary
# and flags.
# It runs in the root of the repository, with a nightly compiler and cargo-fuzz.
set -euo pipefail
source fuzz/common.sh

sanitizer=${SANITIZER:-address}
# A coverage build gets its flags through RUSTFLAGS.
[ "$sanitizer" != coverage ] || sanitizer=none
cargo fuzz build --release --debug-assertions --sanitizer "$sanitizer"

programs=${CARGO_TARGET_DIR:-fuzz/target}/$(rustc -vV | sed -n 's/^host: //p')/release
inputs=$(mktemp -d)
trap 'rm -rf "$inputs"' EXIT
# shellcheck disable=SC2119
choose_targets
for target in "${targets[@]}"; do
    cp "$programs/$target" "$OUT/"
    unpack "$target" "$inputs/$target"
    zip -qj "$OUT/${target}_seed_corpus.zip" "$inputs/$target"/*
    [ ! -f "fuzz/dictionaries/$target.dict" ] || cp "fuzz/dictionaries/$target.dict" "$OUT/"
    { echo '[libfuzzer]'; flags_of "$target" | sed 's/^-//; s/=/ = /'; } > "$OUT/$target.options"
done
