#!/usr/bin/env bash
# Runs every fuzz target for a while, each with its dictionary, and prints the results as a table.
#   fuzz/campaign.sh [--json] [SECONDS [TARGET...]]     60 seconds for each of all targets
# FUZZ_JOBS targets run side by side, by default one for each processor. FUZZ_SANITIZER=address adds a sanitizer.
# Exit codes: 0, nothing was found. 1, a target crashed, hung or did not build; its input is in fuzz/artifacts. 2, wrong
# usage. 3, a tool is missing. Logs and new inputs are in fuzz/found, which is not committed.
set -euo pipefail
cd "$(dirname "$0")/.."

json=false
if [ "${1-}" = --json ]; then
    json=true
    shift
fi
seconds=${1-60}
if ! [[ $seconds =~ ^[1-9][0-9]*$ ]]; then
    printf 'usage: fuzz/campaign.sh [--json] [SECONDS [TARGET...]]; %q is no number of seconds\n' "$seconds" >&2
    exit 2
fi

jobs=${FUZZ_JOBS:-$(getconf _NPROCESSORS_ONLN)}
if ! [[ $jobs =~ ^[1-9][0-9]*$ ]]; then
    printf 'FUZZ_JOBS must be a number above 0, not %q\n' "$jobs" >&2
    exit 2
fi

if ! cargo +nightly --version >/dev/null 2>&1; then
    printf 'fuzzing needs a nightly toolchain: rustup toolchain install nightly --profile minimal\n' >&2
    exit 3
fi
if ! cargo +nightly fuzz --version >/dev/null 2>&1; then
    printf 'fuzzing needs cargo-fuzz: cargo install --locked cargo-fuzz\n' >&2
    exit 3
fi

known=$(cargo +nightly fuzz list)
targets=("${@:2}")
for target in "${targets[@]}"; do
    if ! grep -qx -- "$target" <<<"$known"; then
        printf 'no fuzz target %q; there are: %s\n' "$target" "$(tr '\n' ' ' <<<"$known")" >&2
        exit 2
    fi
done
[ ${#targets[@]} -gt 0 ] || mapfile -t targets <<<"$known"

# Only `config` needs the package of the binary. All targets of a campaign share one build.
export fuzz_features=
[[ " ${targets[*]} " != *" config "* ]] || fuzz_features=agent

# Runs a command of cargo-fuzz. The code under test has no `unsafe`, so a sanitizer would check only its dependencies.
cargo_fuzz() {
    cargo +nightly fuzz "$1" --sanitizer "${FUZZ_SANITIZER:-none}" --codegen-units 16 --features "$fuzz_features" "${@:2}"
}

# Runs a target for some seconds, and prints its name and its result. Its output goes to its log. Inputs above 4 KiB reach
# no code that shorter ones do not reach.
fuzz() {
    local target=$2 result=ok options=(-max_total_time="$1" -max_len=4096 -timeout=25 -rss_limit_mb=2048 -print_final_stats=1)
    local dictionary=fuzz/dictionaries/$target.dict
    [ ! -f "$dictionary" ] || options+=(-dict="$dictionary")
    mkdir -p "fuzz/found/$target" "fuzz/corpus/$target"
    cargo_fuzz run "$target" "fuzz/found/$target" "fuzz/corpus/$target" -- "${options[@]}" \
        >"fuzz/found/$target.log" 2>&1 || result=crash
    printf '%s %s\n' "$target" $result
}
export -f cargo_fuzz fuzz

# Prints the last number that libFuzzer wrote after a word.
last() {
    local number
    number=$(grep -aoE -- "$2 *[0-9]+" "$1" | tail -n 1 | grep -oE '[0-9]+$' || true)
    printf '%s' "${number:-0}"
}

for target in "${targets[@]}"; do
    if ! cargo_fuzz build "$target" >&2; then
        printf 'the target %s cannot be built: see above\n' "$target" >&2
        exit 1
    fi
done
format='| %-10s | %7s | %11s | %8s | %6s | %9s | %7s | %-6s |\n'
if ! $json; then
    # shellcheck disable=SC2059
    printf "$format" target seconds executions 'a second' edges features inputs result
    printf '|---|---|---|---|---|---|---|---|\n'
fi
crashed=() ended=0
while read -r target result; do
    ended=$((ended + 1))
    log=fuzz/found/$target.log
    row=("$target" "$seconds" "$(last "$log" 'number_of_executed_units:')" "$(last "$log" 'average_exec_per_sec:')"
        "$(last "$log" 'cov:')" "$(last "$log" 'ft:')" "$(last "$log" 'corp:')" "$result")
    if $json; then
        printf '{"target":"%s","seconds":%s,"executions":%s,"per_second":%s,"edges":%s,"features":%s,"inputs":%s,"result":"%s"}\n' "${row[@]}"
    else
        # shellcheck disable=SC2059
        printf "$format" "${row[@]}"
    fi
    [ "$result" = ok ] || crashed+=("$target")
done < <(printf '%s\n' "${targets[@]}" | xargs -P "$jobs" -n 1 bash -c 'fuzz "$@"' fuzz "$seconds")
for target in "${crashed[@]}"; do
    printf '\n%s: the end of fuzz/found/%s.log\n' "$target" "$target" >&2
    tail -n 25 "fuzz/found/$target.log" >&2
done
[ ${#crashed[@]} -eq 0 ] && [ $ended -eq ${#targets[@]} ]
