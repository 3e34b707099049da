//! Applications are the same on tokio and on this adapter.

/// The lines of a file without its imports.
fn without_imports(file: &str) -> Vec<&str> {
    file.lines().filter(|line| !line.starts_with("use ")).collect()
}

#[test]
fn the_service_discovery_differs_in_its_imports_alone() {
    let here = include_str!("../examples/discovery.rs");
    let on_tokio = include_str!("../../adapter-tokio-udp/examples/discovery.rs");
    assert_ne!(here, on_tokio);
    assert_eq!(without_imports(here), without_imports(on_tokio));
}

#[test]
fn both_adapters_have_the_same_features_and_a_readme_that_names_them() {
    let features =
        |manifest: &'static str| manifest.split("\n\n").find(|table| table.starts_with("[features]")).unwrap();
    let here = features(include_str!("../Cargo.toml"));
    assert_eq!(here, features(include_str!("../../adapter-tokio-udp/Cargo.toml")));
    for readme in [include_str!("../README.md"), include_str!("../../adapter-tokio-udp/README.md")] {
        for (feature, _) in here.lines().filter_map(|line| line.split_once(" = ")) {
            assert!(readme.contains(&format!("`{feature}`")), "{feature}");
        }
    }
}

#[test]
fn service_discovery_follows_a_start_in_any_order_a_rollout_and_a_mass_failure() {
    gossip_conformance::discovery::run_with(crate::sized(3, 4), &["discovery-async-std"], |addr| addr.to_string());
}
