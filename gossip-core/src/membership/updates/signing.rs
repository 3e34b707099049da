//! Stores, creates and verifies the signatures of member records. A node with a key pair keeps each record's signatures
//! alongside its table row, and forwards them with the record.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::VecDeque;

use crate::identity::NodeId;
use crate::membership::table::Table;
use crate::membership::table::row::{ME, MemberIndex};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::seal::{KeyPair, Roster, id_of, is_pass, is_signed};
use crate::stats::Stats;
use crate::time::Instant;
use crate::wire::membership::{Claim, Profile, Record};
use crate::wire::{ClusterKey, NoSpace, Signature, Signatures, Writer};

/// Maximum number of signature verifications per second, applied separately to authenticated and unauthenticated
/// senders. Each of the two budgets corresponds to about 5 % of a server CPU core.
const MAX_VERIFICATIONS: u32 = 1000;
/// Number of invalid signatures after which a member is temporarily banned. Honest members are not affected, because
/// they forward only signatures that they have verified.
const STRIKES: u8 = 3;
/// The duration of a member's first ban. It doubles with each further ban, up to a factor of 64.
///
/// A member's count of invalid signatures restarts if this much time passes between two of them.
const BAN_DURATION: Duration = Duration::from_secs(60);
/// Maximum number of offenders tracked. At the limit, the oldest is evicted.
const MAX_OFFENDERS: usize = 64;

/// A node's signing state, which is empty if it has no key pair.
#[derive(Debug)]
pub(in crate::membership) struct Signing(pub(in crate::membership) Option<Box<Signer>>);

#[derive(Debug)]
pub(in crate::membership) struct Signer {
    pub(in crate::membership) key: KeyPair,
    roster: Roster,
    /// The verified certificates that the allow list accepts.
    admitted: BTreeMap<NodeId, Signature>,
    /// The unread part of the current packet's SIGNATURES section.
    incoming: Vec<u8>,
    /// The signatures for each row of the member table, or `None` for members without a key pair.
    rows: Vec<Option<Box<Signed>>>,
    /// The sender of the current packet, if it is individually authenticated.
    sender: Option<NodeId>,
    /// The members that have sent invalid signatures.
    offenders: VecDeque<Offender>,
    budget: VerificationBudget,
    /// The highest generation seen in a record signed with this node's key pair.
    pub(in crate::membership) heard: u64,
}

/// Counts the signature verifications in the current second.
#[derive(Debug, Default)]
struct VerificationBudget {
    second: u64,
    unauthenticated: u32,
    authenticated: u32,
    by_sender: BTreeMap<NodeId, u32>,
}

impl VerificationBudget {
    /// Counts a verification if the rate limit allows it. One member can use at most half of the budget for
    /// authenticated senders.
    fn take(&mut self, now: Instant, sender: Option<NodeId>) -> bool {
        let second = now.as_micros() / 1_000_000;
        if self.second != second {
            *self = Self { second, ..Self::default() };
        }
        let take = |count: &mut u32, most| {
            let has_capacity = *count < most;
            *count += u32::from(has_capacity);
            has_capacity
        };
        match sender {
            Some(id) => {
                take(self.by_sender.entry(id).or_default(), MAX_VERIFICATIONS / 2)
                    && take(&mut self.authenticated, MAX_VERIFICATIONS)
            }
            None => take(&mut self.unauthenticated, MAX_VERIFICATIONS),
        }
    }
}

/// A member that has sent invalid signatures.
#[derive(Clone, Copy, Debug)]
struct Offender {
    id: NodeId,
    /// Number of invalid signatures that count towards the next ban.
    strikes: u8,
    /// When the most recent invalid signature arrived.
    at: Instant,
    /// Number of bans so far, saturating at 6.
    bans: u32,
    /// When the latest ban ends.
    until: Instant,
}

/// The signatures stored for one member.
#[derive(Clone, Copy, Debug)]
struct Signed {
    record: Signatures,
    /// The most recent validly signed report that the member is down or has left, and its signature.
    claimed: Option<(Claim, Signature)>,
    profile: Option<Signature>,
}

impl Signing {
    pub(in crate::membership) fn new() -> Self {
        Self(None)
    }

