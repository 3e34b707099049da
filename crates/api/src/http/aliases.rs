//! Deprecated aliases under which version 0.1.3 exported the types that `grown!` extends.

use super::codec::{Encoded, Invalid};
use super::routes::{Request, released};
use super::{latest, types};

#[doc(hidden)]
#[deprecated(note = "use `gossip_api::current::Error`")]
pub type ErrorAnswer = latest::Error;
#[doc(hidden)]
#[deprecated(note = "use `gossip_api::current::SubmitTask`")]
pub type NewTask = latest::SubmitTask;
#[doc(hidden)]
#[deprecated(note = "use `gossip_api::current::SubmitTasks`")]
pub type NewTasks = latest::SubmitTasks;
#[doc(hidden)]
#[deprecated(note = "use `gossip_api::current::EndTask`")]
pub type RunEnd = latest::EndTask;
#[doc(hidden)]
#[deprecated(note = "use `gossip_api::current::EndTasks`")]
pub type RunEnds = latest::EndTasks;

/// Implements the released `Request` trait, with its original response types, for extended requests.
macro_rules! released_requests {
    ($($name:ident),*) => {$(
        impl released::Request for latest::$name {
            type Answer = <types::$name as released::Request>::Answer;

            fn encode(&self) -> Encoded {
                Request::encode(self)
            }

            fn decode(query: &str, body: &[u8]) -> Result<Self, Invalid> {
                Request::decode(query, body)
            }
        }
    )*};
}

released_requests!(SubmitTask, SubmitTasks, EndTask, EndTasks);

impl From<types::SubmitTask> for latest::SubmitTask {
    fn from(released: types::SubmitTask) -> Self {
        Self {
            can: released.can,
            skills: released.skills,
            share: released.share,
            tags: released.tags,
            key: released.key,
            min_trust: released.min_trust,
            data: released.data,
            data_hex: released.data_hex,
            best: released.best,
            priority: released.priority,
            retries: released.retries,
            once: released.once,
            expires_ms: released.expires_ms,
            timeout_ms: released.timeout_ms,
            idempotency_key: released.idempotency_key,
            repeated: released.repeated,
            ..Self::default()
        }
    }
}

impl From<types::EndTask> for latest::EndTask {
    fn from(types::EndTask { task, result, result_hex, error }: types::EndTask) -> Self {
        Self { task, result, result_hex, error, ..Self::default() }
    }
}
