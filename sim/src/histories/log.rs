//! Performs the writes to one key, and logs them together with the values observed on each member.

use std::time::Duration;

use gossip_core::kv::{Content, KvError, Scope, Version, VersionAllocator, WriteOptions};
use gossip_core::{Instant, Node, NodeId};

use super::contact::Contact;
use super::purges::Purge;
use super::report::{Report, Verdict, Violation, seconds};
use super::retention::Guard;
use super::transients::Repair;
use super::values::{Bits, Dot, Kind, blob, decode, list, numbers};

/// The deadline of a key without a TTL.
pub(super) const NEVER: Instant = Instant::from_micros(1 << 60);

#[derive(Clone, Copy, Debug)]
pub(super) enum Operation {
    /// Sets a value, adds an element, or counts.
    Add(Kind),
    /// Removes the element that this write has added.
    RemoveElement(Kind, usize),
    RemoveField(Kind),
    /// Changes only the TTL.
    Renew,
    Delete,
}

pub(super) struct Write {
    pub(super) bit: Bits,
    pub(super) author: NodeId,
    pub(super) version: Version,
    dot: Option<Dot>,
    /// The type of the content that the write adds, if it adds any.
    pub(super) adds: Option<Kind>,
    pub(super) deadline: Instant,
    /// The total length of the pauses that may have delayed the write. A TTL counts from the time a packet is read.
    pub(super) delay: Duration,
    /// Whether the key was visible after the write.
    pub(super) is_visible: bool,
    /// The content after the write.
    pub(super) keeps: Bits,
    /// The content that the writer saw and removed.
    pub(super) deletes: Bits,
    /// The expired content that the write may have removed unseen.
    pub(super) may_delete: Bits,
    /// The part of `may_delete` that the write is allowed to remove, even if another member has renewed it.
    pub(super) may_lose: Bits,
    /// The content that the writer had shown earlier, but no longer at the write.
    pub(super) dropped: Bits,
    /// The part of `dropped` that another member could still show.
    pub(super) dropped_early: Bits,
    /// If the writer showed no key, a lower bound on the writes that it had applied. Otherwise none.
    pub(super) starts_after: Bits,
    /// A lower bound on the writes that this one covers, itself included.
    pub(super) covers: Bits,
    /// An upper bound on the same.
    pub(super) may_cover: Bits,
    /// `covers`, and the writes that were superseded before this one.
    pub(super) follows: Bits,
    /// The writes that some member held as the key's last ones together with this one.
    pub(super) merged_with: Bits,
    /// The time from which no member held this write as one of the key's last.
    pub(super) superseded_at: Instant,
}

/// A key as a member shows it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Reading {
    pub(super) content: Bits,
    /// The writes that no other write covers.
    pub(super) heads: Bits,
    /// `None` if the key is not visible.
    pub(super) deadline: Option<Instant>,
}

/// A key's history on one member. It is reset when the member loses its disk.
#[derive(Clone, Copy, Default)]
pub(super) struct Replica {
    /// Whether the member has started, and has not lost its disk since.
    pub(super) exists: bool,
    pub(super) reading: Reading,
    /// All content that the member has shown.
    shown: Bits,
    /// A lower bound on the writes that the member has applied.
    pub(super) applied: Bits,
    /// The writes that a chain of packets could have brought here.
    pub(super) reachable: Bits,
    /// The content that the member has deleted itself.
    pub(super) deleted: Bits,
    /// The content that the member held until its deletion arrived.
    pub(super) saw_deleted: Bits,
    pub(super) contact: Contact,
    pub(super) guard: Guard,
    pub(super) repair: Repair,
}

