//! The table of locks and roles, as the committee (the members that vote) replicates it.
//!
//! See [`crate::registry`] for the terms. A session belongs to one [generation](crate::committee).
//!
//! Every member that has a copy of the table applies the same commands in the same order, so nothing here reads a local
//! clock. `now_ms` is the *decided time*: a clock in milliseconds that the committee advances with each decision.
//!
//! A function that changes the table draws new fencing tokens from `tokens`, and appends what it changed to `events`.
//! Its `Reply` goes to the member that sent the command. `Reply::Done(0)` is success without a token. `Reply::Unknown`
//! means that the command's generation is outdated, or that its claim is not in the queue.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use gossip_core::NodeId;

use super::{Change, Reply, Tokens};
use crate::wire::bytes::{Put, Reader};

/// Length of a lease in milliseconds. The claims of a member end if it does not renew its lease for this long.
///
/// The member measures the lease from the moment when it submitted its last [`super::Command::Renew`]. Once the lease
/// is over by that measure, the member must act as if it had lost its claims.
pub const LEASE_MS: u64 = 10_000;
/// Maximum length in bytes of a lock's name, and of a claim's note.
const MAX_NAME_OR_NOTE_BYTES: usize = 256;
/// Maximum number of claims, over all locks and members.
const MAX_TOTAL_CLAIMS: usize = 16_384;

// Minimum encoded lengths of a session, a lock and a claim. The decoder rejects a number of entries that could not fit
// into the remaining input.
const MIN_ENCODED_SESSION_BYTES: usize = 18;
const MIN_ENCODED_LOCK_BYTES: usize = 4;
const MIN_ENCODED_CLAIM_BYTES: usize = 20;

/// Whether a name stands for a lock or for a role. Both follow the same rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A lock for mutual exclusion.
    Lock,
    /// A role in an election. Its holder is the leader, and the waiting claims are the other candidates.
    Role,
}

/// The name of a lock or of a role.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name {
    /// Lock or role. A lock and a role with the same text are independent.
    pub kind: Kind,
    /// The name that the application chose, of 1 to 256 bytes.
    pub text: String,
}

/// Identifies a claim among those of all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClaimId {
    /// The member that made the claim.
    pub member: NodeId,
    /// The generation of the member's session. It grows when the member starts a new session after a restart.
    pub life: u64,
    /// The number of the claim, unique within that session.
    pub number: u64,
}

/// An entry in a lock's queue: the holder, or a member that waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Identifies the claim and its member.
    pub id: ClaimId,
    /// When the claim entered the queue, in milliseconds of the committee's clock.
    pub since: u64,
    /// Free text for operators, such as the command that runs under the lock.
    pub note: String,
}

/// A lock or role that is held. A free one has no entry in the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lock {
    /// The fencing token of the holder.
    pub token: u64,
    /// The holder's claim, followed by the waiting claims in order of arrival.
    pub claims: VecDeque<Claim>,
}

/// The lease that all claims of one member share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Session {
    /// The generation that the member's commands must carry. A command with a higher one replaces the session.
    generation: u64,
    /// The end of the lease, in milliseconds of decided time.
    lease_end_ms: u64,
    /// Number of the member's claims, over all locks.
    claim_count: usize,
}

/// Why a claim leaves its queue.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EndReason {
    Released,
    /// The session's lease expired, or a newer generation replaced the session.
    SessionEnded,
}

/// The table of all locks and roles that are held.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Locks {
    locks: BTreeMap<Name, Lock>,
    sessions: BTreeMap<NodeId, Session>,
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Name {
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.push(u8::from(self.kind == Kind::Role));
        out.put_block(self.text.as_bytes());
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let kind = if reader.flag()? { Kind::Role } else { Kind::Lock };
        let text = reader.text().filter(|text| (1..=MAX_NAME_OR_NOTE_BYTES).contains(&text.len()))?.to_owned();
        Some(Self { kind, text })
    }
}

impl Locks {
    /// The number of claims that hold or wait, and its limit.
    pub fn usage(&self) -> (usize, usize) {
        (self.sessions.values().map(|session| session.claim_count).sum(), MAX_TOTAL_CLAIMS)
    }

