//! Validates signed member records. Only a member itself can sign its address and its graceful departure. Other members
//! sign their own claims that the member is down or has been removed, and each receiver pings the member before
//! accepting such a claim.
//!
//! Records are compared with the table first, so that a record's signatures are verified only if the record would
//! change the table.

use alloc::vec::Vec;
use core::cmp::Ordering;

use zeroize::Zeroizing;

use super::apply::{Applied, compare};
use super::signing::{self, Signer};
use crate::error::PacketError;
use crate::identity::Identity;
use crate::membership::detection::checks::PendingClaim;
use crate::membership::table::row::{ME, MemberIndex};
use crate::membership::{Claim, Membership, Record, Status};
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::seal::{KeyPair, Proof, Roster, id_of};
use crate::wire::membership::Section;
use crate::wire::{self, Signature, Signatures};

impl<P: Peer> Membership<P> {
    /// Sets the key pair from which this node's id is derived.
    pub(crate) fn set_key_pair(&mut self, cx: &mut Cx<'_, P>, key: KeyPair, roster: Roster) {
        let signer = self.signing.0.insert(Signer::new(key, roster).into());
        signer.sign_own(cx.hashes, cx.table);
    }

    /// Replaces the allow list. Members that the new list does not accept are marked as left in the local table.
    pub(crate) fn set_roster(&mut self, cx: &mut Cx<'_, P>, roster: Roster) {
        let Some(signer) = &mut self.signing.0 else { return };
        signer.set_roster(cx.hashes, cx.table, roster);
        let accepts = |index: MemberIndex| match signer.has(index) {
            true => signer.accepts(cx.table.row(index).member.id),
            false => signer.takes_unsigned(),
        };
        let refused = cx.table.indices().filter(|index| *index != ME && !accepts(*index));
        for index in refused.collect::<Vec<_>>() {
            let row = cx.table.row(index);
            let claimed = PendingClaim { claim: Claim::Left, member: row.member, incarnation: row.incarnation };
            if row.status.is_live() {
                self.checks.close(cx.table, index);
                self.apply_claim(cx, index, claimed);
            }
            // Each member has its own allow list, so do not gossip the removal.
            self.updates.remove(index);
            self.signing.forget(index);
        }
    }

    /// The key pair of this node.
    #[cfg(feature = "kv")]
    pub(crate) fn key_pair(&self) -> Option<KeyPair> {
        self.signing.0.as_ref().map(|signer| signer.key.clone())
    }

    /// Whether the allow list accepts members without a key pair, or `None` if this node has no key pair itself.
    pub(crate) fn takes_unsigned(&self) -> Option<bool> {
        self.signing.0.as_ref().map(|signer| signer.takes_unsigned())
    }

    /// Whether a member signs its records.
    pub(crate) fn is_signed(&self, index: MemberIndex) -> bool {
        self.signing.0.as_ref().is_some_and(|signer| signer.has(index))
    }

    /// Occasionally republishes this node's record while members without a key pair are accepted. Those members strip
    /// signatures when they forward records, so others may have only an unsigned copy. The whole cluster republishes
    /// about four records per second.
    pub(in crate::membership) fn repeat_signature(&mut self, cx: &mut Cx<'_, P>) {
        let repeats = self.takes_unsigned() == Some(true) && self.is_running();
        if repeats && cx.rng.below(1 + cx.table.live().len() / 16) == 0 {
            self.republish(cx, |_| ());
        }
    }

    /// Returns the public key of a member that signs its records.
    pub(crate) fn public_key(&self, index: MemberIndex) -> Option<&[u8; 32]> {
        self.signing.public_key(index)
    }

    /// Derives the Diffie-Hellman secret shared with the owner of a public key.
    pub(crate) fn agree(&self, public: &[u8; 32]) -> Option<Zeroizing<[u8; 32]>> {
        self.signing.0.as_ref()?.key.agree(public)
    }

