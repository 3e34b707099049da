//! The service discovery is the same application over UDP and on this adapter.

/// The lines of a file without imports, module documentation and empty lines.
fn without_imports(file: &str) -> Vec<&str> {
    let is_its_own = |line: &&str| !["use ", "mod ", "//!"].iter().any(|start| line.starts_with(start));
    file.lines().filter(|line| is_its_own(line) && !line.is_empty()).collect()
}

#[test]
fn the_service_discovery_differs_in_its_imports_alone() {
    let here = include_str!("../examples/discovery.rs");
    let over_udp = include_str!("../../adapter-tokio-udp/examples/discovery.rs");
    assert_ne!(here, over_udp);
    assert_eq!(without_imports(here), without_imports(over_udp));
}

#[test]
fn service_discovery_follows_a_start_in_any_order_a_rollout_and_a_mass_failure() {
    gossip_conformance::discovery::run_with(crate::sized(3, 4), &["discovery-libp2p"], |addr| {
        format!("/ip4/{}/tcp/{}", addr.ip(), addr.port())
    });
}
