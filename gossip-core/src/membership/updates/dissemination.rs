//! Gossips membership updates: publishes this node's own records, queues changed rows, and determines how often each is
//! retransmitted.

use gossip_collections::SmallVec;

use super::apply::Applied;
use super::queue::MAX_TRANSMISSIONS;
use crate::membership::detection::checks::PendingClaim;
use crate::membership::table::Table;
use crate::membership::table::row::{ME, MemberIndex};
use crate::membership::{Intent, Membership, Status};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::wire::membership::{Claim, Record};
use crate::wire::{Item as _, NoSpace, Writer, tag};

/// Number of times that an ordinary update is sent in full. After that, the update is only announced with short
/// notices, and members that are missing the record request it. Failures, departures and recoveries are sent in full
/// more often.
const EAGER_TRANSMISSIONS: u8 = 1;
/// If more updates than this are queued, as after a partition, a member's recovery is gossiped like an ordinary update,
/// without extra full transmissions.
const MAX_EAGER_RECOVERIES: usize = 8;
/// Number of times that a new address is announced: once immediately, and then once per gossip round.
const ADDRESS_ANNOUNCEMENTS: u8 = 4;
/// Number of members that receive each announcement of a new address.
const ADDRESS_ANNOUNCEMENT_FANOUT: usize = 3;

impl<P: Peer> Membership<P> {
    /// Applies `change` to this node's record, and publishes it with the next incarnation.
    pub(in crate::membership) fn republish(&mut self, cx: &mut Cx<'_, P>, change: impl FnOnce(&mut Record<P>)) {
        let mut record = cx.table.record(ME);
        record.member = *cx.me;
        record.incarnation += 1;
        change(&mut record);
        self.publish(cx, record);
    }

    /// Replaces this node's own row, and queues it as an update.
    pub(super) fn publish(&mut self, cx: &mut Cx<'_, P>, record: Record<P>) {
        if self.has_yielded() {
            return;
        }
        let status = if self.is_running() { Status::Alive } else { Status::Left };
        let record = Record { claim: if self.is_running() { Claim::Alive } else { Claim::Left }, ..record };
        cx.table.update(ME, &record, status);
        self.signing.sign_own(cx.hashes, cx.table);
        self.queue_update(cx, ME);
    }

    /// Starts sending this node's record directly to other members, because its address has changed.
    ///
    /// Ordinary gossip sends the record only once, and the notices that follow are ignored because they come from an
    /// unknown address.
    pub(crate) fn announce_address(&mut self, cx: &mut Cx<'_, P>) {
        self.address_announcements_left = ADDRESS_ANNOUNCEMENTS;
        self.send_address_announcement(cx);
    }

    /// Sends the next announcement of a new address, if any is left.
    ///
    /// Members behind NAT are skipped, because their routers may drop packets from the new address. Suspected members
    /// are included, because this node may have had no network until now.
    pub(in crate::membership) fn send_address_announcement(&mut self, cx: &mut Cx<'_, P>) {
        let Some(left) = self.address_announcements_left.checked_sub(1) else { return };
        self.address_announcements_left = left;
        if !self.is_running() {
            return;
        }
        let table = &*cx.table;
        for index in table.sample(cx.rng, ADDRESS_ANNOUNCEMENT_FANOUT, |index| !table.is_behind_nat(index)) {
            self.intents.push(cx.stats, Target::member(cx.table, index), Intent::Records(SmallVec::from([ME])));
        }
    }

    /// Queues a member's row as an update, to be sent soon.
    pub(in crate::membership) fn queue_update(&mut self, cx: &Cx<'_, P>, index: MemberIndex) {
        self.updates.put(index);
        self.lazy.queue.remove(index);
        self.gossip_soon(cx);
    }

    pub(super) fn gossip_soon(&mut self, cx: &Cx<'_, P>) {
        let interval = cx.config.membership.gossip_interval;
        self.gossip_at = Some(cx.now.max(self.last_gossip_at + interval));
    }

    /// Returns the number of full transmissions for an update: about 4 log10 N for a failure, departure or recovery
    /// (memberlist's RetransmitMult), and [`EAGER_TRANSMISSIONS`] otherwise.
    pub(super) fn transmissions(&self, cx: &Cx<'_, P>, index: MemberIndex) -> u8 {
        let live = cx.table.live().len().max(1);
        let full = (live.ilog2() + 3).min(u32::from(MAX_TRANSMISSIONS) - 1) as u8;
        let claimed = self.checks.get(cx.table, index).is_some_and(|check| check.claim.is_some());
        // The correction of a false failure report must reach all members, so it gets as many transmissions as a
        // failure.
        let corrects =
            cx.table.state(index).refutations().was_refuted(cx.now) && self.updates.len() <= MAX_EAGER_RECOVERIES;
        let urgent = claimed || corrects || !cx.table.row(index).status.is_live();
        if urgent { full } else { EAGER_TRANSMISSIONS }
    }

    /// Handles a gossiped record. If the record reports the member as alive and is already queued locally, receiving it
    /// counts as one of this node's transmissions (the "feedback" variant of rumour mongering in Demers et al., PODC
    /// 1987 §1.4). This does not apply to failures and departures.
    pub(in crate::membership) fn handle_update(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        record: &Record<P>,
    ) {
        let goodbye = record.claim == Claim::Left
            && record.member == from.sender
            && from.row.is_some_and(|row| cx.table.is_live_at(row, from.addr));
        let same = self.apply(cx, record, goodbye) == Applied::Same;
        if same && record.claim == Claim::Alive && self.updates.len() > 0 {
            let Some(index) = cx.table.find(record.member.id) else { return };
            if self.updates.contains(index) {
                self.count_transmission(cx, index);
            }
        }
    }

    /// Writes the record to gossip for a member. If a claim that the member is down or has left is still being
    /// verified, the claim is written instead.
    pub(in crate::membership) fn write_update(
        &self,
        table: &Table<P>,
        index: MemberIndex,
        packet: &mut Writer<'_>,
    ) -> Result<(), NoSpace> {
        let claimed = self.checks.get(table, index).and_then(|check| check.claim);
        let Some(PendingClaim { claim, member, incarnation }) =
            claimed.filter(|_| self.signing.may_forward_claim(index))
        else {
            return self.write_record(table, index, packet);
        };
        Record { claim, member, incarnation, ..table.record(index) }.write(packet)?;
        self.signing.attach_claim(index, packet)
    }

    /// Writes a member's record.
    pub(super) fn write_record(
        &self,
        table: &Table<P>,
        index: MemberIndex,
        packet: &mut Writer<'_>,
    ) -> Result<(), NoSpace> {
        table.record(index).write(packet)?;
        self.signing.attach(index, packet)
    }

    /// Writes the members' records as one section, and returns how many fit.
    pub(in crate::membership) fn write_records(
        &self,
        cx: &Cx<'_, P>,
        members: &[MemberIndex],
        packet: &mut Writer<'_>,
    ) -> usize {
        let mut members = members.iter().filter(|index| cx.table.get(**index).is_some());
        packet.list(tag::UPDATES, |w| {
            let Some(index) = members.next() else { return Ok(false) };
            self.write_record(cx.table, *index, w).map(|()| true)
        })
    }

    pub(in crate::membership) fn write_records_or_requeue(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Target<P>,
        members: &[MemberIndex],
        packet: &mut Writer<'_>,
    ) {
        let written = self.write_records(cx, members, packet);
        if (1..members.len()).contains(&written) {
            let rest = SmallVec::from(&members[written..]);
            self.intents.push(cx.stats, to.clone(), Intent::Records(rest));
        }
    }
}
