//! Locks and elections: claims that wait in order, and end when their member is silent for too long.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use gossip_core::NodeId;

use super::{Change, Reply, Tokens};
use crate::wire::bytes::{Put, Reader};

/// Milliseconds for which a member may be silent before its claims end. They are counted from the moment when it asked for
/// its last [`super::Command::Renew`]: once they are over, it must act as if it had lost its claims.
pub const LEASE_MS: u64 = 10_000;
/// Maximum length of a name or a note.
const MAX_TEXT: usize = 256;
/// Maximum number of claims.
const MAX_CLAIMS: usize = 16_384;

/// The kind of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A lock, which protects something.
    Lock,
    /// A role, which one of its candidates has.
    Role,
}

/// The name of a lock or of a role.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name {
    /// Locks and roles may have equal names.
    pub kind: Kind,
    /// The name.
    pub text: String,
}

/// Tells claims apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClaimId {
    /// The member that made the claim.
    pub member: NodeId,
    /// The generation of its program.
    pub life: u64,
    /// Number of the claim among those of this generation.
    pub number: u64,
}

/// Somebody who has a lock or waits for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The claim.
    pub id: ClaimId,
    /// The decided time of the claim, in milliseconds.
    pub since: u64,
    /// A note for people.
    pub note: String,
}

/// A lock that somebody has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lock {
    /// The fencing token of the holder.
    pub token: u64,
    /// The holder, and after it those that wait, in order.
    pub claims: VecDeque<Claim>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Session {
    life: u64,
    until: u64,
    claims: usize,
}

/// All locks and roles that somebody has.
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
        let text = reader.text().filter(|text| (1..=MAX_TEXT).contains(&text.len()))?.to_owned();
        Some(Self { kind, text })
    }
}

