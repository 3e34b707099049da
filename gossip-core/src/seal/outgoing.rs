//! Chooses the key, receiver and sequence number of each outgoing packet, and encrypts it.

use alloc::vec::Vec;

use super::cipher::{Binding, HEADER, Name, TAG};
use super::keyring::{KeyId, Line};
use super::{Seal, SealContext, row_of};
use crate::identity::NodeId;
use crate::lane::Lane;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::wire::{FLAG_ADDRESSED, FLAG_FULL, FLAG_SEALED, NoSpace, Sender, VERSION, Writer, tag};

/// The purpose of a packet, which determines how it is addressed and which key encrypts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SealClass {
    /// A response, or information that the receiver can verify.
    ResponseOrVerifiable,
    /// Information that the receiver accepts only from an authenticated sender.
    NeedsTrustedSender,
    /// A response to a join request. The requester may be a different generation from the member that is listed at its
    /// address.
    JoinResponse,
    /// A request for a sender's full identity.
    IdentityRequest,
    /// A liveness probe of a node that may have restarted.
    LivenessQuery,
    /// The first join request to a contact.
    FirstJoinRequest,
    /// A join request that echoes the contact's cookie.
    JoinRequestWithCookie,
}

/// The parameters for encrypting one packet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SealPlan {
    /// The byte that identifies the keyring entry with which to encrypt the packet.
    line: u8,
    from: Name,
    /// The member and generation that can decrypt the packet, or `None` if any member can.
    to: Option<Name>,
    number: u64,
    /// The id byte of this node's preferred keyring entry, if the packet uses a different entry. It is announced to the
    /// receiver in a `KEY` section.
    key: Option<u8>,
    /// The highest sequence number that this node has received from the packet's destination. It is sent in a `SEEN`
    /// section.
    seen: Option<u64>,
    asks_who: bool,
    /// Whether the receiver is a live member.
    is_member: bool,
    /// The receiver's row in the member table if the packet uses a pairwise key, and otherwise `None`.
    #[cfg(feature = "identities")]
    pair: Option<MemberIndex>,
    /// Whether to add a `PAIR` section, which asks the receiver to use the pairwise key.
    #[cfg(feature = "identities")]
    agrees: bool,
}

impl SealPlan {
    pub(crate) fn is_sealed(&self) -> bool {
        self.line != KeyId::UNSEALED
    }

    /// Starts writing a packet. `known` means that the receiver knows this node's short name.
    pub(crate) fn writer<'b>(
        &self,
        buf: &'b mut [u8],
        ids: &'b mut Vec<NodeId>,
        known: bool,
    ) -> Result<Writer<'b>, NoSpace> {
        let me = &self.from;
        let limit = if self.is_sealed() { buf.len().checked_sub(TAG).ok_or(NoSpace)? } else { buf.len() };
        // The receiver of a `WHO_ARE_YOU` either knows this node or does not need its identity. Using the short name
        // keeps the packet smaller than any request.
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
            // The `SEEN` section is optional, so add it (10 bytes) only if 2 bytes remain for the packet's other
            // section.
            if packet.room() >= 12 {
                packet.bytes(&[tag::SEEN, 8])?;
                packet.u64(seen)?;
            }
        }
        Ok(packet)
    }
}

