//! Outgoing packets.

use alloc::vec::Vec;

use super::cipher::{Bound, HEADER, Name, TAG};
use super::keyring::{KeyId, Line};
use super::{Seal, SealContext, row_of};
use crate::identity::NodeId;
use crate::lane::Lane;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::wire::{FLAG_ADDRESSED, FLAG_FULL, FLAG_SEALED, NoSpace, Sender, VERSION, Writer, tag};

/// The purpose of a packet, as far as it matters to whom it is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SealClass {
    /// It answers, or tells something that its receiver can check.
    ResponseOrVerifiable,
    /// It tells something that only counts from its sender.
    NeedsTrustedSender,
    /// It answers a node that asked to be let in. That may be another generation of the member at its address.
    JoinResponse,
    /// It asks for the full name of a sender.
    IdentityRequest,
    /// It asks whether a node is there, which may have restarted.
    LivenessQuery,
    /// It asks a contact to be let in.
    FirstJoinRequest,
}

/// How a packet is sealed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SealPlan {
    /// Mark of the line of the keyring.
    line: u8,
    from: Name,
    /// The generation that can open it; `None` for anybody.
    to: Option<Name>,
    number: u64,
    /// Mark of the highest line, if the packet goes by another one. A KEY section says so.
    key: Option<u8>,
    /// The highest number received from the receiver. A SEEN section says so.
    seen: Option<u64>,
    asks_who: bool,
    /// Whether the receiver is a live member.
    is_member: bool,
    /// The receiver, if the packet goes by the key of these two members.
    #[cfg(feature = "identities")]
    pair: Option<MemberIndex>,
    /// Whether a PAIR section asks the receiver to use that key.
    #[cfg(feature = "identities")]
    agrees: bool,
}

impl SealPlan {
    pub(crate) fn is_sealed(&self) -> bool {
        self.line != KeyId::UNSEALED
    }

    /// Begins a packet. `known` means that the receiver knows this node's short name.
    pub(crate) fn writer<'b>(
        &self,
        buf: &'b mut [u8],
        ids: &'b mut Vec<NodeId>,
        known: bool,
    ) -> Result<Writer<'b>, NoSpace> {
        let me = &self.from;
        let limit = if self.is_sealed() { buf.len().checked_sub(TAG).ok_or(NoSpace)? } else { buf.len() };
        // The receiver of a WHO_ARE_YOU knows this node, or needs no name. So the packet is shorter than any question.
        let short = known && self.is_member || self.asks_who;
        #[cfg(feature = "identities")]
        let short = short || self.pair.is_some();
        let mut packet = if self.is_sealed() {
            let flag = |set, flag| if set { flag } else { 0 };
            let first = VERSION << 4 | FLAG_SEALED | flag(!short, FLAG_FULL) | flag(self.to.is_some(), FLAG_ADDRESSED);
            let mut header = [first, self.line, 0, 0, 0, 0, 0, 0, 0, 0];
            header[2..6].copy_from_slice(&(self.number as u32).to_be_bytes());
            header[6..].copy_from_slice(&me.short.to_be_bytes());
            Writer::sealed(&mut buf[..limit], ids, me.identity, (header, (self.number >> 32) as u32))?
        } else {
            let name = if known { Sender::Short(me.short) } else { Sender::Full(me.identity) };
            Writer::from_sender(buf, ids, me.identity.id, name)?
        };
        if let Some(mark) = self.key {
            packet.bytes(&[tag::KEY, 1, mark])?;
        }
        #[cfg(feature = "identities")]
        if self.agrees && packet.room() >= 4 {
            packet.bytes(&[tag::PAIR, 0])?;
        }
        if let Some(seen) = self.seen {
            // It may be left out. The other section of this packet takes two bytes.
            if packet.room() >= 12 {
                packet.bytes(&[tag::SEEN, 8])?;
                packet.u64(seen)?;
            }
        }
        Ok(packet)
    }
}

