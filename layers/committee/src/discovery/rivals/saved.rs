//! Keeps the confirmed rivals in the log, so that a seat that restarts in a partition is still halted.

use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer, Status};

use super::{RivalSeat, Rivals};
use crate::committee::Committee;
use crate::log::record::{Record, SavedRivalSeat, SavedRivals};
use crate::machine::Machine;

/// Maximum number of other members that a node remembers across a restart. It saves a sample of a larger cluster.
const MAX_REMEMBERED_MEMBERS: usize = 256;
/// Time within which a node saves a new member to disk. It checks for changes every second.
const MEMBER_SAVE_TIME: Duration = Duration::from_secs(5);

/// What the member table has said about a rival's seat.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Listing {
    /// When the seat was loaded from the log, as long as the table has not listed it since.
    loaded_at: Option<Instant>,
    /// When the table first listed it in this generation.
    listed_at: Option<Instant>,
    /// Whether the node has had time to save it in its own list of known members.
    is_remembered: bool,
}

impl Listing {
    /// Looks the seat up in the member table. Returns false if it has left or was forgotten.
    pub(super) fn review<P: Peer>(&mut self, node: &Node<P>, now: Instant, id: NodeId) -> bool {
        let Some(member) = node.members().get(id) else {
            return self.loaded_at.is_some_and(|at| now.since(at) < self.unlisted_timeout(node));
        };
        self.loaded_at = None;
        self.is_remembered |= now.since(*self.listed_at.get_or_insert(now)) >= MEMBER_SAVE_TIME;
        member.status != Status::Left
    }

    /// Returns for how long after a restart the seat counts although the table does not list it.
    ///
    /// The table lists the members from before the restart once `join_timeout` has passed. A seat that is missing well
    /// after that has left or was forgotten, unless the node may never have saved it. In that case it counts for as
    /// long as any unreachable member.
    fn unlisted_timeout<P: Peer>(&self, node: &Node<P>) -> Duration {
        let config = &node.config().membership;
        if !self.is_remembered || node.members().len() > MAX_REMEMBERED_MEMBERS {
            return config.forget_after;
        }
        config.join_timeout.saturating_mul(2).saturating_add(config.probe_interval.saturating_mul(10))
    }
}

impl Rivals {
    fn to_saved(&self, now: Instant) -> SavedRivals {
        let save = |(id, committee): (NodeId, u64)| SavedRivalSeat {
            id,
            committee,
            is_remembered: self.seats[&id].listing.is_remembered,
        };
        let seats: Vec<_> = self.confirmed().map(save).collect();
        SavedRivals { is_paused: !seats.is_empty() && self.is_paused(now), seats }
    }
}

impl<M: Machine> Committee<M> {
    /// Writes the confirmed rivals to the log if they have changed. Later votes and results wait for that write.
    ///
    /// A change in the details of a seat waits for the next check, so that a member cannot cause a write with each
    /// of its messages.
    pub(super) fn save_rivals(&mut self, now: Instant, is_check_due: bool) {
        let rivals = &mut self.discovery.rivals;
        let current = rivals.to_saved(now);
        let is_urgent = current.seats.len() != rivals.saved.seats.len() || current.is_paused != rivals.saved.is_paused;
        if is_urgent || is_check_due && current != rivals.saved {
            rivals.saved = current.clone();
            self.journal.append(&Record::Rivals(current));
            self.journal.flush();
        }
    }

    /// Carries the saved rivals over to a log that has just been replaced. Both reach the disk in one atomic write.
    pub(crate) fn carry_over_rivals(&mut self) {
        let saved = &self.discovery.rivals.saved;
        if !saved.seats.is_empty() {
            self.journal.append(&Record::Rivals(saved.clone()));
        }
    }

    /// Loads a record from the log. It takes effect in [`Self::resume_rivals`], once the time is known.
    pub(crate) fn load_rivals(&mut self, saved: SavedRivals) {
        self.discovery.rivals.saved = saved;
    }

    /// Restores the rivals from before the restart. An unfinished pause starts again.
    pub(crate) fn resume_rivals(&mut self, now: Instant) {
        let rivals = &mut self.discovery.rivals;
        for &SavedRivalSeat { id, committee, is_remembered } in &rivals.saved.seats {
            let listing = Listing { loaded_at: Some(now), listed_at: None, is_remembered };
            let seat = RivalSeat { committee, confirmed_at: Some(now), listing, has_acked: false, ignored_checks: 0 };
            rivals.seats.insert(id, seat);
        }
        rivals.paused_at = rivals.saved.is_paused.then_some(now);
        self.discovery.rivals.is_halted = self.must_halt(now);
    }
}
