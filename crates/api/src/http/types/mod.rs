//! All request and response types, grouped by topic.

mod access;
pub(super) mod agent;
mod aggregates;
pub(super) mod committee;
mod events;
mod keys;
mod lifecycle;
pub(super) mod members;
mod messages;
mod pools;
mod report;
mod results;
mod snapshot;
pub(super) mod tasks;
mod trust;
mod values;
pub(super) mod workers;

pub use access::*;
pub use agent::*;
pub use aggregates::*;
pub use committee::*;
pub use events::*;
pub use keys::*;
pub use lifecycle::*;
pub use members::*;
pub use messages::*;
pub use pools::*;
pub use report::*;
pub use results::*;
pub use snapshot::*;
pub use tasks::*;
pub use trust::*;
pub use values::*;
pub use workers::*;