impl Locks {
    /// All locks and roles that somebody has, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&Name, &Lock)> {
        self.locks.iter()
    }

    /// A lock or role that somebody has.
    pub fn get(&self, name: &Name) -> Option<&Lock> {
        self.locks.get(name)
    }

    /// The generation under which a member has its session.
    pub(super) fn life(&self, member: NodeId) -> Option<u64> {
        self.sessions.get(&member).map(|session| session.life)
    }

    pub(super) fn claim(
        &mut self,
        clock: u64,
        id: ClaimId,
        name: Name,
        note: String,
        tokens: &mut Tokens<'_>,
        events: &mut Vec<Change>,
    ) -> Reply {
        if note.len() > MAX_TEXT {
            return Reply::Invalid;
        }
        if self.renew(clock, id.member, id.life, tokens, events) != Reply::Done(0) {
            return Reply::Unknown;
        }
        if self.sessions.values().map(|session| session.claims).sum::<usize>() >= MAX_CLAIMS {
            return Reply::Full;
        }
        let waiting = self.locks.get_mut(&name);
        if waiting.as_ref().is_some_and(|lock| lock.claims.iter().any(|claim| claim.id == id)) {
            return Reply::Invalid;
        }
        self.sessions.entry(id.member).and_modify(|session| session.claims += 1);
        let claim = Claim { id, since: clock, note };
        if let Some(lock) = waiting {
            lock.claims.push_back(claim);
            return Reply::Done(0);
        }
        let token = tokens.next();
        events.push(Change::Granted { name: name.clone(), claim: id, token });
        self.locks.insert(name, Lock { token, claims: VecDeque::from([claim]) });
        Reply::Done(token)
    }

    /// Ends a claim. It also shows that the member lives.
    pub(super) fn release(
        &mut self,
        clock: u64,
        id: ClaimId,
        name: &Name,
        tokens: &mut Tokens<'_>,
        events: &mut Vec<Change>,
    ) -> Reply {
        if self.renew(clock, id.member, id.life, tokens, events) != Reply::Done(0) {
            return Reply::Unknown;
        }
        let Some(lock) = self.locks.get(name) else { return Reply::Unknown };
        if !lock.claims.iter().any(|claim| claim.id == id) {
            return Reply::Unknown;
        }
        self.end(name, |claim| claim.id == id, false, tokens, events);
        Reply::Done(0)
    }

    /// Notes that a member lives. The claims of its earlier generations end.
    pub(super) fn renew(
        &mut self,
        clock: u64,
        member: NodeId,
        life: u64,
        tokens: &mut Tokens<'_>,
        events: &mut Vec<Change>,
    ) -> Reply {
        match self.sessions.get(&member) {
            Some(session) if session.life > life => return Reply::Unknown,
            Some(session) if session.life < life => self.end_session(member, tokens, events),
            _ => {}
        }
        let session = self.sessions.entry(member).or_insert(Session { life, until: 0, claims: 0 });
        session.until = clock.saturating_add(LEASE_MS);
        Reply::Done(0)
    }

    pub(super) fn expire(&mut self, clock: u64, tokens: &mut Tokens<'_>, events: &mut Vec<Change>) {
        let silent: Vec<NodeId> =
            self.sessions.iter().filter(|(_, session)| session.until <= clock).map(|(member, _)| *member).collect();
        silent.into_iter().for_each(|member| self.end_session(member, tokens, events));
    }

    /// A member without claims has nothing that could end, so it causes no decisions.
    pub(super) fn deadline(&self) -> Option<u64> {
        self.sessions.values().filter(|session| session.claims > 0).map(|session| session.until).min()
    }

    fn end_session(&mut self, member: NodeId, tokens: &mut Tokens<'_>, events: &mut Vec<Change>) {
        let is_theirs = |claim: &Claim| claim.id.member == member;
        let locks = self.locks.iter().filter(|(_, lock)| lock.claims.iter().any(is_theirs));
        let names: Vec<Name> = locks.map(|(name, _)| name.clone()).collect();
        names.iter().for_each(|name| self.end(name, is_theirs, true, tokens, events));
        self.sessions.remove(&member);
    }

    /// Ends claims to a lock, and gives it to the next one that waits if it is free then.
    fn end(
        &mut self,
        name: &Name,
        ends: impl Fn(&Claim) -> bool,
        expired: bool,
        tokens: &mut Tokens<'_>,
        events: &mut Vec<Change>,
    ) {
        let Some(lock) = self.locks.get_mut(name) else { return };
        let holder = lock.claims.front().map(|claim| claim.id);
        lock.claims.retain(|claim| {
            let ends = ends(claim);
            if ends {
                self.sessions.entry(claim.id.member).and_modify(|session| session.claims -= 1);
                events.push(Change::Ended { name: name.clone(), claim: claim.id, expired });
            }
            !ends
        });
        match lock.claims.front().map(|claim| claim.id) {
            None => _ = self.locks.remove(name),
            Some(next) if holder != Some(next) => {
                lock.token = tokens.next();
                events.push(Change::Granted { name: name.clone(), claim: next, token: lock.token });
            }
            Some(_) => {}
        }
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.put_integer(self.sessions.len() as u64);
        for (member, session) in &self.sessions {
            out.put_node(*member);
            out.put_integer(session.life);
            out.put_integer(session.until);
        }
        out.put_integer(self.locks.len() as u64);
        for (name, lock) in &self.locks {
            name.write(out);
            out.put_integer(lock.token);
            out.put_integer(lock.claims.len() as u64);
            for claim in &lock.claims {
                out.put_node(claim.id.member);
                [claim.id.life, claim.id.number, claim.since].into_iter().for_each(|field| out.put_integer(field));
                out.put_block(claim.note.as_bytes());
            }
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let mut sessions = BTreeMap::new();
        for _ in 0..reader.count(18)? {
            sessions.insert(reader.node()?, Session { life: reader.integer()?, until: reader.integer()?, claims: 0 });
        }
        let mut locks = BTreeMap::new();
        for _ in 0..reader.count(4)? {
            let (name, token) = (Name::read(reader)?, reader.integer()?);
            let mut claims = VecDeque::new();
            for _ in 0..reader.count(20)? {
                let id = ClaimId { member: reader.node()?, life: reader.integer()?, number: reader.integer()? };
                sessions.get_mut(&id.member)?.claims += 1;
                claims.push_back(Claim { id, since: reader.integer()?, note: reader.text()?.to_owned() });
            }
            locks.insert(name, Lock { token, claims });
        }
        Some(Self { locks, sessions })
    }
}