pub(super) struct KeyLog {
    pub(super) name: String,
    /// The key's type, or the types of a map's fields.
    pub(super) kinds: Vec<Kind>,
    /// The TTLs from which each write draws one.
    pub(super) ttls: &'static [Option<Duration>],
    pub(super) writes: Vec<Write>,
    pub(super) replicas: Vec<Replica>,
    /// The deleted content whose deletion some member has garbage-collected.
    pub(super) reclaimed: Bits,
    /// The writes that a member had applied when it left.
    departed: Bits,
    /// The part of `reclaimed` that such a write has continued, unknown to the member that collected the deletion.
    pub(super) continued: Bits,
    /// The writes whose expiry some member did not have to remember.
    pub(super) unretained: Bits,
    /// The content that a member could take for a stale copy, because it had forgotten all other members that show it.
    pub(super) presumed_stale: Bits,
    pub(super) purges: Vec<Purge>,
}

impl KeyLog {
    pub(super) fn new(name: String, kinds: Vec<Kind>, ttls: &'static [Option<Duration>], members: usize) -> Self {
        Self {
            name,
            kinds,
            ttls,
            writes: Vec::new(),
            replicas: vec![Replica::default(); members],
            reclaimed: 0,
            departed: 0,
            continued: 0,
            unretained: 0,
            presumed_stale: 0,
            purges: Vec::new(),
        }
    }

    pub(super) fn is_map(&self) -> bool {
        self.kinds.len() > 1
    }

    /// The writes that meet a condition.
    pub(super) fn select(&self, condition: impl Fn(&Write) -> bool) -> Bits {
        self.writes.iter().filter(|write| condition(write)).fold(0, |bits, write| bits | write.bit)
    }

    /// The union of one field of some writes.
    pub(super) fn union(&self, writes: Bits, field: impl Fn(&Write) -> Bits) -> Bits {
        self.writes.iter().filter(|write| writes & write.bit != 0).fold(0, |bits, write| bits | field(write))
    }

    /// The content of one type that a member shows.
    pub(super) fn content_of(&self, member: usize, kind: Kind) -> Bits {
        self.replicas[member].reading.content & self.select(|write| write.adds == Some(kind))
    }

    pub(super) fn handle_packet(&mut self, now: Instant, from: usize, to: usize, receiver: &Node<u64>) {
        self.replicas[to].reachable |= self.replicas[from].reachable;
        self.replicas[to].contact.handle_packet(now, receiver);
    }

    pub(super) fn handle_start(&mut self, member: usize) {
        let before_start = self.select(|_| true);
        let replica = &mut self.replicas[member];
        replica.contact = Contact::default();
        replica.guard.release();
        replica.guard.before_start = before_start;
        self.unretained |= replica.applied;
    }

    /// The member's queued packets may carry any write that had not expired when its pause began.
    pub(super) fn handle_resume(&mut self, now: Instant, pause: Duration) {
        for write in self.writes.iter_mut().filter(|write| write.last_expiry(write.deadline) + pause > now) {
            write.delay += pause;
        }
    }

    pub(super) fn handle_leave(&mut self, member: usize) {
        self.departed |= self.replicas[member].applied;
    }

    pub(super) fn handle_lost_disk(&mut self, member: usize) {
        // Its packets may still be in flight.
        self.replicas[member] = Replica { reachable: self.replicas[member].reachable, ..Replica::default() };
    }

    /// Reads and checks the key at a member. The node's clock must be at `now`.
    pub(super) fn observe(&mut self, now: Instant, member: usize, node: &Node<u64>, report: &mut Report) {
        self.replicas[member].exists = true;
        let before = self.replicas[member].reading;
        let reading = match self.read(now, node) {
            Ok(reading) => reading,
            Err(part) => {
                return report.add(now, &self.name, Verdict::new(Violation::Garbage, format!("m{member} has {part}")));
            }
        };

        self.note_purges(member, &node.kv().versions(Scope::Shared, self.name.as_bytes()), reading);
        if reading != before {
            numbers(reading.heads).for_each(|number| self.writes[number].merged_with |= reading.heads);
            report.note(now, Some(&self.name), format!("    m{member} {}", describe(reading)));
            let applied = self.union(reading.heads, |write| write.covers);
            let deleted = self.union(applied, |write| write.deletes);
            if before.heads & !applied != 0 {
                self.note_reclaimed(member);
            }
            let replica = &mut self.replicas[member];
            replica.reading = reading;
            replica.shown |= reading.content;
            replica.applied |= applied;
            if before.deadline > Some(now) {
                replica.saw_deleted |= before.content & !reading.content & deleted;
            }
            self.note_agreement(now);
            if let Some(verdict) = self.check_guard(now, member, node) {
                report.add(now, &self.name, verdict);
            }
        }
        let mut verdicts = self.check_reading(now, member);
        self.tolerate_transients(now, member, &mut verdicts);
        for verdict in verdicts {
            report.add(now, &self.name, verdict);
        }
    }