    /// Determines how strongly a packet's sender is authenticated, and loads the packet's signatures.
    ///
    /// # Errors
    /// Fails if the allow list rejects the sender.
    pub(crate) fn authenticate_sender(
        &mut self,
        cx: &mut Cx<'_, P>,
        packet: &wire::Packet<'_>,
        sender: Option<Identity>,
        row: Option<MemberIndex>,
        proof: Proof,
    ) -> Result<Proof, PacketError> {
        let Some(signer) = &mut self.signing.0 else { return Ok(proof) };
        signer.begin(packet.signatures(), sender.filter(|_| proof == Proof::Own).map(|sender| sender.id));
        if let Some(sender) = sender.filter(|sender| !signer.accepts(sender.id)) {
            // A new member presents its certificate with its own record.
            let mut rest = packet.signatures();
            let mut passes = core::iter::from_fn(|| (!rest.is_empty()).then(|| Signatures::take(&mut rest).pass));
            if !passes.any(|pass| signer.admits(cx, sender.id, pass)) {
                // The sender may present a certificate later. Until then it is limited to requests and responses.
                return if signer.takes_passes(sender.id) { Ok(Proof::Shared) } else { Err(PacketError::Denied) };
            }
        }
        // If a member was removed because its record was unsigned, it may still present a signature later. Treat its
        // packets as unauthenticated instead of rejecting them.
        let gone = |row: MemberIndex| !cx.table.row(row).status.is_live() && !signer.has(row);
        let was_removed = !signer.takes_unsigned() && row.is_some_and(gone);
        // Any member could impersonate a generation that is not in the table, because there is no pairwise key for it.
        let unproved = !signer.takes_unsigned() && row.is_some() && proof == Proof::Fresh;
        Ok(if was_removed && proof != Proof::MaybeReplayed || unproved { Proof::Shared } else { proof })
    }

    /// Handles a section of a packet that any member could have forged:
    ///
    /// - Requests are answered.
    /// - Responses are accepted if they prove that the sender received the request.
    /// - Records and profiles are accepted if their signatures are valid.
    pub(crate) fn handle_unauthenticated(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, section: Section<'_, P>) {
        match section {
            Section::Ping(_) => {
                self.request_signed_record(cx, from);
                // A generation that is not in the table has no pairwise key, so its pings always arrive here.
                if from.row.is_some_and(|row| cx.table.row(row).member.generation < from.sender.generation) {
                    self.joining.notice(cx.now, &cx.config.membership, from.sender, from.addr);
                }
                self.handle_possible_replay(cx, from, section);
                // After a partition, a member's pings use the shared cluster key and therefore arrive here. If the
                // sender was declared down, it must still be notified, or it would stay down.
                if self.is_running() && from.row.is_some_and(|row| cx.table.row(row).addr == *from.addr) {
                    self.notify_if_down(cx, from);
                }
            }
            Section::Ack(probe) => self.handle_ack(cx, from, probe),
            Section::PingReply(reply) => self.handle_ping_reply(cx, from, reply),
            Section::Cookie(cookie) => self.handle_cookie(cx, from, cookie),
            Section::Welcome(welcome) => self.handle_welcome(cx, from, welcome),
            Section::Updates(records) => records.iter().for_each(|record| _ = self.apply(cx, &record, false)),
            Section::TablePage(page) => self.handle_page(cx, from, &page),
            Section::Profile(profile) => self.handle_profile(cx, from.row, profile),
            section => self.handle_possible_replay(cx, from, section),
        }
    }

    /// Sends a join request to a member whose record is missing a signature or is outdated, at most once per
    /// `join_timeout`. If the member has a key pair, the response includes its signed record.
    fn request_signed_record(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>) {
        let (Some(signer), Some(index)) = (&self.signing.0, from.row) else { return };
        let row = cx.table.row(index);
        // A member that has left and restarted with the same generation reuses sequence numbers, so the gossip that
        // announces its return is dropped as a replay.
        let has_returned = row.status == Status::Left && row.member == from.sender;
        let is_needed = (!signer.has(index) || has_returned) && signer.accepts(from.sender.id);
        if is_needed && row.addr == *from.addr && self.handshakes.get(from.addr).is_none() {
            self.retry_join(cx, from.addr);
        }
    }