    pub(in crate::membership) fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Writes the signatures of a row's record.
    pub(in crate::membership) fn attach(&self, index: MemberIndex, packet: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.write(packet, || self.row(index).map(|row| row.record))
    }

    /// Writes an empty signature list for an unsigned record.
    pub(in crate::membership) fn attach_none(&self, packet: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.write(packet, || None)
    }

    /// Writes the signature of a member's profile.
    pub(super) fn attach_profile(&self, index: MemberIndex, packet: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.write(packet, || Some(Signatures { subject: self.row(index)?.profile, ..Signatures::default() }))
    }

    /// Whether a report that this member is down or has left may be forwarded while this node is still verifying it.
    /// For a member that signs its records, the report must be signed too.
    pub(super) fn may_forward_claim(&self, index: MemberIndex) -> bool {
        self.row(index).is_none_or(|row| row.claimed.is_some())
    }

    /// Writes the signatures of a row's record, including that of the failure or leave report that is being verified.
    pub(super) fn attach_claim(&self, index: MemberIndex, packet: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.write(packet, || {
            self.row(index).map(|row| Signatures { verdict: row.claimed.map(|(_, verdict)| verdict), ..row.record })
        })
    }

    pub(super) fn public_key(&self, index: MemberIndex) -> Option<&[u8; 32]> {
        self.row(index)?.record.subject.as_ref().map(|subject| &subject.by)
    }

    /// Drops the signature of the declaration that a member is down. Returns false if the allow list prevents the
    /// member from becoming live again.
    pub(super) fn withdraw_verdict(&mut self, index: MemberIndex) -> bool {
        let Some(signer) = &mut self.0 else { return true };
        let Some(Some(row)) = signer.rows.get_mut(index.number()) else { return signer.takes_unsigned() };
        row.record.verdict = None;
        true
    }

    pub(in crate::membership) fn forget(&mut self, index: MemberIndex) {
        if let Some(row) = self.0.as_mut().and_then(|signer| signer.rows.get_mut(index.number())) {
            *row = None;
        }
    }

    /// Signs this node's own record and profile.
    pub(super) fn sign_own(&mut self, key: &ClusterKey, table: &Table<impl Peer>) {
        if let Some(signer) = &mut self.0 {
            signer.sign_own(key, table);
        }
    }

    /// Whether to trust a report that this node once had at least this generation. If the node has a key pair, only a
    /// record with its own signature proves that.
    pub(in crate::membership) fn has_heard(&self, generation: u64) -> bool {
        self.0.as_ref().is_none_or(|signer| signer.heard >= generation)
    }

    /// Consumes the signature of the packet's next profile.
    pub(in crate::membership) fn next(&mut self) -> Option<Signature> {
        self.0.as_mut()?.next().subject
    }

    fn write(&self, packet: &mut Writer<'_>, of: impl FnOnce() -> Option<Signatures>) -> Result<(), NoSpace> {
        if self.is_on() { packet.sign(&of().unwrap_or_default()) } else { Ok(()) }
    }

    fn row(&self, index: MemberIndex) -> Option<&Signed> {
        self.0.as_ref()?.rows.get(index.number())?.as_deref()
    }
}

impl Signer {
    pub(in crate::membership) fn new(key: KeyPair, roster: Roster) -> Self {
        let (incoming, rows, offenders) = (Vec::new(), Vec::new(), VecDeque::new());
        let (admitted, budget) = (BTreeMap::new(), VerificationBudget::default());
        Self { key, roster, admitted, incoming, rows, sender: None, offenders, budget, heard: 0 }
    }

    /// Replaces the allow list, and re-evaluates the certificates of all members.
    pub(super) fn set_roster(&mut self, hashes: &ClusterKey, table: &Table<impl Peer>, roster: Roster) {
        let passes = |index: &MemberIndex| {
            let (id, pass) = (table.row(*index).member.id, self.rows.get(index.number())?.as_ref()?.record.pass?);
            (roster.takes_pass(id, id_of(&pass.by)) && is_pass(hashes, id, &pass)).then_some((id, pass))
        };
        self.admitted = table.indices().filter_map(|index| passes(&index)).collect();
        self.roster = roster;
    }

    pub(in crate::membership) fn takes_unsigned(&self) -> bool {
        self.roster.takes_unsigned()
    }

