# shellcheck shell=bash disable=SC2154
# Parts of .ci/full that run in virtual time: long tests, scenarios, random runs and fuzzing.

# Prefixes of all scenarios that have thresholds, but for those of the table `basic`.
scenario_groups=(
    membership/{join,crash,group-crash,plane,stale,steady,loss,late,pause}
    membership/{link,flip-flop,partition,split-three,restart,forge,churn}
    broadcast/{normal,one-sender,fixed,plane,urgent,loss,partition,crash,all-at-once,senders,rapid,bulk,topics}
    kv/{write,join,idle,return,storm}
    cliffs/{broadcast,rapid,idle,uplinks,crash,after-lag,loss-jitter,large,values,map,full-table,burst}
    congestion regions
)
# A run with more members takes many minutes, and up to 15 GB. Only --long has such runs.
max_members=1000
# Time and bytes are judged by their median, which needs three seeds. --long takes the seeds of each row.
short_seeds=1..3
# These groups have no smaller runs, or take minutes with them. Only --long runs them.
huge_scenario_groups=(membership/mass-crash broadcast/large broadcast/textbook-{pull,eager,push,median,rumour})

check_scenario_groups() {
    local scenario prefix
    while read -r scenario; do
        for prefix in "${scenario_groups[@]}" "${huge_scenario_groups[@]}"; do
            [[ $scenario != "$prefix"* ]] || continue 2
        done
        fail 1 "no step checks the thresholds of $scenario"
    done < <(grep -h --exclude=basic.toml '^scenario = ' crates/sim/floors/*.toml | cut -d '"' -f 2)
}

# Tests that are marked `#[ignore]` run too. Some of these belong to other steps, and one writes a fixture.
long_tests_share() {
    local test=(cargo test --locked --workspace --no-fail-fast --tests -- --include-ignored) listed names
    listed=$("${test[@]}" --list --skip={large_tasks::a_hundred,figures_for_,trust::figures::,table::print} \
        --skip={size::a_member_among,mixed_versions::,upgrade::write,month::,turnover_stays_flat::a_job})
    mapfile -t names < <(sed -n 's/: test$//p' <<< "$listed" | one_line_in 8)
    # Its 500 seeds take six minutes.
    $long || test+=(--skip every_member_is_reached::random::every_member_is_reached_again_after_restarts_moves_and_outages)
    # Each seed of the 200 members behind NAT takes 100 s.
    GOSSIP_SEEDS=$(size 1 10) GOSSIP_LONG=1 "${test[@]}" --exact "${names[@]}"
}

# 1 000 members take 30 s and 1 GiB at most, and the same seed gives the same bytes.
thresholds_scale() {
    local scenario
    build_binary
    (ulimit -v $((1024 * 1024)) && time timeout 30 "$gossip" sim run scale-1000)
    for scenario in join-256 crash-256-loss10 broadcast-256-loss10 partition-64 kv-64-loss10-corrupt1; do
        cmp <("$gossip" sim run "$scenario" --seeds 3 --json) <("$gossip" sim run "$scenario" --seeds 3 --json)
        printf '%s, seed 3: the same bytes twice\n' "$scenario"
    done
}

random_thin() {
    local scenario stream
    build_binary
    for scenario in crates/sim/scenarios/thin/*.toml; do
        for stream in true false; do
            "$gossip" sim run "$scenario" --set "network.stream=$stream" --seeds "1..$(size 5 150)" > /dev/null
            printf '%s, stream = %s: all promises kept\n' "$scenario" "$stream"
        done
    done
}

thresholds_basic() {
    local options=()
    $long || options=(--seeds "$short_seeds")
    build_binary
    "$gossip" sim check --only basic "${options[@]}"
}

# Runs a command for scenario groups. A missed threshold does not keep the later ones from being measured.
each_scenario_group() {
    local prefix code=0 groups=("${scenario_groups[@]}") options=()
    # Thresholds are set for the first seeds of a scenario. So the groups take turns instead.
    ! $long || groups+=("${huge_scenario_groups[@]}")
    build_binary
    for prefix in $(printf '%s\n' "${groups[@]}" | one_line_in 16); do
        $long || options=(--seeds "$short_seeds" --max-nodes "$max_members")
        "$@" --only "$prefix" "${options[@]}" || code=1
    done
    return $code
}

thresholds_plain() {
    each_scenario_group "$gossip" sim check
}

thresholds_sealed() {
    scenario_groups+=(basic)
    each_scenario_group .ci/judge "$gossip" sealed
}

random_nodes() {
    build_binary
    .ci/judge "$gossip" weather "$(seeds 60 1000)"
}

random_lasting() {
    build_binary
    "$gossip" sim random --no-shrink --lasting --seeds "$(seeds 60 1000)"
}

random_members() {
    build_binary
    "$gossip" sim random --no-shrink --members --seeds "$(seeds 60 2000)"
    # Thirty simulated days take ten minutes with their build.
    ! $long || cargo test --locked --release -p gossip-sim --lib month:: -- --ignored --nocapture
    ! $long || cargo test --locked --release -p gossip-sim --test sim a_job_a_minute -- --ignored --nocapture
    ! $long || cargo test --locked --release -p gossip-sim --test sim -- {access,autoscaler}::figures_for_ --ignored --nocapture
}

random_tasks() {
    build_binary
    "$gossip" sim random --no-shrink --lasting --members --seeds "$(seeds 100 2000)"
}

layers_committees() {
    COMMITTEE_SEEDS=$(seeds 10 1000) GOSSIP_LONG=1 tests --test committee -- faults:: client::size --nocapture
}

layers_liars() {
    COMMITTEE_SEEDS=$(seeds 5 200) tests --lib liars::
}

layers_trust() {
    local one=$((seed % 10 + 1))
    TRUST_SEEDS=${TRUST_SEEDS:-$(size $one..$one 1..10)} GOSSIP_LONG=1 tests --test sim trust::figures:: -- --nocapture
}

layers_tasks() {
    SEEDS=$(size 1 10) tests --test tasks table:: -- --ignored --nocapture
}

layers_aggregates() {
    ! $long || export GOSSIP_LONG=1
    tests --lib --test sim -- aggregates::figures_for_ figures_for_ten_thousand --ignored --nocapture
}

fuzz_targets() {
    or_skip fuzz/campaign.sh "$(size 10 60)"
}
