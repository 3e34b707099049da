//! Confirmations tell the origin that all members have a payload, so that it may make room for the next one. They
//! travel up the path of the manifest: a member confirms once it has the payload, and all neighbours have confirmed that
//! it sent the manifest to (an echo wave, Chang, IEEE TSE 1982). If a link breaks or a member is of an older version,
//! the answer is "doubtful", and the origin keeps the payload until nobody has asked for it for a while.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::BTreeMap;

use super::Bulk;
use super::body::Body;
use super::room::{IDLE, patience};
use crate::broadcast::overlay::slots::{LinkSlot, Slots};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;
use crate::wire::broadcast::ShortId;
use crate::wire::streamed::Status;

/// Maximum number of payloads whose confirmations are awaited.
const MAX_OPEN: usize = 1 << 16;
/// Time after which a confirmation is given up. A neighbour that has the manifest by then reminds the origin itself.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Time until a neighbour is first asked for a confirmation, in units of [`patience`].
const QUESTION_WAITS: u32 = 4;
/// Time for which a link that has left the tree still has to confirm. Its member may miss a manifest at both parents.
const FORMER_BRANCH: Duration = Duration::from_millis(500);

#[derive(Debug)]
struct Open {
    /// The neighbour that pushed the manifest. It waits for all members behind this one.
    bearer: Option<LinkSlot>,
    /// Other neighbours that wait, for this member alone.
    askers: Slots,
    /// Neighbours that have to confirm.
    lacking: Slots,
    is_doubtful: bool,
    since: Instant,
    ask_at: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// A doubtful payload stays after its answer, so that the answer can be repeated.
    open: BTreeMap<ShortId, Open>,
    /// Payloads whose state has changed.
    pub(super) changed: Vec<ShortId>,
}

impl Confirmations {
    /// Whether a neighbour has yet to confirm a payload.
    pub(super) fn is_awaited(&self, short: ShortId) -> bool {
        self.open.get(&short).is_some_and(|open| open.lacking != Slots::default())
    }

    pub(super) fn remove(&mut self, short: ShortId) {
        self.open.remove(&short);
    }

    pub(super) fn forget_link(&mut self, slot: LinkSlot) {
        for (short, open) in self.open.iter_mut() {
            open.bearer.take_if(|bearer| *bearer == slot);
            open.askers.remove(slot);
            if open.lacking.contains(slot) {
                open.lacking.remove(slot);
                open.is_doubtful = true;
                self.changed.push(*short);
            }
        }
    }
}

impl<P: Peer> Bulk<P> {
    /// Begins to collect the confirmations of a new manifest. `branches` are the links of the tree.
    pub(in crate::broadcast) fn collect(
        &mut self,
        cx: &Cx<'_, P>,
        short: ShortId,
        bearer: Option<LinkSlot>,
        branches: Slots,
    ) {
        if self.confirmations.open.len() >= cx.budget.cap(MAX_OPEN) {
            return;
        }
        let mut lacking = Slots::default();
        for slot in self.neighbours.all().iter() {
            let Some(neighbour) = self.neighbours.get_mut(slot) else { continue };
            if branches.contains(slot) {
                neighbour.was_branch = Some(cx.now);
            } else if Some(slot) != bearer && neighbour.was_branch.is_some_and(|at| cx.now < at + FORMER_BRANCH) {
                lacking.insert(slot);
            }
        }
        let (ask_at, is_doubtful) = (cx.now + patience(cx) * QUESTION_WAITS, branches == Slots::default());
        let open = Open { bearer, askers: Slots::default(), lacking, is_doubtful, since: cx.now, ask_at };
        self.confirmations.open.insert(short, open);
        self.confirmations.changed.push(short);
        self.neighbours.review_by(ask_at);
    }

