//! The integration tests of this crate. They share one program, which builds faster than one for each file.

mod beside_crdts;
mod changes;
mod large;
mod laws;
mod meaning;
mod retirement;

/// Selects the size of a test: `small` by default, or `full` if `GOSSIP_FULL` or `GOSSIP_LONG` is set.
#[cfg(feature = "values")]
fn sized<T>(small: T, full: T) -> T {
    if ["GOSSIP_FULL", "GOSSIP_LONG"].iter().any(|name| std::env::var_os(name).is_some()) { full } else { small }
}
