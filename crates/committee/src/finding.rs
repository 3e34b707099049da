//! Which committee a member belongs to, if the key-value store and its own state disagree.

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::{BEAT, Committee, Item, News};
use crate::history::Recent;
use crate::machine::Machine;
use crate::note::Note;
use crate::notice::Notice;
use crate::pool::Pool;
use crate::signing::Faults;
use crate::state::MAX_SEATS;

/// Number of unanswered questions to all seats after which a member drops an outdated state.
const DOUBTS: u8 = 4;

/// A second committee in the cluster.
#[derive(Debug)]
pub(crate) struct Rival {
    pub(crate) since: Instant,
    seen: Instant,
    pub(crate) members: Vec<NodeId>,
}

impl<M: Machine> Committee<M> {
    /// Looks for news of the committee in the key-value store.
    pub(crate) fn look<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let notice = Notice::find(node);
        if notice == self.notice {
            return;
        }
        let before = self.id();
        self.notice = notice;
        self.revision += 1;
        if before.is_some() && before != self.id() {
            self.leave();
        }
        let mut is_ours = self.follows || self.state.is_some();
        if let Some(notice) = &self.notice {
            is_ours |= notice.wanted.contains(&self.me) || notice.seats.contains(&self.me);
            self.is_announced &= self.state.as_ref().is_none_or(|state| state.changed <= notice.height);
            self.end_founding();
        }
        if is_ours && self.consensus.is_none() {
            self.beat_at = now;
        }
    }

    /// The notice, if it names later seats of this member's committee than its state does.
    pub(crate) fn later_notice(&self) -> Option<&Notice> {
        let state = self.state.as_ref()?;
        self.notice.as_ref().filter(|notice| notice.committee == state.committee && notice.height > state.now.height)
    }

    /// The other members that may know decisions: the seats of the state, and those that came later.
    pub(crate) fn sources(&self) -> Vec<NodeId> {
        let mut sources = self.others();
        for id in self.later_notice().into_iter().flat_map(|notice| &notice.seats) {
            if *id != self.me && !sources.contains(id) {
                sources.push(*id);
            }
        }
        sources
    }

    /// Whether the key-value store contradicts the state of a member without a seat. The committee may be gone, or
    /// founded anew. If members may lie, all the seats may be gone that could vouch for a later state.
    pub(crate) fn is_outdated(&self) -> bool {
        let Some(state) = self.state.as_ref().filter(|_| !self.is_bound()) else { return false };
        self.notice.as_ref().is_none_or(|notice| notice.committee != state.committee)
            || state.faults == Faults::Lies && self.later_notice().is_some()
    }

    /// Drops an outdated state once none of its seats answers. Anybody can write to the key-value store, so that alone
    /// is no reason.
    pub(crate) fn drop_outdated(&mut self) {
        if !self.is_outdated() {
            self.unanswered = 0;
            return;
        }
        self.unanswered = self.unanswered.saturating_add(1);
        // Messages that wait for the log must not leave under another committee's number.
        if self.unanswered <= DOUBTS || !self.journal.is_idle() {
            return;
        }
        let (before, height) = (self.name(), self.moment().height);
        (self.state, self.born, self.outgoing, self.dropped) = (None, None, None, Some((before, height)));
        self.revision += 1;
        self.recent = Recent::default();
        self.resume.clear();
        self.followers.clear();
        self.pool = Pool::default();
        if self.id() != Some(before) {
            self.leave();
        }
    }

    /// Gives up everything that was in flight with a committee that is gone.
    fn leave(&mut self) {
        (self.incoming, self.unproven, self.ahead) = (None, None, None);
        self.gap = None;
        self.prompt.clear();
        self.early.clear();
        self.seen.clear();
        self.accused.clear();
        self.journal.hold(Item::News(News::Replaced));
        for ticket in self.own.abandon().chain(self.reads.abandon().into_iter().map(|(ticket, _)| ticket)) {
            self.journal.hold(Item::News(News::Answer { ticket, answer: None }));
        }
    }

    /// Whether this member has a log, and a seat or the prospect of one. It never leaves such a committee by itself.
    fn is_bound(&self) -> bool {
        self.born.is_some() && (self.wanted().contains(&self.me) || self.seats().contains(&self.me))
    }

    /// Whether the cluster has a committee, as far as this member knows. The state of a former one does not count.
    pub fn exists(&self) -> bool {
        self.roster().is_some()
    }

    /// The members and the faults of the cluster's committee, if it has one.
    pub(crate) fn roster(&self) -> Option<(&[NodeId], Faults)> {
        let own = self.is_bound().then(|| (self.wanted(), self.faults()));
        own.or_else(|| self.notice.as_ref().map(|notice| (&notice.wanted[..], notice.faults)))
    }

    /// Notices a second committee in the key-value store, and tells its seats: their map shows nothing wrong.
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
