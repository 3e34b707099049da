#!/usr/bin/env bash
# Prints the share of lines that the committed corpora reach: in each group of files, and in each file below a half.
#   fuzz/coverage.sh [TARGET...]     by default all targets that need neither the agent nor libp2p
# LLVM_BIN names the folder of llvm-cov and llvm-profdata. They must have the LLVM version of `rustc -vV`.
# Exit codes: 0, done. 1, a target failed. 3, a tool is missing. The pages of all files are in fuzz/coverage/html.
set -euo pipefail
cd "$(dirname "$0")/.."
source fuzz/common.sh

# Each group has a name and a pattern for its files.
groups=(
    'decoders' '/wire/|reconcile/src/(codec|message)|crdt/src/codec|(query|reach)/message|snapshot/file|log/record|registry/command|handle/src/frame'
    'core' 'gossip-core/src/'
    'tasks' 'layers/tasks/src/'
    'committee' 'layers/committee/src/'
    'member' 'layers/member/src/'
    'store' 'drivers/store/src/'
)
out=fuzz/coverage

version=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
for llvm in "${LLVM_BIN-}" "$(rustc --print target-libdir)/../bin" "/usr/lib/llvm-$version/bin"; do
    [ ! -x "$llvm/llvm-cov" ] || break
done
[ -x "$llvm/llvm-cov" ] ||
    fail 3 "llvm-cov is missing: rustup component add llvm-tools, or apt-get install llvm-$version"

choose_targets "$@"
if (($# == 0)); then
    for at in "${!targets[@]}"; do
        [[ ! $(features_of "${targets[at]}") =~ agent|handlers|libp2p ]] || unset 'targets[at]'
    done
fi
CARGO_PROFILE_RELEASE_OPT_LEVEL=1 build coverage -Cinstrument-coverage
rm -rf "$out"
mkdir -p "$out"
objects=()
for target in "${targets[@]}"; do
    printf 'replaying %s\n' "$target" >&2
    unpack "$target" "$out/inputs/$target"
    LLVM_PROFILE_FILE=$out/$target.profraw "$programs/$target" "$out/inputs/$target"/* > "$out/$target.log" 2>&1 ||
        fail 1 "$target failed: see $out/$target.log"
    objects+=(-object "$programs/$target")
done

"$llvm/llvm-profdata" merge -sparse "$out"/*.profraw -o "$out/all.profdata"
options=("${objects[@]}" -instr-profile "$out/all.profdata" -ignore-filename-regex '/registry/src/|/rustc/')
"$llvm/llvm-cov" show "${options[@]}" -format html -output-dir "$out/html"
"$llvm/llvm-cov" export "${options[@]}" -format lcov -skip-functions > "$out/lcov.info"
# A line of this file has the path of a source, the number of its lines, and of those that were reached.
awk -F: -v root="$PWD/" '/^SF/ { sub(root, "", $2); file = $2 } /^LF/ { all = $2 } /^LH/ { print file, all, $2 }' \
    "$out/lcov.info" > "$out/lines"

printf '| files | lines | reached |\n|---|--:|--:|\n'
for ((at = 0; at < ${#groups[@]}; at += 2)); do
    awk -v name="${groups[at]}" -v files="${groups[at + 1]}" '
        $1 ~ files { all += $2; hit += $3 }
        END { if (all) printf "| %s | %d | %.1f %% |\n", name, all, 100 * hit / all }' "$out/lines"
done
grep -E '^(gossip-core|layers|drivers/store|datatypes/reconcile)/' "$out/lines" |
    awk '$3 < $2 / 2 { printf "| `%s` | %d | %.0f %% |\n", $1, $2, 100 * $3 / $2 }'
