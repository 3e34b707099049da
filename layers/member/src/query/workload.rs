//! A built-in request for the state of a member's task workers, which every member handles itself. It is only sent on
//! demand.

use gossip_core::{Instant, Node, Peer};
use gossip_tasks::Tasks;
use serde::Deserialize;

use super::{Queries, Question, Reply};

/// The state of one member's workers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Workload {
    /// Number of tasks running on the member, from any submitter.
    pub busy: usize,
}

impl Workload {
    /// The name of the request. Handler names cannot contain a colon.
    pub const REQUEST: &str = "gossip:workload";

    /// The workload of the local member.
    pub fn of(tasks: &Tasks) -> Self {
        Self { busy: tasks.running() }
    }

    /// Decodes a response. Returns `None` if it is malformed.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }

    /// Responds immediately, even if all handlers are busy or the member is draining.
    pub fn answer<P: Peer>(&self, queries: &mut Queries, node: &mut Node<P>, now: Instant, question: &Question) {
        queries.refuse(node, now, question, &Reply::Answer(self.encode()));
    }

    fn encode(&self) -> Vec<u8> {
        // Version 0.1.8 rejects a response without `rests_ms`.
        format!(r#"{{"busy":{},"rests_ms":{{}}}}"#, self.busy).into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_has_its_golden_bytes_and_may_grow() {
        let workload = Workload { busy: 2 };
        assert_eq!(workload.encode(), br#"{"busy":2,"rests_ms":{}}"#);
        assert_eq!(Workload::decode(br#"{"busy":2,"rests_ms":{"mail":4000},"later":1}"#), Some(workload));
        assert_eq!(Workload::decode(b"{}"), None);
    }
}