    pub(super) fn takes_passes(&self, id: NodeId) -> bool {
        self.roster.takes_passes(id)
    }

    /// Whether the allow list accepts a member, either explicitly or through a certificate that it has presented.
    pub(in crate::membership) fn accepts(&self, id: NodeId) -> bool {
        self.roster.admits(id) || self.admitted.contains_key(&id)
    }

    /// Like [`Self::accepts`], but first verifies and stores a new certificate.
    pub(super) fn admits(&mut self, cx: &mut Cx<'_, impl Peer>, id: NodeId, pass: Option<Signature>) -> bool {
        let new = pass.filter(|pass| {
            // Members forward certificates without verifying them, so an invalid one does not count against the sender.
            self.admitted.get(&id) != Some(pass)
                && self.roster.takes_pass(id, id_of(&pass.by))
                && self.may_verify(cx.now, cx.stats)
                && is_pass(cx.hashes, id, pass)
        });
        if let Some(pass) = new {
            self.admit(cx.table, cx.config.membership.max_members, id, pass);
        }
        self.accepts(id)
    }

    /// Returns a member's verified certificate. The certificate that accompanies a record cannot be relied on, because
    /// the record's signature does not cover it and anyone could omit or alter it.
    pub(super) fn pass(&self, id: NodeId) -> Option<Signature> {
        self.admitted.get(&id).copied()
    }

    /// Stores a member's certificate. When the number of stored certificates reaches twice `max_members`, the
    /// certificates of members that are no longer in the table are evicted. Those members present their certificates
    /// again if they return.
    fn admit(&mut self, table: &Table<impl Peer>, max_members: usize, id: NodeId, pass: Signature) {
        if self.admitted.len() / 2 >= max_members {
            self.admitted.retain(|id, _| table.find(*id).is_some());
        }
        self.admitted.insert(id, pass);
    }

    /// Starts processing a packet whose SIGNATURES section has this body.
    pub(in crate::membership) fn begin(&mut self, signatures: &[u8], sender: Option<NodeId>) {
        self.sender = sender;
        self.incoming.clear();
        self.incoming.extend_from_slice(signatures);
    }

    /// Consumes the signatures of the packet's next record or profile.
    pub(in crate::membership) fn next(&mut self) -> Signatures {
        let mut rest = &self.incoming[..];
        let signatures = Signatures::take(&mut rest);
        let len = rest.len();
        self.incoming.truncate(len);
        signatures
    }

    pub(in crate::membership) fn has(&self, index: MemberIndex) -> bool {
        self.rows.get(index.number()).is_some_and(Option::is_some)
    }

    /// Whether a record matches the member's row apart from its status, and the member's own signature on it is the one
    /// that this node has already verified.
    pub(in crate::membership) fn knows<P: Peer>(
        &self,
        table: &Table<P>,
        index: MemberIndex,
        record: &Record<P>,
        signatures: &Signatures,
    ) -> bool {
        let kept = self.rows.get(index.number()).and_then(|row| row.as_ref()?.record.subject);
        kept == signatures.subject && *record == Record { claim: record.claim, ..table.record(index) }
    }

    /// Stores the signatures of a record that has been applied to the table.
    pub(in crate::membership) fn store(&mut self, index: MemberIndex, record: Signatures) {
        if self.rows.len() <= index.number() {
            self.rows.resize(index.number() + 1, None);
        }
        let row = &mut self.rows[index.number()];
        match row {
            Some(row) => (row.record, row.claimed) = (record, None),
            None => *row = Some(Box::new(Signed { record, claimed: None, profile: None })),
        }
    }

    /// Stores the signature of a failure or leave report that is about to be verified with pings.
    pub(super) fn store_claim(&mut self, index: MemberIndex, claimed: Option<(Claim, Signature)>) {
        if let Some(Some(row)) = self.rows.get_mut(index.number()) {
            row.claimed = claimed;
        }
    }

    pub(super) fn store_profile(&mut self, index: MemberIndex, profile: Signature) {
        if let Some(Some(row)) = self.rows.get_mut(index.number()) {
            row.profile = Some(profile);
        }
    }

