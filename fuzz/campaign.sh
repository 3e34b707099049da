#!/usr/bin/env bash
# Replays each fuzz target's corpus, then tries new inputs for a while, and prints a table of the results.
#   fuzz/campaign.sh [--json] [--fresh] [SECONDS [TARGET...]]     60 seconds for each of all targets
#     --json    prints a JSON object for each target
#     --fresh   begins with random inputs, and ignores the corpora
# FUZZ_JOBS processes run side by side, by default one for each processor.
# Exit codes: 0, nothing was found. 1, a target crashed, hung, did not build, has a damaged corpus or tried no new input.
# 2, wrong usage. 3, a tool is missing. 130, it was interrupted.
# Findings are in fuzz/artifacts. Logs and new inputs are in fuzz/found. Neither folder is committed.
# shellcheck disable=SC2329 # xargs calls the exported functions.
set -euo pipefail
script=$0
while [ -L "$script" ]; do
    cd -P "$(dirname "$script")"
    script=$(readlink "${script##*/}")
done
cd -P "$(dirname "$script")/.."
source fuzz/common.sh

json=false
fresh=false
while [[ ${1-} == -* ]]; do
    case $1 in
        --json) json=true ;;
        --fresh) fresh=true ;;
        -h | --help) sed -n '/shellcheck/q; 2,$s/^# //p' fuzz/campaign.sh && exit ;;
        *) fail 2 "there is no option '$1'; see --help" ;;
    esac
    shift