    fn read(&self, now: Instant, node: &Node<u64>) -> Result<Reading, String> {
        let versions = node.kv().versions(Scope::Shared, self.name.as_bytes());
        let heads = self.select(|write| versions.contains(&write.version));
        let Some(holding) = node.kv().key(Scope::Shared, self.name.as_bytes()) else {
            return Ok(Reading { heads, ..Reading::default() });
        };

        let content = decode(&holding.content(), &|dot| self.writes.iter().position(|write| write.dot == Some(dot)))?;
        if content & !self.select(|write| write.adds.is_some()) != 0 {
            return Err(format!("the count {content}"));
        }
        Ok(Reading { content, heads, deadline: Some(holding.expires_in().map_or(NEVER, |ttl| now + ttl)) })
    }

    /// Records that a member has dropped one of the key's last writes without a successor in the log.
    fn note_reclaimed(&mut self, member: usize) {
        let applied = self.replicas[member].applied;
        let deleted = self.union(applied, |write| write.deletes);
        self.reclaimed |= deleted;

        let is_count = |write: &Write| write.adds.is_some_and(Kind::is_count);
        let missed = self.select(is_count) & self.departed & !applied;
        let own_counts = |addition: &Write| self.select(|write| is_count(write) && write.author == addition.author);
        self.continued |= deleted & self.union(missed, |addition| addition.keeps & own_counts(addition));
    }

    /// The last write supersedes the others once it follows them all, and all members hold it.
    fn note_agreement(&mut self, now: Instant) {
        let Some((last, earlier)) = self.writes.split_last_mut() else { return };
        let is_agreed = self.replicas.iter().all(|replica| !replica.exists || replica.reading.heads == last.bit);
        if is_agreed && earlier.iter().all(|write| last.follows & write.bit != 0) {
            for write in earlier {
                write.superseded_at = write.superseded_at.min(now);
            }
        }
    }

    /// Makes a write, and checks its local result. The member must have been observed at `now`.
    pub(super) fn write(
        &mut self,
        now: Instant,
        member: usize,
        node: &mut Node<u64>,
        operation: Operation,
        ttl: Option<Duration>,
        report: &mut Report,
    ) {
        let number = self.writes.len();
        report.note(now, Some(&self.name), format!("m{member} WRITES {number}: {operation:?}, TTL {ttl:?}"));
        let protected = self.protected_content(now, member, node);
        let (version, dot) = match self.apply(now, node, operation, ttl) {
            Ok(written) => written,
            Err(error) => return report.add(now, &self.name, refusal(member, node, error)),
        };
        report.outcome.writes += 1;

        let replica = self.replicas[member];
        let bit = 1 << number;
        let adds = if let Operation::Add(kind) = operation { Some(kind) } else { None };
        let deletes = self.deleted_by(member, operation);
        let dropped = replica.shown & !replica.reading.content;
        let covers = bit | self.union(replica.reading.heads, |write| write.covers);
        let may_delete = self.hidden_content(now, member, version.node);
        self.writes.push(Write {
            bit,
            author: version.node,
            version,
            dot,
            adds,
            deadline: ttl.map_or(NEVER, |ttl| now + ttl),
            delay: Duration::ZERO,
            is_visible: node.kv().key(Scope::Shared, self.name.as_bytes()).is_some(),
            keeps: (replica.reading.content & !deletes) | adds.map_or(0, |_| bit),
            deletes,
            may_delete,
            may_lose: may_delete & !protected,
            dropped,
            dropped_early: dropped & self.unexpired_content(now),
            starts_after: if replica.reading.deadline.is_none() { replica.applied } else { 0 },
            covers,
            may_cover: bit | replica.reachable,
            follows: covers | self.select(|write| write.superseded_at <= now),
            merged_with: 0,
            superseded_at: NEVER,
        });
        self.replicas[member].reachable |= bit;
        self.replicas[member].deleted |= deletes;

        self.observe(now, member, node, report);
        // `observe` has reported a value that cannot be read.
        if let Some(verdict) = self.check_write(member, number).filter(|_| self.read(now, node).is_ok()) {
            report.add(now, &self.name, verdict);
        }
    }

