# shellcheck shell=bash disable=SC2154
# Parts of .ci/full that run real processes on real sockets.

clients_browser() {
    local tools=$target/browser
    command -v chromium-browser google-chrome > /dev/null || need chromium "Debian has it in chromium"
    python3 -m venv "$tools"
    "$tools/bin/pip" install -q --disable-pip-version-check -r system-tests/status_page/requirements.txt
    build_binary
    "$tools/bin/python" -B -m pytest -q -p no:cacheprovider system-tests/status_page \
        --gossip="$gossip" --screenshots="$tools/screenshots"
}

clients_mcp() {
    local tools=$target/mcp-client
    python3 -m venv "$tools"
    "$tools/bin/pip" install -q --disable-pip-version-check mcp==2.4.1
    build_binary
    "$tools/bin/python" system-tests/mcp_client.py "$gossip"
}

# Installs the wheel outside the checkout. WHEEL names a wheel that is built already, and PYTHON another interpreter.
clients_python() {
    local place wheel source interpreter=${PYTHON:-python3}
    place=$(mktemp -d)
    # shellcheck disable=SC2064
    trap "rm -rf '$place'" EXIT
    export PIP_DISABLE_PIP_VERSION_CHECK=1 PYTHONDONTWRITEBYTECODE='' PYTHONPYCACHEPREFIX=$place/bytecode CARGO_TARGET_DIR
    CARGO_TARGET_DIR=$(realpath -m "$target")
    unset GOSSIP_BIN PYTHONPATH
    wheel=${WHEEL:-$(python/build-wheel "$place")}
    "$interpreter" -m venv "$place/wheel"
    # At first nothing but the wheel is installed, and the path has only the new environment.
    PATH=$place/wheel/bin pip install -q --no-index "$wheel"
    PATH=$place/wheel/bin gossip --version
    PATH=$place/wheel/bin python -m unittest discover -s python -k first_program
    "$place/wheel/bin/pip" install -q -r .ci/python-libraries.txt
    "$place/wheel/bin/mypy" --strict --cache-dir "$place/mypy" python/examples
    PATH=$place/wheel/bin:/usr/bin:/bin GOSSIP_LONG=1 python -m unittest discover -s python 2>&1 | tee "$place/log"
    grep -qx OK "$place/log" || fail 1 "tests were skipped; .ci/python-libraries.txt may lack a library"
    # An install from git compiles the binary again.
    $long || return 0
    source=git+file://$PWD@$(git rev-parse HEAD)#subdirectory=python
    "$interpreter" -m venv "$place/git"
    "$place/git/bin/pip" install -q "$source"
    "$place/git/bin/python" -m unittest discover -s python -k first_program
}

# Makes a virtual environment. Takes its folder, the interpreter, and libraries of .ci/python-libraries.txt.
python_environment() {
    "$2" -m venv "$1"
    "$1/bin/pip" install -q --disable-pip-version-check -c .ci/python-libraries.txt "${@:3}"
}

# The package's tests on the oldest and the newest Python, with 200 seeds of the cancellation tests.
clients_pythons() {
    local python
    build_binary
    for python in python3.10 python3.14; do
        need $python "uv, pyenv and conda-forge have it"
        python_environment "$target/$python" $python django gevent pydantic
        basename -a python/tests/test_*.py | GOSSIP_BIN=$(realpath "$gossip") PYTHONPATH=$PWD/python/src \
            GOSSIP_SEEDS=1..200 xargs -P 4 -n 1 "$target/$python/bin/python" -B -m unittest discover -q -s python -p
    done
}

# Runs a module of system-tests/job_queue. Takes the interpreter, and the module's name.
job_queue() {
    build_binary
    PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=system-tests:python/src:python/examples "$1" -m "job_queue.$2" "$gossip"
}

load_jobs() {
    job_queue python3 concurrency
}

