//! Deletes the keys with a prefix in batches, so that the node is never locked for long.

use std::net::SocketAddr;
use std::num::NonZeroU64;

use gossip_api::current::{DeleteKeys, DeletedKeys};
use gossip_core::kv::{Scope, Version};
use gossip_core::{Instant, Node};
use gossip_member::is_overwritten_key;
use gossip_mesh::keys::Written;
use hyper::StatusCode;

use super::cursor;
use super::selection::{Pages, Selection};
use super::wait::{Wait, check_acks};
use super::writes::write_with_acks;
use crate::agent::api::error::{ApiError, of_key};
use crate::agent::api::gate;
use crate::agent::api::state::State;
use crate::agent::keyname;
use crate::exit::Failure;

/// Maximum number of keys deleted under one lock of the node.
const BATCH: usize = 256;
/// The same if each deletion is awaited. A batch also leaves most of `kv.max_awaited` to other requests.
const AWAITED_BATCH: usize = 64;
/// Number of deletions after which the request waits for the disk, which would otherwise fall behind.
const MAX_UNSAVED: usize = 4096;

/// Deletes the selected keys, up to the request's limit.
pub(crate) async fn delete(state: &State, request: DeleteKeys) -> Result<DeletedKeys, ApiError> {
    let DeleteKeys { prefix, own, after, force, limit, wait, timeout_ms, .. } = request;
    let wait = Wait::read(wait.as_deref(), timeout_ms)?;
    let scope = scope_of(state, &prefix, own)?;
    state.check_deletion_wait(&prefix, scope, wait.quorum)?;
    let after = cursor::parse(after.as_deref(), own, state.me)?;
    gate::await_keys(state).await?;
    state.check_open(&prefix)?;
    if !force && state.handle.inspect(|node, _| node.has_refused_keys()) {
        let failure = Failure::incomplete("this agent has refused keys, so it cannot delete all keys with a prefix");
        return Err(failure.hint("use another member; --force deletes the keys that this agent has").into());
    }

    let mut deletion = Deletion {
        state,
        scope,
        pages: Pages::new(Selection::new(state, Some(prefix), own)?, after),
        limit: limit.map_or(u64::MAX, NonZeroU64::get),
        wait,
        last: None,
        has_ended: false,
        answer: DeletedKeys::default(),
    };
    let outcome = deletion.run().await;
    let answer = deletion.answer;
    match outcome {
        Ok(()) => check_acks(answer.acks.as_ref()).map_err(|error| error.with_answer(&answer)).map(|()| answer),
        Err(error) if answer.deleted == 0 => Err(error),
        Err(error) => Err(error.prefixed(&format!("deleted {} keys, then: ", answer.deleted))),
    }
}

/// Returns the one scope that a prefix selects.
fn scope_of(state: &State, prefix: &str, own: bool) -> Result<Scope, ApiError> {
    if prefix.is_empty() {
        return Err(ApiError::input("nothing was deleted: the prefix is empty, which would select every key")
            .hint("specify how the keys begin, such as services/"));
    }
    keyname::parse(prefix, own, state.me).map(|(scope, _)| scope).map_err(|_| {
        ApiError::input(format!("nothing was deleted: the prefix {prefix:?} does not select exactly one member"))
            .hint("use @NAME/ for the own keys of member NAME")
    })
}

struct Deletion<'a> {
    state: &'a State,
    scope: Scope,
    pages: Pages,
    limit: u64,
    wait: Wait,
    /// The position of the last key that was selected.
    last: Option<String>,
    has_ended: bool,
    answer: DeletedKeys,
}

/// The reason why a batch has written nothing.
enum Unwritten {
    /// The member accepts no writes.
    Refused(gossip_mesh::Error),
    /// The batch has no keys, or its first one cannot be deleted.
    Empty,
}

impl From<gossip_mesh::Error> for Unwritten {
    fn from(error: gossip_mesh::Error) -> Self {
        Self::Refused(error)
    }
}

impl Deletion<'_> {
    async fn run(&mut self) -> Result<(), ApiError> {
        let mut unsaved: Option<Written> = None;
        let mut unsaved_count = 0;
        while !self.has_ended {
            let mut versions = Vec::new();
            let mut outcome = Ok(());
            let written = self.state.mesh.write(|node, now| {
                outcome = self.delete_batch(node, now, &mut versions);
                versions.last().copied().ok_or(Unwritten::Empty)
            });
            match written {
                Ok(written) => unsaved = Some(written),
                Err(Unwritten::Empty) => {}
                Err(Unwritten::Refused(error)) => outcome = Err(error.into()),
            }
            self.has_ended |= outcome.is_err();
            self.record(&versions).await;

            unsaved_count += versions.len();
            if let Some(written) = unsaved.take_if(|_| self.has_ended || unsaved_count >= MAX_UNSAVED) {
                written.saved().await?;
                unsaved_count = 0;
            }
            outcome?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Deletes the next keys, and adds the versions of these writes to `versions`.
    fn delete_batch(
        &mut self,
        node: &mut Node<SocketAddr>,
        now: Instant,
        versions: &mut Vec<Version>,
    ) -> Result<(), ApiError> {
        for (shown, key) in self.select_batch(node) {
            let deleted = write_with_acks(node, now, &shown, self.wait.quorum, |node, now| {
                node.kv_mut(now).delete(self.scope, &key).map_err(|error| of_key(&shown, error))
            });
            match deleted {
                Ok(version) => versions.push(version),
                // The key has just expired.
                Err(error) if error.status == StatusCode::NOT_FOUND => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the next keys, each as it is shown and as it is stored.
    fn select_batch(&mut self, node: &Node<SocketAddr>) -> Vec<(String, Vec<u8>)> {
        let max = match self.wait.quorum {
            Some(_) => (node.config().kv.max_awaited / 4).clamp(1, AWAITED_BATCH),
            None => BATCH,
        };
        let is_mine = self.scope == Scope::Own(self.state.me);
        let mut keys = Vec::new();
        let more = self.pages.next(node, |shown, stored| {
            if is_mine && is_overwritten_key(self.scope, stored.key()) {
                return true;
            }
            if self.answer.deleted + keys.len() as u64 == self.limit {
                self.answer.next = self.last.take();
                return false;
            }
            self.last = Some(cursor::format(&shown, self.scope, stored.key()));
            keys.push((shown, stored.key().to_vec()));
            keys.len() < max
        });
        self.has_ended = !more || self.answer.next.is_some();
        keys
    }

    /// Counts the deletions of a batch, and waits for their acknowledgements. A member may receive writes in any order,
    /// so each one is awaited. After a timeout, later batches are not.
    async fn record(&mut self, versions: &[Version]) {
        let Some(last) = versions.last() else { return };
        self.answer.deleted += versions.len() as u64;
        self.answer.version = Some(last.to_string());
        if self.wait.quorum.is_none() {
            return;
        }

        let wait = self.wait.restarted();
        let all_awaited: Vec<_> = versions.iter().map(|version| self.state.handle.awaited(*version)).collect();
        for awaited in all_awaited {
            if !self.answer.acks.insert(wait.acks(self.state, awaited).await).enough {
                self.wait.quorum = None;
                return;
            }
        }
    }
}