impl<P: Peer> Seal<P> {
    /// Chooses the keyring entry, receiver and sequence number of the next packet to `seal_cx.peer`. `row` is the live
    /// member at that address.
    pub(crate) fn plan_packet(
        &mut self,
        seal_cx: &SealContext<'_, P>,
        row: Option<MemberIndex>,
        class: SealClass,
    ) -> SealPlan {
        self.update_generation(seal_cx.now, seal_cx.key, seal_cx.me);
        let preferred = self.keyring.preferred().mark();
        let from = self.own.current;
        let asks_who = class == SealClass::IdentityRequest;
        let row = row.filter(|row| class != SealClass::JoinResponse || !self.is_other_generation(seal_cx, *row));
        if let Some(row) = row {
            let pair = self.pairs.of(seal_cx.table, row);
            let uses_preferred = asks_who && core::mem::take(&mut self.answers);
            let line = if uses_preferred { preferred } else { self.keyring.line_for(pair.line).mark() };
            #[cfg(feature = "identities")]
            let has_key = match self.keyring.find(line) {
                Some(Line::Key(key)) => self.pair_keys.agree(seal_cx, row, key),
                _ => false,
            };
            #[cfg(feature = "identities")]
            let is_pairwise = has_key && !uses_preferred && pair.uses_pairwise_key(class);
            let to = Name { identity: seal_cx.table.row(row).member, short: seal_cx.table.row(row).short() };
            let seen = asks_who.then(|| pair.received());
            return SealPlan {
                line,
                from,
                to: Some(to),
                number: self.pairs.next_for_member(seal_cx.table, row),
                key: (line != preferred).then_some(preferred),
                seen,
                asks_who,
                is_member: true,
                #[cfg(feature = "identities")]
                pair: is_pairwise.then_some(row),
                #[cfg(feature = "identities")]
                agrees: has_key && !is_pairwise,
            };
        }
        // A liveness probe must reach whichever node now has the address, but only a packet that is bound to its
        // receiver can prove that it is not a replay. As a compromise, the first probe after each fresh packet from the
        // address is bound to that packet's sender, and later probes are unbound.
        let known = self.unknown_peers.find(seal_cx.peer).and_then(|peer| {
            let is_meant = match class {
                SealClass::ResponseOrVerifiable
                | SealClass::NeedsTrustedSender
                | SealClass::IdentityRequest
                | SealClass::JoinRequestWithCookie
                | SealClass::JoinResponse => true,
                SealClass::LivenessQuery => core::mem::take(&mut peer.fresh),
                SealClass::FirstJoinRequest => false,
            };
            is_meant.then_some(&*peer)
        });
        let (line, to) = match known {
            Some(peer) => (self.keyring.line_for(Some(peer.line)).mark(), peer.name),
            None => {
                let line = self.keyring.turn(self.turns).mark();
                self.turns = self.turns.wrapping_add(1);
                (line, None)
            }
        };
        let number = self.pairs.next(seal_cx.table, to.as_ref());
        // If the other side of a join has the same identity as a member in the table, it may be a clone or have
        // restarted with the same generation. Tell it the highest sequence number received, so that it can skip ahead.
        let is_join = matches!(class, SealClass::JoinResponse | SealClass::JoinRequestWithCookie);
        let original = to.filter(|_| is_join).and_then(|to| row_of(seal_cx.table, &to));
        SealPlan {
            line,
            from,
            to,
            number,
            key: (line != preferred).then_some(preferred),
            seen: original.map(|row| self.pairs.of(seal_cx.table, row).received()),
            asks_who,
            is_member: false,
            #[cfg(feature = "identities")]
            pair: None,
            #[cfg(feature = "identities")]
            agrees: false,
        }
    }

    /// Whether the last request from this address came from a node or generation other than the member listed at that
    /// address.
    fn is_other_generation(&mut self, seal_cx: &SealContext<'_, P>, row: MemberIndex) -> bool {
        let known = seal_cx.table.row(row).member;
        let name = self.unknown_peers.find(seal_cx.peer).and_then(|peer| peer.name);
        name.is_some_and(|name| name.identity != known)
    }

    /// Encrypts a packet in place. Its last 16 bytes are reserved for the tag.
    pub(crate) fn seal(&self, plan: &SealPlan, lane: Lane, packet: &mut [u8]) {
        let (Some(Line::Key(key)), Some(header)) = (self.keyring.find(plan.line), packet.first_chunk::<HEADER>())
        else {
            return;
        };
        // A packet with a full identity carries the upper half of the sequence number in its ciphertext. For other
        // addressed packets, the receiver infers the upper half from earlier packets, so it is authenticated as
        // associated data.
        let follows = header[0] & FLAG_FULL == 0 && plan.to.is_some();
        let high = if follows { (plan.number >> 32) as u32 } else { 0 };
        let binding = Binding::new(self.label, *header, high, lane, plan.to.as_ref());
        #[cfg(feature = "identities")]
        if let Some(key) = plan.pair.and_then(|row| self.pair_keys.of(row, key)) {
            return key.seal(&binding, packet);
        }
        key.seal(&binding, packet);
    }
}
