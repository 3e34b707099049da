//! Tracks *former members*: those that this node knew before its restart. A former member that is not seen within
//! `join_timeout` is reported as down until it returns, leaves or expires.
//!
//! Former members have no rows in the member table. Their records are stale and unsigned, so they must not be gossiped
//! or override other records. Their addresses are in the [address book](crate::membership::address_book).

#[cfg(feature = "kv")]
mod file;
pub(in crate::membership) mod list;

use self::list::{FormerMember, FormerMembers};
use crate::error::CommandError;
use crate::event::{BatchPlace, MemberChange, MemberEvent};
use crate::identity::{Identity, NodeId};
use crate::membership::{Intent, Membership, Status};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::wire::membership::{Claim, Record};
use crate::wire::{Item as _, Writer, tag};

impl<P: Peer> Membership<P> {
    /// Returns the members known from before the restart, once their grace period for reappearing has passed.
    pub(crate) fn shown_former_members(&self) -> Option<&FormerMembers<P>> {
        self.former.visible_at.is_none().then_some(&self.former)
    }

    /// Whether a member from before the restart is known to be down or to have left.
    #[cfg(feature = "kv")]
    pub(crate) fn has_former_members(&self) -> bool {
        self.former.len_without_rows() > 0
    }

    /// Whether a member from before the restart has neither been seen since nor left.
    #[cfg(feature = "kv")]
    pub(crate) fn is_former_member_missing(&self, id: NodeId) -> bool {
        self.former.get(id).is_some_and(|former| former.status == Some(Status::Down))
    }

    /// Handles the members known from before the restart: requests their records, reports them as down, or forgets
    /// them, whichever is due. Called once per probe interval.
    pub(in crate::membership) fn review_former_members(&mut self, cx: &mut Cx<'_, P>) {
        if self.former.members.is_empty() {
            return;
        }
        if cx.now >= self.former.expires_at {
            for former in self.former.iter().filter(|former| former.status.is_some()) {
                self.minority.written_off.remove(former.member.id);
            }
            self.former = FormerMembers::new();
            return cx.table.touch();
        }
        if self.former.visible_at.is_none_or(|at| cx.now + cx.config.membership.join_timeout / 2 >= at) {
            self.request_former_records(cx);
        }
        if self.former.visible_at.take_if(|at| *at <= cx.now).is_some() {
            for former in self.former.iter().filter(|former| former.status == Some(Status::Down)) {
                report(cx, former, MemberChange::Down);
            }
        }
    }

    /// Requests the missing members' records from a peer. Those members may have left while this node was offline, and
    /// anti-entropy covers only live members.
    pub(in crate::membership) fn request_former_records(&mut self, cx: &mut Cx<'_, P>) {
        if self.former.down == 0 || self.former.requests_left == 0 {
            return;
        }
        let Some(peer) = cx.table.sample(cx.rng, 1, |_| true).first().copied() else { return };
        self.former.requests_left -= 1;
        let missing = self.former.iter().filter(|former| former.status == Some(Status::Down));
        let names = missing.map(|former| cx.table.key.short(former.member)).collect();
        self.intents.push(cx.stats, Target::member(cx.table, peer), Intent::RecordRequest(names));
    }

    /// Responds to a record request for members that are known only from before this node's restart and have since
    /// left. `is_requested` returns whether the request contains a given short name.
    pub(in crate::membership) fn send_former_left(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Source<'_, P>,
        is_requested: impl Fn(u32) -> bool,
    ) {
        let left = self.former.iter().filter(|former| former.status == Some(Status::Left)).take(self.former.left);
        for former in left.filter(|former| is_requested(cx.table.key.short(former.member))) {
            self.intents.push(cx.stats, Target::answer(to), Intent::FormerLeft(former.member.id));
        }
    }

    /// At the application's request, records that a member known only from before the restart has left.
    pub(super) fn force_former_to_leave(&mut self, cx: &mut Cx<'_, P>, id: NodeId) -> Result<(), CommandError> {
        self.former.get(id).ok_or(CommandError::UnknownMember)?;
        self.mark_former_as_left(cx, id);
        Ok(())
    }

    /// Accepts a live member's report that a member from before this node's restart has left.
    ///
    /// The report need not be signed, because all members may have discarded the signature of the original leave
    /// announcement.
    pub(in crate::membership) fn handle_former_update(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        record: &Record<P>,
    ) {
        if record.claim == Claim::Left && from.row.is_some_and(|row| cx.table.is_live_at(row, from.addr)) {
            self.mark_former_as_left(cx, record.member.id);
        }
    }

    fn mark_former_as_left(&mut self, cx: &mut Cx<'_, P>, id: NodeId) {
        let Some(at) = self.former.position(id) else { return };
        if self.former.members[at].status == Some(Status::Down) {
            self.former.set_status(at, Some(Status::Left));
            self.minority.written_off.remove(id);
            self.address_book.forget_remembered(cx, &self.former.members[at].addr);
            report(cx, &self.former.members[at], MemberChange::Left);
        }
    }

    /// Writes a record stating that a member known only from before the restart has left.
    pub(in crate::membership) fn write_former_left(&self, id: NodeId, packet: &mut Writer<'_>) {
        let Some(former) = self.former.get(id) else { return };
        let record =
            Record { member: former.member, incarnation: 0, claim: Claim::Left, addr: former.addr.clone(), profile: 0 };
        _ = packet.section(tag::UPDATES, |w| record.write(w).and_then(|()| self.signing.attach_none(w)));
    }
}

/// Emits a membership event for a member known only from before the restart.
fn report<P: Peer>(cx: &mut Cx<'_, P>, former: &FormerMember<P>, change: MemberChange) {
    let Identity { id, generation } = former.member;
    let event = MemberEvent { id, generation, incarnation: 0, addr: former.addr.clone(), change };
    cx.events.push_member(event, &mut BatchPlace::default());
    cx.table.touch();
}
