//! Decides whether this node has ever had all of its cluster's keys.
//!
//! A copy from a member that has finished joining is enough. If all members are still joining, the cluster is starting,
//! unless one of them is *waiting*: it has never been in a cluster, and has not copied the keys of any of its contacts.
//! The existing cluster may be behind those contacts, so this node asks all members again until none is waiting.
//!
//! A member stops waiting when a contact has responded, even if that contact is waiting itself. Otherwise, members that
//! list each other as contacts would wait forever.

use core::time::Duration;

use super::contact_check::ContactCheck;
use super::contacts::Contacts;
use super::initial_sync::{Copying, InitialSync, Outcome, sync_delay};
use crate::kv::Completeness;
use crate::node::Node;
use crate::peer::Peer;
use crate::time::Instant;

/// The pause before the members are asked again is the time since the first peer was found, divided by this number.
const PAUSE_DIVISOR: u32 = 4;
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent findings")]
pub(super) struct FirstCopy {
    state: State,
    /// Whether the initial sync proves nothing, because it ended before this node could reach its cluster.
    needs_search: bool,
    search: Option<Search>,
    /// Whether the last search found only members that may lack the keys.
    is_blocked: bool,
    has_met_waiting: bool,
    /// Whether the last search found no waiting member.
    was_clear: bool,
    first_peer_at: Option<Instant>,
    check_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Missing,
    /// The node has never had a peer, so its own keys are all that there are.
    Standalone,
    Held,
}

/// One pass over the members, which ends at the first that has finished joining.
#[derive(Debug)]
struct Search {
    began: Instant,
    copying: Copying,
}

/// The other parts of the startup.
pub(super) struct Progress<'a, P> {
    pub(super) contacts: &'a Contacts<P>,
    pub(super) initial_sync: &'a InitialSync,
    pub(super) contact_check: &'a ContactCheck<P>,
}

impl<P: Peer> Progress<'_, P> {
    /// Whether the node was told to join any other member.
    fn has_contacts(&self) -> bool {
        self.contacts.has_others() || self.initial_sync.awaits_join || self.contact_check.has_joined()
    }

    fn lacks_keys_of_contact(&self) -> bool {
        self.initial_sync.is_joining() || self.contact_check.is_stranded()
    }
}

impl FirstCopy {
    /// `has_keys` is whether the node has restored a complete copy.
    pub(super) fn new<P: Peer>(node: &Node<P>, has_keys: bool) -> Self {
        let state = match node.cluster_id() {
            _ if !has_keys => State::Missing,
            None => State::Standalone,
            Some(_) => State::Held,
        };
        Self {
            state,
            needs_search: false,
            search: None,
            is_blocked: false,
            has_met_waiting: false,
            was_clear: false,
            first_peer_at: None,
            check_at: None,
        }
    }

    pub(super) fn is_missing(&self) -> bool {
        self.state == State::Missing
    }

    /// Whether new contacts or peers can no longer change the state.
    pub(super) fn is_final(&self) -> bool {
        self.state == State::Held
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.is_missing() && self.is_blocked
    }

    /// Whether this node tells others that it is waiting.
    pub(super) fn is_waiting<P: Peer>(&self, progress: &Progress<'_, P>) -> bool {
        self.is_missing() && progress.has_contacts() && progress.lacks_keys_of_contact()
    }

    pub(super) fn completeness<P: Peer>(
        &self,
        node: &Node<P>,
        progress: &Progress<'_, P>,
        now: Instant,
    ) -> Completeness {
        let Progress { initial_sync, contact_check, .. } = progress;
        let is_stranded = initial_sync.is_done() && contact_check.is_stranded() && !contact_check.is_copying();
        match self.state {
            State::Missing if node.members().live() <= 1 || is_stranded || self.is_blocked => Completeness::Searching,
            State::Missing => Completeness::Copying,
            _ if initial_sync.is_catching_up(node, now) => Completeness::Resuming,
            _ => Completeness::Complete,
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.check_at
    }

    pub(super) fn advance<P: Peer>(&mut self, node: &mut Node<P>, progress: &Progress<'_, P>, now: Instant) {
        if self.is_final() {
            return;
        }
        let is_due = self.check_at.take_if(|at| *at <= now).is_some() || self.check_at.is_none();
        if node.members().live() > 1 {
            self.first_peer_at.get_or_insert(now);
        }
        let has_had_peers = self.first_peer_at.is_some() || node.cluster_id().is_some();

        if self.state == State::Standalone {
            let expects_cluster = if has_had_peers { progress.has_contacts() } else { progress.contacts.has_missing() };
            if !expects_cluster {
                self.state = if has_had_peers { State::Held } else { State::Standalone };
                return;
            }
            self.state = State::Missing;
            self.needs_search = progress.initial_sync.is_done();
        }

        let outcome = progress.initial_sync.outcome;
        self.has_met_waiting |= outcome == Outcome::Waiting;
        self.needs_search |= outcome == Outcome::Waiting || progress.contact_check.is_stranded();
        if progress.lacks_keys_of_contact() {
            return;
        }

        if !has_had_peers {
            self.state = if progress.contacts.has_missing() { State::Missing } else { State::Standalone };
        } else if outcome == Outcome::Complete || !self.needs_search || !progress.has_contacts() {
            (self.state, self.search, self.check_at) = (State::Held, None, None);
        } else if is_due && !progress.contact_check.is_copying() {
            // A node syncs with one source at a time.
            self.search(node, progress, now);
        }
    }

    fn search<P: Peer>(&mut self, node: &mut Node<P>, progress: &Progress<'_, P>, now: Instant) {
        let first_peer_at = self.first_peer_at.unwrap_or(now);
        let search = self.search.get_or_insert_with(|| Search { began: now, copying: Copying::new(first_peer_at) });
        let Some(outcome) = search.copying.ask(node, 0, now) else {
            self.check_at = Some(now + sync_delay(node, now.since(search.began)));
            return;
        };
        self.search = None;
        self.has_met_waiting |= outcome == Outcome::Waiting;

        // The end of a waiting contact does not show that there is no cluster behind it.
        let is_alone = node.members().live() <= 1;
        let has_lost_contacts = progress.contacts.are_others_missing() && (self.has_met_waiting || is_alone);
        // A member stops waiting when it meets its contact, which this node may not have heard of yet.
        let is_unconfirmed = self.has_met_waiting && !self.was_clear;
        self.was_clear = outcome != Outcome::Waiting;
        // A first member that is told to join another one is a cluster itself, and may be what that one is waiting for.
        let is_first_member = !progress.contacts.has_others() && !progress.initial_sync.awaits_join;
        self.is_blocked = match outcome {
            Outcome::Complete => false,
            Outcome::Starting => !is_first_member && (has_lost_contacts || is_unconfirmed),
            Outcome::Waiting => !is_first_member,
        };
        if self.is_blocked {
            self.check_at = Some(now + (now.since(first_peer_at) / PAUSE_DIVISOR).clamp(MIN_PAUSE, MAX_PAUSE));
        } else {
            self.state = State::Held;
        }
    }
}