crashes_django() {
    local servers=(/usr/lib/postgresql/*/bin)
    PATH=$PATH:${servers[-1]}
    need pg_ctl "Debian has it in postgresql"
    python_environment "$target/django" python3 django psycopg psycopg-binary
    job_queue "$target/django/bin/python" restarts
}

clients_node() {
    need npm "install Node.js 26 or later"
    need curl "Debian has it in curl"
    build_binary
    system-tests/nodejs_client.sh "$gossip"
}

# This part counts as skipped if one of its tests is. The step `clients` has those that need Node.js.
busy_sockets() {
    local log=$target/busy.log
    .ci/run build
    trap 'jobs -p | xargs kill' EXIT
    for _ in 1 2 3 4 5 6; do
        timeout 3600 sh -c 'while :; do :; done' &
    done
    for _ in $(seq "$(size 1 3)"); do
        cargo test --locked --workspace --no-fail-fast --test adapter --test mesh --test cli 2>&1 | tee "$log"
    done
    if grep -ao 'skipped: .*' "$log" | grep -v 'Node\.js'; then
        skip "the tests above lack something of this machine"
    fi
}

# The module `processes` is not compiled on a Mac. The long form adds all other tests.
busy_mac() {
    local programs=(--test adapter --test mesh --test cli)
    if $long; then programs=(--tests); fi
    or_skip .ci/as-mac true
    .ci/run build
    cargo test --locked --workspace --no-fail-fast "${programs[@]}" \
        --config "target.'cfg(unix)'.runner = '.ci/as-mac'" -- --skip processes::
}

crashes_kills() {
    GOSSIP_SEEDS=$seed GOSSIP_KILLS=$(size 30 200) tests --test cli durability::acknowledged_writes_survive -- --nocapture
}

crashes_workers() {
    GOSSIP_SEEDS=$seed GOSSIP_TASKS=$(size 40 200) tests --test cli processes::chaos -- --nocapture
}

crashes_damage() {
    GOSSIP_DAMAGES=$(size 20 100) tests --test store damage::
}

crashes_large_tasks() {
    on_release_binary --test cli large_tasks::a_hundred -- --ignored --nocapture
}

# Runs tests of the agent that need its real speed.
on_release_binary() {
    build_binary
    GOSSIP_TEST_BIN=$(realpath "$gossip") tests "$@"
}

need_namespaces() {
    [ "$(id -u)" -eq 0 ] || skip "network namespaces need root"
    need ip "Debian has it in iproute2"
    need nft "Debian has it in nftables"
}

# Runs a system test that needs network namespaces. Takes the name of its module, and its options.
in_namespaces() {
    need_namespaces
    python3 -c 'from asyncio import TaskGroup' 2> /dev/null || skip "Python 3.11 is missing"
    build_binary
    PYTHONPATH=system-tests python3 -B -m "$1" "$gossip" "${@:2}"
}

# Takes options of system-tests/nemesis.
nemesis() {
    local run
    for run in $(seq "$(size 1 3)"); do
        in_namespaces nemesis "$@" --seed $((seed + run)) --seconds "$(size 45 120)"
    done
    PYTHONPATH=system-tests python3 -B -m unittest -q nemesis.test_checkers
}

nemesis_plain() {
    nemesis
}

nemesis_secure() {
    nemesis --secure
    # An expulsion among eight members takes two minutes.
    $long || return 0
    .ci/run build
    in_namespaces nemesis.expel --adapter "$target/debug/examples/invited"
}

nemesis_rollouts() {
    in_namespaces nemesis.rollouts --seed "$seed" --count "$(size 2 10)"
    in_namespaces nemesis.rollouts --seed "$seed" --count "$(size 2 10)" --without-disks
    # Ten rollouts with tasks that outlast each drain take seven minutes.
    ! $long || in_namespaces nemesis.backlog --seed "$seed"
    # Seven kills take eleven minutes.
    ! $long || in_namespaces nemesis.seat_replacement --seed "$seed"
}

mixed_rollout() {
    local released
    need_namespaces
    released=$(binary_of "$latest_release")
    in_namespaces nemesis.rollouts --seed "$seed" --count 1 --upgrade "$released"
}

networks_hosts() {
    in_namespaces nemesis.hosts
}

networks_pods() {
    python3 -c 'import yaml' 2> /dev/null || skip "PyYAML is missing: Debian has it in python3-yaml"
    need curl "Debian has it in curl"
    in_namespaces nemesis.statefulset gossip-cli/packaging
}

# The runs mostly wait, so they go side by side.
networks_places() {
    need_namespaces
    build_binary
    seq "$seed" $((seed + $(size 1 5))) | GOSSIP_BIN=$gossip xargs -P 6 -n 1 system-tests/nat_traversal.py --seed
}

networks_thin() {
    [ -c /dev/net/tun ] || skip "the shaped link needs /dev/net/tun"
    if $long; then
        in_namespaces low_bandwidth --links 256:0.05,256:2,1000:0.05,1000:2
        # Fast links need more processor time, and a late shaper drops packets that a real link would carry.
        in_namespaces low_bandwidth --links 5000:0.05,5000:2,20000:0.05,20000:2 --jobs 2
        in_namespaces low_bandwidth --links 1000:0.1 --variants sealed,relay,nat
    else
        in_namespaces low_bandwidth --links 256:0.05,1000:2 --jobs 10
    fi
}