    /// Signs a declaration that a member is down or has left, unless its author has already signed it. Returns whether
    /// this node signed it. Call this before applying the declaration.
    pub(super) fn sign_verdict(&mut self, cx: &Cx<'_, impl Peer>, index: MemberIndex, claim: Claim) -> bool {
        let Some(Some(row)) = self.rows.get_mut(index.number()) else { return false };
        let given = row.claimed.take().filter(|(signed, _)| *signed == claim).map(|(_, verdict)| verdict);
        let subject = cx.table.record(index);
        row.record.verdict = given.or_else(|| Some(self.key.sign(&verdict(cx.hashes, &Record { claim, ..subject }))));
        given.is_none()
    }

    /// Signs this node's own record and profile.
    pub(super) fn sign_own(&mut self, key: &ClusterKey, table: &Table<impl Peer>) {
        let record = self.key.sign(&statement(key, &table.record(ME)));
        self.store(ME, Signatures { subject: Some(record), verdict: None, pass: self.key.pass() });
        if let Some(own) = table.profile(ME) {
            self.store_profile(ME, self.key.sign(&profile(key, &own)));
        }
    }

    /// Counts a signature verification, unless the sender is banned or the rate limit is reached. Returns whether it
    /// may proceed.
    fn may_verify(&mut self, now: Instant, stats: &mut Stats) -> bool {
        let ignored = |offender: &Offender| Some(offender.id) == self.sender && now < offender.until;
        if self.offenders.iter().any(ignored) || !self.budget.take(now, self.sender) {
            stats.signatures_unchecked += 1;
            return false;
        }
        stats.signatures_checked += 1;
        true
    }

    /// Verifies a signature. Returns false if it is invalid, or if the verification is not allowed.
    pub(super) fn verify(&mut self, now: Instant, stats: &mut Stats, message: &[u8], signature: &Signature) -> bool {
        if !self.may_verify(now, stats) {
            return false;
        }
        let right = is_signed(message, signature);
        if !right {
            stats.signatures_wrong += 1;
            self.record_offence(now);
        }
        right
    }

    /// Counts an invalid signature against the packet's sender.
    fn record_offence(&mut self, now: Instant) {
        let Some(id) = self.sender else { return };
        let known = self.offenders.iter().position(|offender| offender.id == id);
        let known = known.and_then(|at| self.offenders.remove(at));
        let mut offender = known.unwrap_or(Offender { id, strikes: 0, at: now, bans: 0, until: Instant::ZERO });
        offender.strikes = if now.since(offender.at) < BAN_DURATION { offender.strikes + 1 } else { 1 };
        offender.at = now;
        if offender.strikes == STRIKES {
            (offender.strikes, offender.until) = (0, now + BAN_DURATION * (1 << offender.bans));
            offender.bans = (offender.bans + 1).min(6);
        }
        if self.offenders.len() == MAX_OFFENDERS {
            self.offenders.pop_front();
        }
        self.offenders.push_back(offender);
    }
}

/// Returns the common prefix of signed messages. The hash of the cluster label prevents replay between clusters that
/// use the same key pairs.
fn begin(kind: &[u8], key: &ClusterKey, record: &Record<impl Peer>) -> Vec<u8> {
    let Record { member, incarnation, .. } = record;
    let numbers = [member.generation, *incarnation].map(u64::to_be_bytes);
    [kind, &key.body(b"sealed").to_be_bytes(), member.id.as_bytes(), numbers.as_flattened()].concat()
}

/// Returns the message that a member signs for its own record.
pub(in crate::membership) fn statement<P: Peer>(key: &ClusterKey, record: &Record<P>) -> Vec<u8> {
    let mut message = begin(b"gossip/1 statement", key, record);
    message.push(u8::from(record.claim == Claim::Left));
    message.extend_from_slice(&record.profile.to_be_bytes());
    let mut addr = [0; 255];
    let len = record.addr.encode(&mut addr);
    message.extend_from_slice(&addr[..len]);
    message
}

/// Returns the message that a member signs to declare another member down or left.
pub(in crate::membership) fn verdict(key: &ClusterKey, record: &Record<impl Peer>) -> Vec<u8> {
    let mut message = begin(b"gossip/1 verdict", key, record);
    message.push(u8::from(record.claim == Claim::Left));
    message
}