    /// All locks and roles that are held, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&Name, &Lock)> {
        self.locks.iter()
    }

    /// The roles that are held, ordered by name.
    pub fn roles(&self) -> impl Iterator<Item = (&Name, &Lock)> {
        self.locks.range(Name { kind: Kind::Role, text: String::new() }..)
    }

    /// The lock or role of this name. `None` if it is free.
    pub fn get(&self, name: &Name) -> Option<&Lock> {
        self.locks.get(name)
    }

    /// The generation of a member's session, if it has one.
    pub(super) fn session_generation(&self, member: NodeId) -> Option<u64> {
        self.sessions.get(&member).map(|session| session.generation)
    }

    /// Appends a claim to a lock's queue, and extends its member's lease.
    ///
    /// On success the reply has the fencing token if the lock was free, and 0 if the claim has to wait.
    pub(super) fn claim(
        &mut self,
        now_ms: u64,
        id: ClaimId,
        name: Name,
        note: String,
        tokens: &mut Tokens<'_>,
        events: &mut Vec<Change>,
    ) -> Reply {
        if note.len() > MAX_NAME_OR_NOTE_BYTES {
            return Reply::Invalid;
        }
        if self.renew(now_ms, id.member, id.life, tokens, events) != Reply::Done(0) {
            return Reply::Unknown;
        }

        let total_claims: usize = self.sessions.values().map(|session| session.claim_count).sum();
        if total_claims >= MAX_TOTAL_CLAIMS {
            return Reply::Full;
        }
        let held_lock = self.locks.get_mut(&name);
        let is_duplicate = held_lock.as_ref().is_some_and(|lock| lock.claims.iter().any(|claim| claim.id == id));
        if is_duplicate {
            return Reply::Invalid;
        }

        if let Some(session) = self.sessions.get_mut(&id.member) {
            session.claim_count += 1;
        }
        let claim = Claim { id, since: now_ms, note };
        if let Some(lock) = held_lock {
            lock.claims.push_back(claim);
            return Reply::Done(0);
        }

        let token = tokens.next();
        events.push(Change::Granted { name: name.clone(), claim: id, token });
        self.locks.insert(name, Lock { token, claims: VecDeque::from([claim]) });
        Reply::Done(token)
    }

    /// Removes a claim from a lock's queue, and extends its member's lease.
    pub(super) fn release(
        &mut self,
        now_ms: u64,
        id: ClaimId,
        name: &Name,
        tokens: &mut Tokens<'_>,
        events: &mut Vec<Change>,
    ) -> Reply {
        if self.renew(now_ms, id.member, id.life, tokens, events) != Reply::Done(0) {
            return Reply::Unknown;
        }

        let Some(lock) = self.locks.get(name) else { return Reply::Unknown };
        if !lock.claims.iter().any(|claim| claim.id == id) {
            return Reply::Unknown;
        }

        self.remove_claims(name, |claim| claim.id == id, EndReason::Released, tokens, events);
        Reply::Done(0)
    }

    /// Extends a member's lease, and starts a session if it has none.
    ///
    /// A generation newer than the session's ends that session first, with all its claims. An older generation gets
    /// `Reply::Unknown`, and changes nothing.
    pub(super) fn renew(
        &mut self,
        now_ms: u64,
        member: NodeId,
        generation: u64,
        tokens: &mut Tokens<'_>,
        events: &mut Vec<Change>,
    ) -> Reply {
        match self.session_generation(member) {
            Some(current) if current > generation => return Reply::Unknown,
            Some(current) if current < generation => self.end_session(member, tokens, events),
            _ => {}
        }

        let session = self.sessions.entry(member).or_insert(Session { generation, lease_end_ms: 0, claim_count: 0 });
        session.lease_end_ms = now_ms.saturating_add(LEASE_MS);
        Reply::Done(0)
    }

    /// Ends all sessions whose lease has run out.
    pub(super) fn expire_sessions(&mut self, now_ms: u64, tokens: &mut Tokens<'_>, events: &mut Vec<Change>) {
        let expired = self.sessions.iter().filter(|(_, session)| session.lease_end_ms <= now_ms);
        let expired_members: Vec<NodeId> = expired.map(|(member, _)| *member).collect();
        for member in expired_members {
            self.end_session(member, tokens, events);
        }
    }

    /// The decided time at which the next lease runs out. The committee makes a decision at that time, which advances
    /// the decided time and so ends the session.
    ///
    /// Sessions without claims are left out, because their expiry frees no lock.
    pub(super) fn next_expiry_ms(&self) -> Option<u64> {
        self.sessions.values().filter(|session| session.claim_count > 0).map(|session| session.lease_end_ms).min()
    }

    /// Removes a member's session and all its claims.
    fn end_session(&mut self, member: NodeId, tokens: &mut Tokens<'_>, events: &mut Vec<Change>) {
        let is_from_member = |claim: &Claim| claim.id.member == member;
        let claimed_locks = self.locks.iter().filter(|(_, lock)| lock.claims.iter().any(is_from_member));
        let names: Vec<Name> = claimed_locks.map(|(name, _)| name.clone()).collect();
        for name in &names {
            self.remove_claims(name, is_from_member, EndReason::SessionEnded, tokens, events);
        }
        self.sessions.remove(&member);
    }

    /// Removes the matching claims from a lock's queue. If the holder is among them, the next claim gets the lock.
    fn remove_claims(
        &mut self,
        name: &Name,
        should_remove: impl Fn(&Claim) -> bool,
        reason: EndReason,
        tokens: &mut Tokens<'_>,
        events: &mut Vec<Change>,
    ) {
        let Some(lock) = self.locks.get_mut(name) else { return };
        let previous_holder = lock.claims.front().map(|claim| claim.id);

        lock.claims.retain(|claim| {
            if !should_remove(claim) {
                return true;
            }
            if let Some(session) = self.sessions.get_mut(&claim.id.member) {
                session.claim_count -= 1;
            }
            let expired = reason == EndReason::SessionEnded;
            events.push(Change::Ended { name: name.clone(), claim: claim.id, expired });
            false
        });

        let Some(holder) = lock.claims.front().map(|claim| claim.id) else {
            self.locks.remove(name);
            return;
        };
        if previous_holder != Some(holder) {
            lock.token = tokens.next();
            events.push(Change::Granted { name: name.clone(), claim: holder, token: lock.token });
        }
    }

    /// Encodes the table to save it on disk or send it to another member: first the sessions, then the locks with their
    /// queues.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.put_integer(self.sessions.len() as u64);
        for (member, session) in &self.sessions {
            out.put_node(*member);
            out.put_integer(session.generation);
            out.put_integer(session.lease_end_ms);
        }

        out.put_integer(self.locks.len() as u64);
        for (name, lock) in &self.locks {
            name.write(out);
            out.put_integer(lock.token);
            out.put_integer(lock.claims.len() as u64);
            for claim in &lock.claims {
                out.put_node(claim.id.member);
                out.put_integer(claim.id.life);
                out.put_integer(claim.id.number);
                out.put_integer(claim.since);
                out.put_block(claim.note.as_bytes());
            }
        }
    }

    /// Decodes the output of [`Self::write`]. `None` if it is malformed, or has a claim without a session.
    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let mut sessions = BTreeMap::new();
        for _ in 0..reader.count(MIN_ENCODED_SESSION_BYTES)? {
            let member = reader.node()?;
            let session = Session { generation: reader.integer()?, lease_end_ms: reader.integer()?, claim_count: 0 };
            sessions.insert(member, session);
        }

        let mut locks = BTreeMap::new();
        for _ in 0..reader.count(MIN_ENCODED_LOCK_BYTES)? {
            let name = Name::read(reader)?;
            let token = reader.integer()?;
            let mut claims = VecDeque::new();
            for _ in 0..reader.count(MIN_ENCODED_CLAIM_BYTES)? {
                let id = ClaimId { member: reader.node()?, life: reader.integer()?, number: reader.integer()? };
                sessions.get_mut(&id.member)?.claim_count += 1;
                claims.push_back(Claim { id, since: reader.integer()?, note: reader.text()?.to_owned() });
            }
            locks.insert(name, Lock { token, claims });
        }
        Some(Self { locks, sessions })
    }
}
