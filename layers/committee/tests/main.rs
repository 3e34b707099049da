//! The integration tests of this crate. They share one binary, which builds faster than one per file.

mod client;
mod clock;
mod damage;
mod faults;
mod registry;
mod solo;

/// Returns the size of a simulation: the short one, or the long one if `GOSSIP_LONG` is set.
fn size<T>(short: T, long: T) -> T {
    if std::env::var_os("GOSSIP_LONG").is_some() { long } else { short }
}

/// Selects the size of a test: `small` by default, or `full` if `GOSSIP_FULL` or `GOSSIP_LONG` is set.
fn sized<T>(small: T, full: T) -> T {
    if ["GOSSIP_FULL", "GOSSIP_LONG"].iter().any(|name| std::env::var_os(name).is_some()) { full } else { small }
}