    fn deleted_by(&self, member: usize, operation: Operation) -> Bits {
        match operation {
            Operation::Add(kind) if kind.replaces() => self.content_of(member, kind),
            Operation::Add(_) | Operation::Renew => 0,
            Operation::RemoveElement(_, number) => 1 << number,
            Operation::RemoveField(kind) => self.content_of(member, kind),
            Operation::Delete => self.replicas[member].reading.content,
        }
    }

    fn apply(
        &self,
        now: Instant,
        node: &mut Node<u64>,
        operation: Operation,
        ttl: Option<Duration>,
    ) -> Result<(Version, Option<Dot>), KvError> {
        let key = self.name.as_bytes();
        let number = self.writes.len();
        // An update without a TTL removes the key's TTL, as a plain write does.
        let options = WriteOptions { expires: ttl.or(Some(WriteOptions::NEVER)), expect: None };
        let mut kv = node.kv_mut(now);
        let stamp = kv.stamp();
        let mut update = |kind: Kind, change: &dyn Fn(&mut Content, &mut VersionAllocator<'_>) -> Option<Dot>| {
            kv.update_with(Scope::Shared, key, &options, |content, pen| {
                if self.is_map() { content.map().update(pen, kind.field(), change) } else { change(content, pen) }
            })
        };

        match operation {
            Operation::Add(Kind::Register) if !self.is_map() => {
                let options = WriteOptions { expires: ttl, ..options };
                Ok((kv.set_with(Scope::Shared, key, &blob(number), &options)?, None))
            }
            Operation::Add(kind) => update(kind, &|content, pen| kind.add(content, pen, stamp, number)),
            Operation::RemoveElement(kind, element) => update(kind, &|content, pen| {
                kind.remove(content, pen, element);
                None
            }),
            Operation::RemoveField(kind) => kv.update_with(Scope::Shared, key, &options, |content, pen| {
                content.map().remove(pen, &kind.field());
                None
            }),
            Operation::Renew => kv.update_with(Scope::Shared, key, &options, |_, _| None),
            Operation::Delete => Ok((kv.delete(Scope::Shared, key)?, None)),
        }
    }

    pub(super) fn writes_in(&self, bits: Bits) -> impl Iterator<Item = &Write> {
        numbers(bits).map(|number| &self.writes[number])
    }
}

pub(super) fn refusal(member: usize, node: &Node<u64>, error: KvError) -> Verdict {
    let visible = node.kv().len();
    let tombstones = node.kv().tombstones();
    Verdict::new(Violation::Refused, format!("m{member} has {visible} keys and {tombstones} tombstones: {error}"))
}

pub(super) fn describe(reading: Reading) -> String {
    let heads = list(reading.heads);
    match reading.deadline {
        None => format!("shows no key, heads {heads}"),
        Some(at) if at == NEVER => format!("shows {} without a TTL, heads {heads}", list(reading.content)),
        Some(at) => format!("shows {} until {}, heads {heads}", list(reading.content), seconds(at)),
    }
}