    /// Merges a record into the table, accepting only what its signatures authenticate.
    pub(super) fn apply_signed(&mut self, cx: &mut Cx<'_, P>, record: &Record<P>, first_hand: bool) -> Applied {
        let Some(signer) = &mut self.signing.0 else { return Applied::Known };
        let signatures = signer.next();
        if record.claim == Claim::Alive && signatures.verdict.is_some() {
            cx.stats.statements_refused += 1;
            return Applied::Known;
        }
        if record.member.id == cx.me.id {
            return self.apply_signed_to_me(cx, record, &signatures);
        }
        let known = cx.table.find(record.member.id);
        let signed = known.filter(|index| signer.has(*index));
        match signed.map(|index| compare(cx.table, index, record)) {
            Some(Ordering::Less) => return Applied::Older,
            Some(Ordering::Equal) => return Applied::Same,
            _ => (),
        }
        if signatures.subject.is_none() && signed.is_none() && signer.takes_unsigned() {
            return self.merge(cx, record, first_hand);
        }
        let heard = signed.is_some_and(|index| signer.knows(cx.table, index, record, &signatures));
        let is_self_signed = signatures.verdict.is_none() && !matches!(record.claim, Claim::Down { .. });
        // If a failure report refers to a record that has already been verified, do not verify the failed member's own
        // signature again.
        if (is_self_signed || !heard) && !self.is_signed_by_subject(cx, record, &signatures) {
            return Applied::Known;
        }
        let Some(index) = known else {
            return if is_self_signed || self.is_signed_by_member(cx, record, &signatures) {
                let applied = self.admit(cx, record);
                self.store_signatures(cx, record, signatures);
                applied
            } else {
                Applied::Known
            };
        };
        if is_self_signed || !cx.table.row(index).status.is_live() && self.is_signed_by_member(cx, record, &signatures)
        {
            self.accept(cx, index, record, true);
            self.store_signatures(cx, record, signatures);
        } else if cx.table.row(index).status.is_live() {
            if !heard {
                self.accept(cx, index, &Record { claim: Claim::Alive, addr: record.addr.clone(), ..*record }, true);
                self.store_signatures(cx, record, Signatures { verdict: None, ..signatures });
            }
            self.check_signed_claim(cx, index, record, &signatures);
        }
        Applied::Known
    }

    /// Handles a signed record about this node. A record with a later generation or another address is accepted only if
    /// it is signed with this node's own key pair.
    fn apply_signed_to_me(&mut self, cx: &mut Cx<'_, P>, record: &Record<P>, signatures: &Signatures) -> Applied {
        let known = cx.table.row(ME);
        let order = compare(cx.table, ME, record);
        let heard = (known.member, known.incarnation) == (record.member, record.incarnation);
        if order == Ordering::Less || order == Ordering::Equal && known.addr == record.addr {
            return if order == Ordering::Less { Applied::Older } else { Applied::Known };
        }
        let is_self_signed = signatures.verdict.is_none() && !matches!(record.claim, Claim::Down { .. });
        if (is_self_signed || !heard) && !self.is_signed_by_subject(cx, record, signatures) {
            return Applied::Known;
        }
        if let Some(signer) = &mut self.signing.0 {
            signer.heard = signer.heard.max(record.member.generation);
        }
        // Do not verify the verdict's signature if this node is alone after a restart. This node may not know the
        // member that declared it down, and cannot learn of that member until it has refuted the verdict.
        let is_alone = heard && cx.table.live().len() == 1 && matches!(record.claim, Claim::Down { .. });
        if is_self_signed || is_alone || self.is_signed_by_member(cx, record, signatures) {
            self.apply_to_me(cx, record);
        }
        Applied::Known
    }

    /// Verifies the signature of a claim that a live member is down or has left, and then checks the claim with pings.
    fn check_signed_claim(
        &mut self,
        cx: &mut Cx<'_, P>,
        index: MemberIndex,
        record: &Record<P>,
        signatures: &Signatures,
    ) {
        if self.is_redundant_claim(cx, index) || !self.is_signed_by_member(cx, record, signatures) {
            return;
        }
        if let Some(signer) = &mut self.signing.0 {
            signer.store_claim(index, signatures.verdict.map(|verdict| (record.claim, verdict)));
        }
        let author = signatures.verdict.and_then(|verdict| cx.table.find(id_of(&verdict.by))).unwrap_or(ME);
        let Record { claim, member, incarnation, .. } = *record;
        self.check_claim(cx, index, author, PendingClaim { claim, member, incarnation });
    }

