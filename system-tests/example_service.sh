#!/usr/bin/env bash
# Builds the example of gossip-mesh in a new folder outside the checkout, as a user would, and runs it.
#   system-tests/example_service.sh GOSSIP [VARIANT...]    GOSSIP is the agent's binary. The default is all variants:
#     minimal     counts the crates of a member without layers or encryption, and builds it
#     git         from a git URL of this tree, on tokio
#     packages    from the packages of this tree, on tokio
#     smol        the same with other imports
#     libp2p      the same with other imports, beside a second copy of itself
set -euo pipefail
cd "$(dirname "$0")/.."
gossip=$(realpath "$1")
shift
[ $# -gt 0 ] || set -- minimal git packages smol libp2p
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
work=$(mktemp -d)
export CARGO_TARGET_DIR GOSSIP_SOCKET=$work/agent.sock
trap 'stop; rm -rf "$work"' EXIT

stop() {
    jobs -p | xargs -r kill -9 || true
    wait
} 2> /dev/null

# Repeats a command until it succeeds, for a minute at most.
eventually() {
    local end=$((SECONDS + 60))
    until "$@" > /dev/null 2>&1; do
        if [ $SECONDS -ge $end ]; then
            printf 'error: this never succeeded: %s\n' "$*" >&2
            tail -n 20 "$work"/*.log >&2
            exit 1
        fi
        sleep 0.2
    done
}

prints() {
    [[ $(timeout 20 "${@:2}") == *"$1"* ]]
}

# Commits the tree as it is to a new repository, and unpacks its packages.
prepare() {
    local crates crate
    mkdir "$work/repository" "$work/packages"
    tar -c --exclude=.git --exclude=target . | tar -x -C "$work/repository"
    cd "$work/repository"
    git init -q && git add -A && git -c user.name=check -c user.email=check@example.net commit -qm snapshot
    mapfile -t crates < <(cargo tree -p gossip-mesh --all-features -e normal --prefix none | grep -o '^gossip-[^ ]*' | sort -u)
    cargo package -q --no-verify --exclude-lockfile --target-dir "$work/built" "${crates[@]/#/--package=}"
    printf '[patch.crates-io]\n' > "$work/patch.toml"
    for crate in "${crates[@]}"; do
        mkdir "$work/packages/$crate"
        tar -xf "$work/built/package/$crate"-[0-9]*.crate --strip-components 1 -C "$work/packages/$crate"
        printf '%s = { path = "%s" }\n' "$crate" "$work/packages/$crate" >> "$work/patch.toml"
    done
}

# Creates a project, and enters it. Takes its name, the table of gossip-mesh, and further dependencies.
project() {
    mkdir -p "$work/$1/src" && cd "$work/$1"
    cp ../repository/Cargo.lock .
    printf '[package]\nname = "service-%s"\nedition = "2024"\n[dependencies]\ngossip-mesh = { %s }\n' "$1" "$2" > Cargo.toml
    printf '%s\n' "${@:3}" '[profile.dev]' 'debug = false' 'lto = "off"' >> Cargo.toml
    [[ $2 == git* ]] || cat ../patch.toml >> Cargo.toml
}

# Builds the example. Takes a sed script for its imports, and the arguments of `project`.
build() {
    project "${@:2}" 'serde = { version = "1", features = ["derive"] }'
    sed "$1" ../packages/gossip-mesh/examples/service.rs > src/main.rs
    cargo build -q
    service=$CARGO_TARGET_DIR/debug/service-$2
}

# Starts the service as web-1, and checks the number of starts that it finds in its keys.
start_service() {
    "$service" web-1 "$1" data > "$work/web-1.log" 2>&1 &
    eventually grep -F "Set(\"web-1\", Service { starts: $2 })" "$work/web-1.log"
    eventually grep -rF svc/web-1 data
    address=$(sed -n 's/^web-1 at \([^ ]*\) .*/\1/p' "$work/web-1.log")
}

start_agent() {
    "$gossip" agent --name agent --insecure --in-memory --bind 127.0.0.1:0 --join "$address" > "$work/agent.log" 2>&1 &
    eventually prints role=web "$gossip" members --name web-1
}

beside_an_agent() {
    local task
    start_service 127.0.0.1:0 1
    start_agent
    eventually prints 0.25 "$gossip" query load
    eventually prints 'FROM AN AGENT' "$gossip" submit --can upper --text 'from an agent' --wait
    eventually "$gossip" reachability
    task=$("$gossip" submit --can later --text kept)
    # Only the data directory of the service has the task after this.
    eventually grep -rF kept data/tasks
    stop
    start_service "$address" 2
    start_agent
    eventually prints '"starts":2' "$gossip" get svc/web-1
    "$gossip" work --can later -- cat > "$work/worker.log" 2>&1 &
    eventually prints kept "$gossip" task result "$task"
}

beside_itself() {
    start_service 127.0.0.1:0 1
    stop
    start_service "$address" 2
    "$service" web-2 127.0.0.1:0 data-2 "$address" > "$work/web-2.log" 2>&1 &
    eventually grep -F 'web-1 {"role": "web"} has the load Ok(b"0.25")' "$work/web-2.log"
    eventually grep -F 'Set("web-2", Service { starts: 1 })' "$work/web-1.log"
}

minimal() {
    local crates
    project minimal 'version = "0.2", default-features = false, features = ["tokio"]'
    printf 'fn main() { drop(gossip_mesh::Mesh::builder("a").start()) }\n' > src/main.rs
    crates=$(cargo tree -q -e normal,build --prefix none | sed '1d; s/ (\*)$//' | sort -u | wc -l)
    printf 'gossip-mesh without layers: %d crates\n' "$crates"
    [ "$crates" -le 60 ]
    cargo build -q
}

prepare
tokio='tokio = { version = "1", features = ["macros", "rt-multi-thread"] }'
for variant in "$@"; do
    start=$SECONDS
    case $variant in
        minimal) minimal ;;
        git)
            build '' git "git = \"file://$work/repository\", features = [\"full\"]" "$tokio"
            beside_an_agent
            ;;
        packages)
            build '' packages 'version = "0.2", features = ["full"]' "$tokio"
            beside_an_agent
            ;;
        smol)
            build 's/^use tokio::main/use async_std::main/' smol \
                'version = "0.2", default-features = false, features = ["full", "smol"]' \
                'async-std = { version = "1", features = ["attributes"] }'
            beside_an_agent
            ;;
        libp2p)
            build 's/BoxError, Mesh}/BoxError, libp2p::{Mesh, OverLibp2p as _}}/' libp2p \
                'version = "0.2", features = ["full", "libp2p"]' "$tokio"
            beside_itself
            ;;
        *) printf 'error: there is no variant %q\n' "$variant" >&2 && exit 2 ;;
    esac
    stop
    printf '%s: passed in %d s\n' "$variant" $((SECONDS - start))
done
