//! Tracks incoming queries that are awaiting a reply from an API client.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_api::current::{Question, millis};
use gossip_mesh::queries::Request;
use tokio::sync::oneshot;

use crate::digits;

pub(super) type Reply = oneshot::Sender<Result<Vec<u8>, String>>;

/// The limit for handlers that run at once bounds the number of questions.
#[derive(Clone, Default)]
pub(super) struct Questions(Arc<Mutex<Open>>);

#[derive(Default)]
pub(super) struct Open {
    last: u64,
    /// Each with the name of its query.
    pub(super) replies: HashMap<u64, (String, Reply)>,
}

impl Questions {
    pub(super) fn lock(&self) -> MutexGuard<'_, Open> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes a question, and returns its line.
    pub(super) fn open(&self, name: &str, request: Request, reply: Reply) -> Question {
        let mut open = self.lock();
        open.replies.retain(|_, (_, reply)| !reply.is_closed());
        open.last += 1;
        let (question, (data, data_hex)) = (open.last, digits::split(&request.input));
        open.replies.insert(question, (name.into(), reply));
        Question::Question { question, from: request.from, time_left_ms: millis(request.time_left), data, data_hex }
    }
}
