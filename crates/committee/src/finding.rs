//! Which committee a member belongs to, if the cluster's map and its own state disagree.

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::{BEAT, Committee};
use crate::machine::Machine;
use crate::note::Note;
use crate::notice::Notice;
use crate::signing::Faults;
use crate::state::MAX_SEATS;

/// A second committee in the cluster.
#[derive(Debug)]
pub(crate) struct Rival {
    pub(crate) since: Instant,
    seen: Instant,
    pub(crate) members: Vec<NodeId>,
}

impl<M: Machine> Committee<M> {
    /// Looks for news of the committee in the cluster's map.
    pub(crate) fn look<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        if let Some(notice) = Notice::find(node)
            && self.notice.as_ref() != Some(&notice)
        {
            let is_ours = notice.wanted.contains(&self.me) || notice.seats.contains(&self.me);
            let is_old = self.state.as_ref().is_some_and(|state| state.changed > notice.height);
            self.is_announced &= !is_old;
            self.notice = Some(notice);
            self.revision += 1;
            self.end_founding();
            if (is_ours || self.follows) && self.consensus.is_none() {
                self.beat_at = now;
            }
        }
    }

    /// Whether this member has a log, and a seat or the prospect of one. It never leaves such a committee by itself.
    fn is_bound(&self) -> bool {
        self.born.is_some() && (self.wanted().contains(&self.me) || self.seats().contains(&self.me))
    }

    /// The members and the faults of the cluster's committee, if it has one.
    pub(crate) fn roster(&self) -> Option<(&[NodeId], Faults)> {
        let own = self.is_bound().then(|| (self.wanted(), self.faults()));
        own.or_else(|| self.notice.as_ref().map(|notice| (&notice.wanted[..], notice.faults)))
    }

    /// Notices a second committee in the map, and tells its seats: their map shows nothing wrong.
    pub(crate) fn watch_rival(&mut self, now: Instant) {
        if self.rival.take_if(|rival| now.since(rival.seen) > 3 * BEAT).is_some() {
            self.revision += 1;
        }
        let name = self.name();
        let Some(other) = self.notice.as_ref().filter(|notice| notice.committee != name) else { return };
        if self.is_bound() {
            for seat in other.seats.clone() {
                self.meet_rival(now, seat);
                self.tell(seat, Note::Rival(name));
            }
        }
    }

    pub(crate) fn meet_rival(&mut self, now: Instant, member: NodeId) {
        let rival = self.rival.get_or_insert(Rival { since: now, seen: now, members: Vec::new() });
        rival.seen = now;
        if !rival.members.contains(&member) && rival.members.len() < 2 * MAX_SEATS {
            rival.members.push(member);
            self.revision += 1;
        }
    }
}