    /// Notes that a manifest is pushed to a neighbour.
    pub(in crate::broadcast) fn await_confirmation(&mut self, short: ShortId, slot: LinkSlot) {
        let Some(open) = self.confirmations.open.get_mut(&short).filter(|open| open.bearer != Some(slot)) else {
            return;
        };
        match self.neighbours.get(slot) {
            Some(_) => open.lacking.insert(slot),
            None => open.is_doubtful = true,
        }
    }

    pub(super) fn handle_confirmation(&mut self, slot: LinkSlot, short: ShortId, is_doubtful: bool) {
        if let Some(open) = self.confirmations.open.get_mut(&short).filter(|open| open.lacking.contains(slot)) {
            open.lacking.remove(slot);
            open.is_doubtful |= is_doubtful;
            self.confirmations.changed.push(short);
        }
    }

    /// Answers a neighbour that waits for the confirmation of a known manifest, now or as soon as possible.
    pub(in crate::broadcast) fn handle_question(&mut self, now: Instant, slot: LinkSlot, short: ShortId) {
        if let Some(open) = self.confirmations.open.get_mut(&short) {
            if open.bearer != Some(slot) {
                open.askers.insert(slot);
            }
            self.confirmations.changed.push(short);
        } else if !self.lacks(short) {
            self.neighbours.note(now, slot, Status::Confirmed, short);
        }
    }

    /// The number of parts of a payload, unless it is gone.
    pub(in crate::broadcast) fn parts(&self, short: ShortId) -> Option<u32> {
        self.bodies.get(short).map(|body| body.parts())
    }

    pub(in crate::broadcast) fn is_confirmed(&self, short: ShortId) -> bool {
        self.bodies.get(short).is_some_and(|body| body.is_confirmed)
    }

    /// Whether a member may still need a payload from this node.
    pub(in crate::broadcast) fn is_in_demand(&self, now: Instant, short: ShortId) -> bool {
        let is_open = |body: &Body| !body.is_confirmed || self.witnesses.lack(body.rank, short);
        self.confirmations.is_awaited(short)
            || self.bodies.get(short).is_some_and(|body| is_open(body) && now < body.touched + IDLE)
    }

    pub(super) fn lacks(&self, short: ShortId) -> bool {
        self.bodies.get(short).map_or_else(|| self.backlog.contains(short), |body| !body.is_whole())
    }

    /// Sends the confirmations that have become due. New manifests must be in the store or the backlog by now.
    pub(super) fn confirm(&mut self, now: Instant) {
        while let Some(short) = self.confirmations.changed.pop() {
            let lacks = self.lacks(short);
            let Some(open) = self.confirmations.open.get_mut(&short).filter(|_| !lacks) else { continue };
            for asker in core::mem::take(&mut open.askers).iter() {
                self.neighbours.note(now, asker, Status::Confirmed, short);
            }
            if open.lacking != Slots::default() {
                continue;
            }
            let status = if open.is_doubtful { Status::Doubtful } else { Status::Confirmed };
            open.bearer.into_iter().for_each(|bearer| self.neighbours.note(now, bearer, status, short));
            if open.is_doubtful {
                open.ask_at = open.since + TIMEOUT;
            } else {
                self.confirmations.remove(short);
                self.bodies.confirm(now, short);
            }
        }
    }

    /// Asks for overdue confirmations, and gives up the oldest. Returns when the next one is due.
    pub(super) fn review_confirmations(&mut self, cx: &Cx<'_, P>) -> Option<Instant> {
        self.confirmations.open.retain(|_, open| cx.now < open.since + TIMEOUT);
        let mut next: Option<Instant> = None;
        for (short, open) in self.confirmations.open.iter_mut() {
            if open.ask_at <= cx.now {
                open.lacking.iter().for_each(|slot| self.neighbours.note(cx.now, slot, Status::Question, *short));
                open.ask_at = (cx.now + cx.now.since(open.since) / 2).min(open.since + TIMEOUT);
            }
            next = Some(next.map_or(open.ask_at, |next| next.min(open.ask_at)));
        }
        next
    }
}