impl<P: Peer> Seal<P> {
    /// Chooses line, receiver and number for the next packet to `scene.peer`. `row` is the live member there.
    pub(crate) fn plan_packet(
        &mut self,
        seal_cx: &SealContext<'_, P>,
        row: Option<MemberIndex>,
        class: SealClass,
    ) -> SealPlan {
        self.follow(seal_cx.now, seal_cx.key, seal_cx.me);
        let top = self.keyring.top().mark();
        let from = self.own.present;
        let asks_who = class == SealClass::IdentityRequest;
        let row = row.filter(|row| class != SealClass::JoinResponse || !self.is_other_life(seal_cx, *row));
        if let Some(row) = row {
            let pair = self.pairs.of(seal_cx.table, row);
            let by_top = asks_who && core::mem::take(&mut self.answers);
            let line = if by_top { top } else { self.keyring.line_for(pair.line).mark() };
            #[cfg(feature = "identities")]
            let has_key = match self.keyring.find(line) {
                Some(Line::Key(key)) => self.pair_keys.agree(seal_cx, row, key),
                _ => false,
            };
            #[cfg(feature = "identities")]
            let alone = has_key && !by_top && pair.is_for_pair(class);
            let to = Name { identity: seal_cx.table.row(row).member, short: seal_cx.table.row(row).short() };
            let seen = asks_who.then(|| pair.received());
            return SealPlan {
                line,
                from,
                to: Some(to),
                number: pair.next(),
                key: (line != top).then_some(top),
                seen,
                asks_who,
                is_member: true,
                #[cfg(feature = "identities")]
                pair: alone.then_some(row),
                #[cfg(feature = "identities")]
                agrees: has_key && !alone,
            };
        }
        // A question must reach the node that is there now. Every second one is made for the node that was there before,
        // because only such a one proves that this node is no recording.
        let known = self.strangers.find(seal_cx.peer).and_then(|stranger| {
            let is_meant = match class {
                SealClass::ResponseOrVerifiable
                | SealClass::NeedsTrustedSender
                | SealClass::IdentityRequest
                | SealClass::JoinResponse => true,
                SealClass::LivenessQuery => core::mem::take(&mut stranger.fresh),
                SealClass::FirstJoinRequest => false,
            };
            is_meant.then_some(&*stranger)
        });
        let (line, to) = match known {
            Some(stranger) => (self.keyring.line_for(Some(stranger.line)).mark(), stranger.name),
            None => {
                let line = self.keyring.turn(self.turns).mark();
                self.turns = self.turns.wrapping_add(1);
                (line, None)
            }
        };
        let number = self.pairs.next(seal_cx.table, to.as_ref());
        // A joiner with the name of a member is a clone of it. The numbers of its packets are used up.
        let original = to.filter(|_| class == SealClass::JoinResponse).and_then(|to| row_of(seal_cx.table, &to));
        SealPlan {
            line,
            from,
            to,
            number,
            key: (line != top).then_some(top),
            seen: original.map(|row| self.pairs.of(seal_cx.table, row).received()),
            asks_who,
            is_member: false,
            #[cfg(feature = "identities")]
            pair: None,
            #[cfg(feature = "identities")]
            agrees: false,
        }
    }

    /// Whether the last question from this address came from another node than the member there.
    fn is_other_life(&mut self, seal_cx: &SealContext<'_, P>, row: MemberIndex) -> bool {
        let known = seal_cx.table.row(row).member;
        let name = self.strangers.find(seal_cx.peer).and_then(|stranger| stranger.name);
        name.is_some_and(|name| name.identity != known)
    }

    /// Seals a packet in place. Its last 16 bytes are room for the tag.
    pub(crate) fn seal(&self, plan: &SealPlan, lane: Lane, packet: &mut [u8]) {
        let (Some(Line::Key(key)), Some(header)) = (self.keyring.find(plan.line), packet.first_chunk::<HEADER>())
        else {
            return;
        };
        // The upper half is in the packet if the name is full. Else the receiver knows it from the packets before.
        let follows = header[0] & FLAG_FULL == 0 && plan.to.is_some();
        let high = if follows { (plan.number >> 32) as u32 } else { 0 };
        let bound = Bound::new(self.label, *header, high, lane, plan.to.as_ref());
        #[cfg(feature = "identities")]
        if let Some(key) = plan.pair.and_then(|row| self.pair_keys.of(row, key)) {
            return key.seal(&bound, packet);
        }
        key.seal(&bound, packet);
    }
}
