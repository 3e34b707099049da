//! The types of all requests and answers, by topic.

mod agent;
mod aggregates;
mod committee;
mod events;
mod keys;
mod lifecycle;
mod members;
mod messages;
mod report;
mod snapshot;
mod tasks;
mod trust;
mod values;

pub use agent::*;
pub use aggregates::*;
pub use committee::*;
pub use events::*;
pub use keys::*;
pub use lifecycle::*;
pub use members::*;
pub use messages::*;
pub use report::*;
pub use snapshot::*;
pub use tasks::*;
pub use trust::*;
pub use values::*;
