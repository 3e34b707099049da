//! All request and response types, grouped by topic.

mod access;
mod agent;
mod aggregates;
mod committee;
mod events;
mod keys;
mod lifecycle;
mod members;
mod messages;
mod pools;
mod report;
mod results;
mod snapshot;
mod tasks;
mod trust;
mod values;
mod workers;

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