done
seconds=${1-60}
jobs=${FUZZ_JOBS:-$(getconf _NPROCESSORS_ONLN)}
[[ $seconds =~ ^[1-9][0-9]{0,8}$ ]] || fail 2 "'$seconds' is no number of seconds; write them first, as in: 60 tasks"
[[ $jobs =~ ^[1-9][0-9]{0,3}$ ]] || fail 2 "FUZZ_JOBS must be a number above 0, not '$jobs'"
(($# == 0)) || shift
choose_targets "$@"

# A process ends after this many findings. More of them usually have the same cause.
max_findings=5
# The interval at which a process is checked, in seconds.
tick=0.25
ticks_per_second=4
# Everything of this campaign: a log for each process, and a list of findings for each target.
logs=fuzz/found/logs/$(date +%Y%m%d-%H%M%S)-$$

# Prints the folder with the inputs of a target.
inputs() {
    if $fresh; then printf '%s\n' "$logs/$1.fresh"; else printf '%s\n' "fuzz/found/$1"; fi
}

prepare() {
    local folder number
    folder=$(inputs "$1")
    mkdir -p "$folder" "fuzz/artifacts/$1"
    touch "$logs/$1.findings"
    if $fresh; then
        # Most targets read their input as choices, so random bytes are valid seeds.
        for number in {1..64}; do
            head -c $((6 * number)) /dev/urandom > "$folder/seed-$number"
        done
    else
        unpack "$1" "$folder"
    fi
}

# Runs one process of a target until it has searched for the campaign's time. It starts again after a finding.
fuzz() {
    local target=$1 ticks=0 findings=0 finding log options
    choose_options "$target"
    options+=(-print_final_stats=1 -artifact_prefix="fuzz/artifacts/$target/")
    # A log may hold any bytes, which BSD's sed and tr refuse in other locales.
    export LC_ALL=C
    printf 'fuzzing %s for %d s\n' "$target" "$seconds" >&2
    while ((ticks < seconds * ticks_per_second && findings++ < max_findings)); do
        log=$logs/$target.$2-$findings.log
        : > "$log"
        "$programs/$target" "${options[@]}" "$(inputs "$target")" > "$log" 2>&1 &
        supervise $! "$log" && break
        finding=$(sed -n 's/.*Test unit written to //p' "$log" | tail -n 1)
        note_finding "$target" "${finding:-$log}" "$log" $((ticks / ticks_per_second))
        shorten "$target" "$finding"
    done
}

# Stops a fuzzer when the time is over, and returns its exit code. Takes its process id and its log. Adds the time of its
# search to `ticks`. libFuzzer's own limit would include the replay of the corpus, which may take longer than that.
supervise() {
    local start
    while kill -0 "$1" 2> /dev/null && ! grep -aq '^#[0-9]*.INITED' "$2"; do
        sleep "$tick"
    done

    start=$SECONDS
    while kill -0 "$1" 2> /dev/null && ((ticks < seconds * ticks_per_second)); do
        sleep "$tick"
        ticks=$((ticks + 1))
        # A signal may end this shell at any time.
        echo $((SECONDS - start)) >> "$2.seconds"
    done

    # The fuzzer finishes its current input, and prints its figures.
    kill -USR1 "$1" 2> /dev/null
    wait "$1" 2> /dev/null
}

# Lists a finding with its cause. Takes the target, the input, the log and the time.
note_finding() {
    local cause known
    # The finding will be moved there.
    mkdir -p "fuzz/corpus/$1"
    # If it is one of the inputs, it would end the next start too.
    known=$(find "$(inputs "$1")" -type f -size "$(wc -c < "$2" | tr -d ' ')c" -exec cmp -s "$2" {} \; -print -delete)
    known=${known##*/}
    cause=$(grep -a -m 1 -A 1 'panicked at' "$3" | tr '\n' ' ' || grep -a -m 1 'ERROR: libFuzzer' "$3" || echo 'it died')
    cause=${cause#*panicked at }
    printf '%s: %safter %d s: %s\n' "$2" "${known:+the input $known, }" "$4" "${cause:0:300}" |
        tee -a "$logs/$1.findings" >&2
}

# Writes a shorter input that also crashes next to a finding. Takes the target and the finding.
shorten() {
    local limit=(env)
    [[ $2 == */crash-* && ! -f $2.short ]] || return 0
    printf 'shortening it to %s.short\n' "$2" >&2
    # libFuzzer's own limit counts for each step. The last result stays if the time ends the search.
    ! command -v timeout > /dev/null || limit=(timeout --foreground 15)
    RUST_BACKTRACE=0 "${limit[@]}" "$programs/$1" -minimize_crash=1 -max_total_time=2 -exact_artifact_path="$2.short" "$2" \
        > /dev/null 2>&1 || true
}

# Prints the figures of a target from its logs: all executions, those after the replay, their number per second in one
# process, and the edges.
figures() {
    local log
    for log in "$logs/$1".*.log; do
        cat "$log" 2> /dev/null || true
        printf '\nend-of-log %s\n' "$(tail -n 1 "$log.seconds" 2> /dev/null)"
    done | LC_ALL=C awk '
        /^#[0-9]+\t/ { runs = substr($1, 2) + 0 }
        /^#[0-9]+\tINITED/ { replayed = runs }
        /^#[0-9]+\t.* cov: / { for (i = 1; i < NF; i++) if ($i == "cov:" && $(i + 1) > edges) edges = $(i + 1) }
        /^stat::number_of_executed_units/ { runs = $2 }
        /^end-of-log/ { all += runs; if (replayed) new += runs - replayed; seconds += $2; runs = replayed = 0 }
        END { printf "%d %d %d %d\n", all, new, new / (seconds ? seconds : 1), edges }'
}

report() {
    local target executions new rate edges findings result
    local format='| %-11s | %11s | %11s | %10s | %6s | %8s | %-12s |\n'
    # shellcheck disable=SC2059
    $json || printf "\n$format|---|--:|--:|--:|--:|--:|---|\n" target executions new 'per second' edges findings result
    for target in "${targets[@]}"; do
        read -r executions new rate edges < <(figures "$target")
        findings=$(LC_ALL=C cut -d: -f1 "$logs/$target.findings" | sort -u | wc -l | tr -d ' ')
        if [ ! -x "$programs/$target" ]; then
            result='not built'
        elif ((findings > 0)); then
            result=crash
        elif ((new > 0)); then
            result=ok
        elif ((exit_code == 0)); then
            result='no new input'
        else
            result='not run'
        fi

        if $json; then
            printf '{"target":"%s","seconds":%d,"executions":%d,"new_executions":%d,' "$target" "$seconds" "$executions" "$new"
            printf '"per_second":%d,"edges":%d,"findings":%d,"result":"%s"}\n' "$rate" "$edges" "$findings" "$result"
        else
            # shellcheck disable=SC2059
            printf "$format" "$target" "$executions" "$new" "$rate" "$edges" "$findings" "$result"
        fi
        [[ $result == ok || $result == 'not run' ]] || has_failed=true
    done
}

build_guided
mkdir -p "$logs"
built=()
for target in "${targets[@]}"; do
    prepare "$target"
    [ ! -x "$programs/$target" ] || built+=("$target")
done

# Some targets get a second process, so that no processor idles in the last round.
processes=$(((${#built[@]} + jobs - 1) / jobs * jobs))
printf '%d targets, about %d s plus the replays\n' "${#built[@]}" $((processes * seconds / jobs)) >&2
export -f choose_options flags_of fuzz inputs note_finding shorten supervise
export fresh logs max_findings programs seconds tick ticks_per_second
for ((number = 0; number < processes; number++)); do
    printf '%s %d\n' "${built[number % ${#built[@]}]}" "$number"
done > "$logs/plan"

# The processes get a group of their own, so that a signal to this script can end all of them.
set -m
xargs -P "$jobs" -n 2 "$BASH" -o pipefail -c '(($# == 0)) || fuzz "$@"' fuzz < "$logs/plan" &
group=$!
set +m
exit_code=0
tries=0
trap 'exit_code=130; kill -- -$group 2> /dev/null' HUP INT TERM
wait "$group" || true
# After a signal each fuzzer still writes its figures.
while kill -0 -- -$group 2> /dev/null && ((tries++ < 20)); do sleep 0.1; done

has_failed=false
report
if $has_failed; then
    printf '\n' >&2
    LC_ALL=C sort -u -t: -k1,1 "$logs"/*.findings >&2
    printf 'hint: "%s/TARGET FILE" replays a finding; the logs are in %s\n' "$programs" "$logs" >&2
    exit 1
fi
exit "$exit_code"
