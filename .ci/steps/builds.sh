# shellcheck shell=bash disable=SC2154
# Parts of .ci/full that build the project in other ways, and compare it with its releases.

build_tests() {
    cargo test --locked --workspace --no-run
}

build_binary() {
    cargo build --locked --release -p gossip-cli
}

# The long form is the command of earlier READMEs.
build_demo() {
    cargo run --locked --profile "$(size dev release)" -p gossip-demo
}

# Prints the options of clippy for each set of features.
feature_sets() {
    printf -- '-p gossip-core --all-targets --features=%s\n' "" std serde fast broadcast coordinates direct kv values \
        reports broadcast,kv broadcast,direct,kv,std,serde sealed identities access
    printf -- '-p gossip-crdt --all-targets --features=%s\n' "" fast values
    printf -- '-p gossip-mesh --features=%s\n' "" tokio smol libp2p tokio,{committee,data-dir,encryption,serde,tasks,testing}
    printf -- '-p gossip-cli --features=%s\n' "" mcp sim top
    printf -- '-p gossip-collections -p gossip-reconcile --all-targets\n'
}

features_sets() {
    local options
    while read -ra options; do
        printf '%s\n' "${options[*]}"
        cargo clippy --locked -q --no-default-features "${options[@]}" -- -D warnings
    done < <(feature_sets | one_line_in 4)
    # Tests the map of a node without the optional features, as a small device runs it.
    cargo test --locked -q -p gossip-core --no-default-features --features kv --test node -- kv:: membership::
    cargo test --locked -q -p gossip-core --no-default-features --features tracing --test node explanations::
}

features_quic() {
    cargo test --locked --workspace --features gossip-adapter-libp2p/all-protocols --test adapter composed::
}

features_documentation() {
    RUSTDOCFLAGS="-D warnings" cargo doc --locked --no-deps --workspace -q --document-private-items
}

systems_no_std() {
    .ci/no-std
}

# Takes Rust 1.85 from rustup if it is installed, or else from conda-forge.
systems_oldest_rust() {
    local folder check
    folder=$(realpath -m "$target")/oldest
    check=(check --locked -q -p gossip-core -p gossip-tasks --features 'gossip-core/access gossip-core/identities' --target-dir "$folder")
    if rustup run 1.85 rustc --version 2> /dev/null; then
        rustup run 1.85 cargo "${check[@]}"
    elif [ -x "$folder/rust/bin/cargo" ] || micromamba create -qy -p "$folder/rust" -c conda-forge rust=1.85; then
        PATH=$folder/rust/bin:$PATH cargo "${check[@]}"
    else
        skip "Rust 1.85 is missing: rustup toolchain install 1.85"
    fi
}

# Runs the conformance suite on the transport of macOS and Windows. The flag would rebuild the usual target folder.
systems_portable() {
    RUSTFLAGS="--cfg gossip_portable" cargo test --locked -q --target-dir "$target/portable" \
        -p gossip-adapter-tokio-udp -- conformance::
}

systems_wine() {
    or_skip .ci/wine rust
}

systems_wine_python() {
    build_binary
    GOSSIP_BIN=$gossip or_skip .ci/wine python
}

systems_bare_metal() {
    or_skip examples/bare-metal/run
}

# Builds for a target, into $target/emulated. Takes Rust from conda-forge if rustup has no library for the target.
build_for() {
    local folder tools=$PATH
    folder=$(realpath -m "$target")/emulated
    if [ ! -d "$(rustc --print target-libdir --target "$1")" ] && ! rustup target add "$1" 2> /dev/null; then
        [ -d "$folder/rust/lib/rustlib/$1" ] ||
            micromamba create -qy -p "$folder/rust" -c conda-forge --no-deps rust=1.94.0 \
                rust-std-{{x86_64,aarch64}-unknown-linux-gnu,wasm32-unknown-unknown}=1.94.0 ||
            skip "Rust for $1 is missing: rustup target add $1"
        tools=$folder/rust/bin:$PATH
    fi
    PATH=$tools cargo build --locked -q --target-dir "$folder" --target "$@"
}

systems_wasm() {
    local triple=wasm32-unknown-unknown scenarios
    need node "Debian has it in nodejs"
    build_for $triple -p gossip-example-wasm
    build_binary
    mapfile -t scenarios < <(in_rotation crates/sim/scenarios/{congestion/uplink,kv/return}.toml)
    node examples/wasm/compare.mjs "$target/emulated/$triple/debug/gossip_example_wasm.wasm" "$gossip" "$seed" \
        members crates/sim/scenarios/kv/storm.toml "${scenarios[@]}"
}

systems_aarch64() {
    local triple=aarch64-unknown-linux-gnu
    need qemu-aarch64 "Debian has it in qemu-user"
    need aarch64-linux-gnu-gcc "Debian has it in crossbuild-essential-arm64"
    export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
    build_for $triple -p gossip-cli --no-default-features
    build_binary
    .ci/emulated "$gossip" qemu-aarch64 -L /usr/aarch64-linux-gnu "$target/emulated/$triple/debug/gossip"
}

systems_cross() {
    or_skip .ci/systems
}

packages_files() {
    .ci/packages > /dev/null
}

# Advisories change without a commit, and need the network.
packages_licences() {
    local checks=(bans licenses sources)
    need cargo-deny "cargo install --locked cargo-deny"
    ! $long || checks+=(advisories)
    cargo deny --locked check "${checks[@]}"
}

packages_workflow() {
    need actionlint "conda-forge and Homebrew have it"
    actionlint
}

packages_alerts() {
    need promtool "Debian has it in prometheus"
    promtool check rules gossip-cli/packaging/alerts.yml
    promtool test rules gossip-cli/packaging/alerts-test.yml
}

packages_service() {
    local variants
    mapfile -t variants < <(in_rotation git packages smol libp2p)
    build_binary
    .ci/service "$gossip" minimal "${variants[@]}"
}

# The long form also builds each crate from its archive. The part `service` does that for those of gossip-mesh.
packages_archives() {
    local listed names options=(--locked --allow-dirty)
    listed=$(.ci/packages)
    mapfile -t names <<< "$listed"
    $long || options+=(--no-verify)
    cargo package "${options[@]}" "${names[@]/#/--package=}"
}

semver_libraries() {
    need cargo-semver-checks "cargo install --locked cargo-semver-checks"
    .ci/semver "${releases[-1]}"
}

released_rust() {
    local version groups=(libraries sim agent)
    # The next group has its turn when each release has had one.
    $long || groups=("${groups[seed / ${#releases[@]} % ${#groups[@]}]}")
    for version in $(in_rotation "${releases[@]}"); do
        # Released tests pass ignored signals on to their children.
        env --default-signal .ci/released run "$version" "${groups[@]}"
    done
}

# The package began with the third release.
released_python() {
    local version
    build_binary
    for version in $(in_rotation "${releases[@]:2}"); do
        env --default-signal .ci/released python "$version" "$gossip"
    done
}

mixed_agents() {
    local version
    for version in $(in_rotation "${releases[@]}"); do
        .ci/mixed "$version"
    done
}
