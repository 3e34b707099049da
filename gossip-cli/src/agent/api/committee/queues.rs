//! Renders the queue of a lock once per change, for all clients that wait for it.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use gossip_api::current::{self as api, Waiter};
use gossip_committee::registry::{ClaimId, Kind, Lock, Name};
use gossip_core::{Members, NodeId};
use gossip_mesh::committee::Claim;
use gossip_mesh::committee::Committee;
use gossip_mesh::internal::CommitteeExt as _;
use hyper::body::Bytes;

use crate::agent::api::lists::with_rows;
use crate::agent::api::names::name_of;

/// The queues for which clients are waiting.
#[derive(Default)]
pub(crate) struct Queues(Mutex<HashMap<Name, Weak<Queue>>>);

/// The latest rendering of one lock's queue.
#[derive(Default)]
pub(super) struct Queue(tokio::sync::Mutex<Option<(Version, Bytes)>>);

/// Identifies the content of a queue. Claims are only added at its end, so its length and last claim determine the rest.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Version {
    /// The committee's height, which ensures that a member's name is refreshed if it arrives late.
    height: u64,
    token: u64,
    len: usize,
    last: Option<ClaimId>,
}

impl Queues {
    pub(super) fn get(&self, name: &Name) -> Arc<Queue> {
        let mut queues = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(queue) = queues.get(name).and_then(Weak::upgrade) {
            return queue;
        }
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = Arc::default();
        queues.insert(name.clone(), Arc::downgrade(&queue));
        queue
    }
}

impl Queue {
    /// Returns the lock as JSON, if a claim other than `claim` holds it.
    pub(super) async fn render(&self, committee: &Committee, name: &Name, claim: &Claim<SocketAddr>) -> Option<Bytes> {
        let mut latest = self.0.lock().await;
        let changed = committee.inspect(|layer, node| {
            let lock = layer.machine()?.locks.get(name).filter(|lock| !claim.is_first(lock))?;
            let last = lock.claims.back().map(|claim| claim.id);
            let version = Version { height: layer.moment().height, token: lock.token, len: lock.claims.len(), last };
            let is_rendered = latest.as_ref().is_some_and(|(rendered, _)| *rendered == version);
            Some((!is_rendered).then(|| (version, described(name, lock, &mut Names::new(&node.members())))))
        })?;

        if let Some((version, mut lock)) = changed {
            let waiting = std::mem::take(&mut lock.waiting);
            let json = with_rows(&lock, "waiting", waiting.into_iter()).into_bytes().into_boxed_slice();
            *latest = Some((version, json.into()));
        }
        latest.as_ref().map(|(_, json)| json.clone())
    }
}

/// Decodes the name of each member once, however many claims it has.
pub(super) struct Names<'a> {
    members: &'a Members<'a, SocketAddr>,
    decoded: BTreeMap<NodeId, String>,
}

impl<'a> Names<'a> {
    pub(super) fn new(members: &'a Members<'a, SocketAddr>) -> Self {
        Self { members, decoded: BTreeMap::new() }
    }

    pub(super) fn of(&mut self, id: NodeId) -> String {
        self.decoded.entry(id).or_insert_with(|| name_of(self.members, id)).clone()
    }
}

pub(super) fn described(name: &Name, lock: &Lock, names: &mut Names<'_>) -> api::Lock {
    let waiting = lock.claims.iter().skip(1);
    api::Lock {
        name: name.text.clone(),
        role: name.kind == Kind::Role,
        token: lock.token,
        holder: lock.claims.front().map(|first| names.of(first.id.member)),
        note: lock.claims.front().map(|first| first.note.clone()),
        waiting: waiting.map(|other| Waiter { member: names.of(other.id.member), note: other.note.clone() }).collect(),
    }
}