    /// Whether the member that the record describes (its *subject*) has signed the record's address, profile version
    /// and incarnation.
    fn is_signed_by_subject(&mut self, cx: &mut Cx<'_, P>, record: &Record<P>, signatures: &Signatures) -> bool {
        let Some(signer) = &mut self.signing.0 else { return false };
        let own = signatures.subject.filter(|own| id_of(&own.by) == record.member.id);
        let Some(own) = own.filter(|_| signer.admits(cx, record.member.id, signatures.pass)) else {
            cx.stats.statements_refused += 1;
            return false;
        };
        let claim = if signatures.verdict.is_some() { Claim::Alive } else { record.claim };
        let message = signing::statement(cx.hashes, &Record { claim, addr: record.addr.clone(), ..*record });
        signer.verify(cx.now, cx.stats, &message, &own)
    }

    /// Whether the packet's next record is signed with this node's own key pair.
    pub(in crate::membership) fn is_signed_by_namesake(&mut self, cx: &mut Cx<'_, P>, record: &Record<P>) -> bool {
        let Some(signatures) = self.signing.0.as_mut().map(|signer| signer.next()) else { return false };
        record.member.id == cx.me.id && self.is_signed_by_subject(cx, record, &signatures)
    }

    /// Whether a known member has signed the claim that the record's subject is down or has left.
    fn is_signed_by_member(&mut self, cx: &mut Cx<'_, P>, record: &Record<P>, signatures: &Signatures) -> bool {
        let Some(signer) = &mut self.signing.0 else { return false };
        let Some(verdict) = signatures.verdict else { return signer.takes_unsigned() };
        let by = id_of(&verdict.by);
        let named = !matches!(record.claim, Claim::Down { by: named } if named != by);
        if !named || cx.table.find(by).is_none() {
            cx.stats.statements_refused += 1;
            return false;
        }
        signer.verify(cx.now, cx.stats, &signing::verdict(cx.hashes, record), &verdict)
    }

    fn store_signatures(&mut self, cx: &Cx<'_, P>, record: &Record<P>, signatures: Signatures) {
        if let (Some(signer), Some(index)) = (&mut self.signing.0, cx.table.find(record.member.id)) {
            signer.store(index, Signatures { pass: signer.pass(record.member.id).or(signatures.pass), ..signatures });
        }
    }

    /// Uses this node's key to sign the declaration that a member is down or has left, unless another member has
    /// already signed it. Call this before applying the declaration.
    pub(super) fn sign_verdict(&mut self, cx: &Cx<'_, P>, index: MemberIndex, claimed: PendingClaim) -> PendingClaim {
        let Some(signer) = &mut self.signing.0 else { return claimed };
        let own = signer.sign_verdict(cx, index, claimed.claim);
        let claim = if own && claimed.claim != Claim::Left { Claim::Down { by: cx.me.id } } else { claimed.claim };
        PendingClaim { claim, ..claimed }
    }

    /// Verifies and stores a profile's signature. Returns true if it is valid, or if none is required.
    pub(super) fn verify_profile(
        &mut self,
        cx: &mut Cx<'_, P>,
        index: MemberIndex,
        profile: &wire::membership::Profile<'_>,
        signature: Option<Signature>,
    ) -> bool {
        let Some(signer) = &mut self.signing.0 else { return true };
        if !signer.has(index) {
            return signer.takes_unsigned();
        }
        let own = signature.filter(|own| id_of(&own.by) == profile.member.id);
        let Some(own) = own.filter(|own| signer.verify(cx.now, cx.stats, &signing::profile(cx.hashes, profile), own))
        else {
            return false;
        };
        signer.store_profile(index, own);
        true
    }
}