/// Returns the message that a member signs for its profile.
pub(in crate::membership) fn profile(key: &ClusterKey, profile: &Profile<'_>) -> Vec<u8> {
    let Profile { member, version, metadata, hints, zone } = profile;
    let record = Record { member: *member, incarnation: *version, claim: Claim::Alive, addr: 0_u64, profile: 0 };
    let mut message = begin(b"gossip/1 profile", key, &record);
    for blob in [metadata, hints, zone] {
        message.extend_from_slice(&(blob.len() as u16).to_be_bytes());
        message.extend_from_slice(blob);
    }
    message
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    #[test]
    fn three_invalid_signatures_cause_a_ban_that_doubles() {
        let mut signer = Signer::new(KeyPair::new(&[1; 32]), Roster::default());
        let mut stats = Stats::default();
        let right = signer.key.sign(b"right");
        let mut checked = |seconds: u64, sender: Option<&str>, message: &[u8]| {
            let before = stats.signatures_checked;
            signer.begin(&[], sender.map(NodeId::from_name));
            let verify = signer.verify(Instant::from_micros(seconds * 1_000_000), &mut stats, message, &right);
            (verify, stats.signatures_checked > before)
        };
        for (from, ban) in [(0, 60), (1000, 120), (2000, 240)] {
            assert_eq!(
                [0; 4].map(|_| checked(from, Some("liar"), b"wrong")),
                [(false, true), (false, true), (false, true), (false, false)]
            );
            assert_eq!(checked(from, Some("honest"), b"right"), (true, true));
            assert_eq!(checked(from + ban - 1, Some("liar"), b"right"), (false, false));
            assert_eq!(checked(from + ban, Some("liar"), b"right"), (true, true));
        }
        // Unauthenticated packets do not get anyone banned, but they share a rate limit.
        assert_eq!((0..3000).filter(|_| checked(5000, None, b"wrong").1).count(), MAX_VERIFICATIONS as usize);
        assert_eq!(checked(5000, Some("honest"), b"right"), (true, true));
    }

    #[test]
    fn certificates_of_departed_members_are_evicted() {
        let mut signer = Signer::new(KeyPair::new(&[1; 32]), Roster::default());
        let me = crate::identity::Identity::new(NodeId::from_name("me"), 1);
        let mut rng = crate::random::Rng::new([1; 32]);
        let table = Table::new(ClusterKey::new(""), &mut rng, me, 1_u64, Duration::ZERO);
        let pass = signer.key.sign(b"pass");
        signer.admit(&table, 8, me.id, pass);
        for number in 0..100 {
            signer.admit(&table, 8, NodeId::from_name(&format!("{number}")), pass);
            assert!(signer.admitted.contains_key(&me.id) && signer.admitted.len() <= 16);
        }
        assert!(signer.admitted.contains_key(&NodeId::from_name("99")));
    }

    #[test]
    fn one_member_cannot_exhaust_the_verification_budget() {
        let mut budget = VerificationBudget::default();
        let mut flood = |second: u64, sender: Option<&str>| {
            let (now, sender) = (Instant::from_micros(second * 1_000_000), sender.map(NodeId::from_name));
            (0..10_000).filter(|_| budget.take(now, sender)).count()
        };
        assert_eq!([None, Some("a"), Some("b"), Some("c")].map(|sender| flood(0, sender)), [1000, 500, 500, 0]);
        assert_eq!(flood(1, Some("a")), 500);
    }

    #[test]
    fn oldest_offender_is_evicted_at_the_limit() {
        let mut signer = Signer::new(KeyPair::new(&[1; 32]), Roster::default());
        let (mut stats, right) = (Stats::default(), signer.key.sign(b"right"));
        let mut is_heard = |sender: usize, message: &[u8]| {
            signer.begin(&[], Some(NodeId::from_name(&format!("{sender}"))));
            signer.verify(Instant::ZERO, &mut stats, message, &right)
        };
        assert!((0..3).all(|_| !is_heard(0, b"wrong")) && !is_heard(0, b"right"));
        assert!((1..MAX_OFFENDERS).all(|other| !is_heard(other, b"wrong")) && !is_heard(0, b"right"));
        assert!(!is_heard(MAX_OFFENDERS, b"wrong") && is_heard(0, b"right"));
    }
}
