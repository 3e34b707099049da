# shellcheck shell=bash disable=SC2154
# Parts of .ci/full that measure. The short forms check limits, and that each program works. Take figures from --long.

load_clients() {
    local test=(on_release_binary --test cli -- --nocapture --test-threads 1) seconds
    seconds=$(size 10 60)
    GOSSIP_WRITES=16000 "${test[@]}" durability::many_clients
    GOSSIP_LOAD_RATE=$(size 3000 10000) GOSSIP_LOAD_SECONDS=$seconds "${test[@]}" load:: --skip=reload::
    COMMITTEE_CLIENTS=100 COMMITTEE_SECONDS=$seconds "${test[@]}" committee::locks_protect
}

load_exhaustion() {
    [ "$(ulimit -Hn)" = unlimited ] || [ "$(ulimit -Hn)" -ge 8192 ] || skip "the clients need 8192 open files"
    build_binary
    PYTHONPATH=system-tests python3 -B -m exhaustion "$gossip"
}

load_snapshot() {
    on_release_binary --test cli snapshots::figures_for_ -- --ignored --nocapture
}

load_connections() {
    GOSSIP_CONNECTIONS=20000 tests --test adapter connections:: -- --nocapture
}

# Runs an example of the workspace: name, arguments.
example() {
    cargo build --locked -q --workspace --profile "$(size test release)" --features gossip-benches/identities --example "$1"
    "$target/$(size debug release)/examples/$1" "${@:2}"
}

load_idle() {
    local runtime
    GOSSIP_IDLE_AGENTS=$(size 16 64) GOSSIP_IDLE_SECONDS=$(size 5 60) tests --lib agent::idle -- --nocapture
    for runtime in tokio smol; do
        example idle-nodes "$runtime" 64
    done
}

load_size() {
    tests --test costs size:: -- --ignored --nocapture
}

benchmarks_speed() {
    example throughput --rounds "$(size 2 15)"
    example sealing
    example sealing_join
}

# INTERFACES='mesh: lock' chooses the rows whose names contain that text.
benchmarks_interfaces() {
    cargo test --locked --workspace --bench interfaces -- "${INTERFACES:-}"
}

benchmarks_reconcile() {
    if $long; then
        cargo bench --locked -p gossip-benches --features peers --bench reconcile -- --warm-up-time 0.3 --measurement-time 1
    else
        tests --features gossip-benches/peers --bench reconcile
    fi
}

# Checks the types of benches/compare, and runs a module of it. Takes the module and its arguments.
run_comparison() {
    local tools=$target/compare
    python3 -m venv "$tools"
    "$tools/bin/pip" install -q --disable-pip-version-check -r benches/compare/requirements.txt mypy==2.5.0
    MYPYPATH=python/src:system-tests "$tools/bin/mypy" --strict --config-file benches/compare/mypy.ini \
        --cache-dir "$tools/mypy" benches/compare
    # An installed package has its bytecode, so the time of an import must not include the compiler's.
    PYTHONPATH=benches:python/src:system-tests PYTHONDONTWRITEBYTECODE='' PYTHONPYCACHEPREFIX=$(realpath "$tools")/bytecode \
        "$tools/bin/python" -m "$@"
}

# COMPARE='--rows lock --rounds 1' measures less. GOSSIP_BIN names a binary that is built already.
compare_servers() {
    local program options
    for program in etcd nats-server redis-server strace; do
        need "$program" "Debian has etcd-server, nats-server, redis-server and strace"
    done
    [ -n "${GOSSIP_BIN:-}" ] || cargo build --locked --release -p gossip-cli -p gossip-bench-interfaces
    read -ra options <<< "${COMPARE:---rounds $(size 1 5) --seconds $(size 0.3 1)}"
    run_comparison compare "${GOSSIP_BIN:-$gossip}" "${options[@]}"
}

# The limits are in benches/compare/counts/limits.py. COUNTS='key|ping' chooses operations.
# GOSSIP_BIN and TURNS_BIN name programs that are built already.
compare_counts() {
    local rows=${COUNTS:-.}
    need_namespaces
    need valgrind "Debian has it in valgrind"
    need perf "Debian has it in linux-perf"
    [ -n "${GOSSIP_BIN:-}" ] || build_binary
    if [[ -z ${TURNS_BIN:-} && ping =~ $rows ]]; then
        cargo build --locked --release -p gossip-benches --bin turns
    fi
    run_comparison compare.counts "${GOSSIP_BIN:-$gossip}" "${TURNS_BIN:-$target/release/turns}" --rows "$rows"
}

# The limits are in benches/compare/breadth. BREADTH='MCP|set' chooses rows. GOSSIP_BIN names a built binary.
compare_breadth() {
    need redis-server "Debian has it in redis-server"
    [ -n "${GOSSIP_BIN:-}" ] || build_binary
    run_comparison compare.breadth "${GOSSIP_BIN:-$gossip}" --rows "${BREADTH:-.}"
}

# Lints the programs that run other gossip libraries. The long form also runs the comparison.
compare_peers() {
    cargo clippy --locked -q --target-dir "$target" --manifest-path benches/peers/Cargo.toml --workspace -- -D warnings
    if $long; then
        need_namespaces
        need serf "Debian has it in serf"
        benches/peers/run
    fi
}
