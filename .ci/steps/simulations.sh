# shellcheck shell=bash disable=SC2154
# Parts of .ci/full that run in virtual time: long tests, scenarios, random runs and fuzzing.

# `.ci/run` has already run the tests that have only one size.
tests_full() {
    local listed filters
    listed=$(.ci/sized-tests)
    mapfile -t filters <<< "$listed"
    tests --no-fail-fast --tests -- "${filters[@]}"
}

# Includes the ignored tests, except those that belong to other steps, need the machine to themselves, or write a fixture.
tests_long() {
    local behind_nat=a_cluster_with_four_fifths_behind_strict_nats
    export GOSSIP_LONG=1
    tests --no-fail-fast --tests -- --include-ignored --skip=$behind_nat \
        --skip={large_tasks::a_hundred,figures_for_,trust::figures::,table::print,budget::a_hundred_members} \
        --skip={size::a_member_among,mixed_versions::,upgrade::write,month::,turnover_stays_flat::a_job,members_in_random_swarms}
    # Each seed of its 200 members takes 100 s.
    GOSSIP_SEEDS=1..$(size 1 10) tests --test sim $behind_nat
}

# 1 000 members need at most 1 GiB (and 30 s, in timed runs), and the same seed gives the same bytes.
thresholds_scale() {
    local scenario first
    build_binary
    (ulimit -v $((1024 * 1024)) && time timeout $((${GOSSIP_TIMED:-0} ? 30 : 3600)) "$gossip" sim run scale-1000)
    for scenario in join-256 crash-256-loss10 broadcast-256-loss10 partition-64 kv-64-loss10-corrupt1; do
        first=$("$gossip" sim run "$scenario" --seeds 3 --json)
        "$gossip" sim run "$scenario" --seeds 3 --json | cmp - <(printf '%s\n' "$first")
        printf '%s, seed 3: the same bytes twice\n' "$scenario"
    done
}

random_thin() {
    local scenario stream
    build_binary
    for scenario in sim/scenarios/thin/*.toml; do
        for stream in true false; do
            "$gossip" sim run "$scenario" --set "network.stream=$stream" --seeds "1..$(size 5 150)" > /dev/null
            printf '%s, stream = %s: all promises kept\n' "$scenario" "$stream"
        done
    done
}

thresholds_smallest() {
    build_binary
    .ci/simulations "$gossip" smallest
}

# Runs a command that checks thresholds. They are calibrated for the first seeds, so --seed has no effect.
# A median needs three seeds. Runs with thousands of members need up to 15 GB, so only --long includes them.
check_thresholds() {
    build_binary
    if $long; then "$@"; else "$@" --seeds 1..3 --max-nodes 1000; fi
}

thresholds_large() {
    check_thresholds "$gossip" sim check
}

thresholds_sealed() {
    check_thresholds .ci/simulations "$gossip" sealed
}

random_nodes() {
    build_binary
    # These seeds must meet every bound. Of the others, a few may miss one on time or bytes.
    "$gossip" sim weather --no-shrink --seeds 1..10
    .ci/simulations "$gossip" weather "$(seeds 60 1000)"
}

random_lasting() {
    build_binary
    "$gossip" sim random --no-shrink --lasting --seeds "$(seeds 60 1000)"
}

random_members() {
    build_binary
    "$gossip" sim random --no-shrink --members --seeds "$(seeds 60 2000)"
    # Thirty simulated days take ten minutes with their build.
    ! $long || .ci/cargo-test --locked --release -p gossip-sim --lib month:: -- --ignored --nocapture
    ! $long || .ci/cargo-test --locked --release -p gossip-sim --test sim a_job_a_minute -- --ignored --nocapture
    ! $long || .ci/cargo-test --locked --release -p gossip-sim --test sim -- {access,autoscaler}::figures_for_ --ignored --nocapture
}

random_tasks() {
    build_binary
    "$gossip" sim random --no-shrink --lasting --members --seeds "$(seeds 100 2000)"
}

# Histories of keys and tasks on seeds that move with --seed. The gate runs only those of the published counts.
random_histories() {
    local count range
    count=$(size 2000 20000)
    range=$((seed * count))..$(((seed + 1) * count - 1))
    printf 'GOSSIP_SEEDS=%s\n' "$range"
    GOSSIP_SEEDS=$range tests --test sim -- histories:: random_tasks::tasks_without_retries --skip for_a_month --nocapture
}

# Real libp2p swarms. Their timers cannot run in virtual time, so this part must not run at a low priority.
random_swarms() {
    GOSSIP_SEEDS=$(seeds 60 300) tests --test adapter random::members_in_random_swarms -- --ignored --nocapture
}

layers_committees() {
    GOSSIP_SEEDS=$(seeds 10 1000) GOSSIP_LONG=1 tests --test committee -- faults:: client::size --nocapture
}

layers_liars() {
    GOSSIP_SEEDS=$(seeds 5 200) tests --lib voter::byzantine::
}

layers_trust() {
    local one=$((seed % 10 + 1))
    GOSSIP_SEEDS=${GOSSIP_SEEDS:-$(size $one 1..10)} GOSSIP_LONG=1 tests --test sim trust::figures:: -- --nocapture
}

layers_tasks() {
    GOSSIP_SEEDS=1..$(size 1 10) tests --test tasks table:: -- --ignored --nocapture
}

layers_aggregates() {
    ! $long || export GOSSIP_LONG=1
    tests --lib --test sim -- aggregates::figures_for_ figures_for_ten_thousand --ignored --nocapture
}

fuzz_targets() {
    or_skip fuzz/campaign.sh "$(size 10 60)"
}

fuzz_coverage() {
    or_skip fuzz/coverage.sh
    .ci/fuzz-coverage "$(commit_of "$latest_release")"
}
