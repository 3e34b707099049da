//! One member: its node, the application that reads its events, and its disk.

use allocation_counter::opt_out;
use gossip_core::broadcast::MessageId;
use gossip_core::internal::{ContactsExt as _, Heard, NodeAccessExt as _, NodeJournalExt as _, ReadinessExt as _};
use gossip_core::kv::Version;
use gossip_core::lifecycle::{Contacts, Readiness};
use gossip_core::{Config, DEFAULT_RELAY_LIMIT, Event, Identity, Instant, Lane, Node, SnapshotPieces, SnapshotSum};

use super::security::Credentials;
use super::setup::Options;
use super::views::Views;
use crate::network::DELAY;
use crate::subject::Subject;

/// The topic of the message that must arrive after the faults have ended.
pub(super) const LAST_TOPIC: &[u8] = b"last";
/// The length at which the journal is replaced by a snapshot.
const MAX_RECORDS: usize = 8;
/// A managed member writes its journal after this many turns, because its node keeps the changes until then.
const TURNS_PER_SAVE: u32 = 256;

pub(super) struct Member {
    pub(super) options: Options,
    pub(super) credentials: Credentials,
    pub(super) subject: Subject,
    /// The node's next deadline, as of its last turn.
    pub(super) due: Option<Instant>,
    /// Whether the process is stopped, so that it neither receives packets nor handles deadlines.
    pub(super) is_paused: bool,
    pub(super) paused_at: Instant,
    pub(super) reads_events: bool,
    pub(super) seen: Seen,
    pub(super) disk: Disk,
    lifecycle: Option<Lifecycle>,
    views: Option<Views>,
    turns: u32,
}

/// What the application remembers, for its later calls.
#[derive(Default)]
pub(super) struct Seen {
    pub(super) published: Option<MessageId>,
    pub(super) delivered: Option<MessageId>,
    pub(super) written: Option<Version>,
    pub(super) has_last_message: bool,
    /// The publisher of the latest gap, and the last sequence number in it.
    pub(super) gap: Option<(Identity, u64)>,
    /// The winning and the losing generation in the latest conflict of ids.
    pub(super) conflict: Option<[u64; 2]>,
    pub(super) has_left: bool,
    pub(super) has_merge_function: bool,
}

#[derive(Clone, Default)]
pub(super) struct Disk {
    pub(super) snapshot: Vec<u8>,
    pub(super) records: Vec<Vec<u8>>,
}

struct Lifecycle {
    contacts: Contacts<u64>,
    readiness: Readiness<u64>,
    has_new_contacts: bool,
}

/// The circumstances of one start of a member.
pub(super) struct Start {
    pub(super) now: Instant,
    pub(super) me: Identity,
    pub(super) addr: u64,
    pub(super) contacts: Vec<u64>,
}

impl Member {
    pub(super) fn start(start: &Start, options: Options, credentials: Credentials, mut disk: Disk) -> Self {
        let Start { now, me, addr, .. } = *start;
        let mut subject = Subject::start(|| {
            let new = if options.is_minimal { Node::minimal } else { Node::new };
            // A seed must never be reused, even by a run with the same identity.
            let mut seed = [addr as u8; 32];
            seed[..8].copy_from_slice(&(now.as_micros() ^ me.generation << 56).to_be_bytes());
            let config = Config { memory: options.budget, ..options.config.clone() };
            let mut node = new(me, addr, config, seed, now).expect("a valid configuration");
            node.handle_wall_clock(now, now.as_micros() / 1000);
            node.set_relay_limit(DEFAULT_RELAY_LIMIT);
            credentials.install(&mut node, now);
            node
        });
        disk.load(&mut subject, now, options.is_managed);

        let mut lifecycle = None;
        subject.run(|node| {
            if options.is_managed {
                let contacts = Contacts::new(start.contacts.iter().map(u64::to_string).collect(), now);
                let readiness = if addr % 2 == 0 {
                    Readiness::new(node, now)
                } else {
                    Readiness::for_member(node, false, addr % 4 == 1, now)
                };
                lifecycle = Some(Lifecycle { contacts, readiness, has_new_contacts: true });
            } else {
                start.contacts.iter().for_each(|contact| _ = node.join(now, *contact));
            }
        });
        let seen = Seen::default();
        Self {
            options,
            credentials,
            subject,
            due: Some(now),
            is_paused: false,
            paused_at: now,
            reads_events: true,
            seen,
            disk,
            lifecycle,
            views: None,
            turns: 0,
        }
    }

    pub(super) fn node(&self) -> &Node<u64> {
        self.subject.node()
    }

    /// Whether the member has handled all deadlines and events so far.
    pub(super) fn is_up_to_date(&self, now: Instant) -> bool {
        !self.is_paused && self.reads_events && self.due.is_none_or(|due| due > now)
    }

    /// Handles the deadlines that are due, and passes each outgoing packet to `send` and each event to `observe`.
    pub(super) fn turn(
        &mut self,
        now: Instant,
        mut send: impl FnMut(u64, Lane, &[u8]),
        mut observe: impl FnMut(&Node<u64>, &Event<u64>),
    ) {
        self.turns += 1;
        if self.options.is_managed && self.turns.is_multiple_of(TURNS_PER_SAVE) {
            self.save(now);
        }
        self.subject.drain(now, &mut send);
        self.read_events(now, &mut observe);
        if let Some(lifecycle) = self.lifecycle.as_mut().filter(|it| it.poll_timeout().is_some_and(|due| due <= now)) {
            self.subject.run(|node| lifecycle.advance(node, now));
            self.subject.drain(now, &mut send);
        }
        if self.node().poll_timeout().is_some_and(|due| due <= now) {
            self.subject.tick(now, send);
            self.read_events(now, &mut observe);
        }
        let held = self.subject.held();
        assert!(self.options.budget.is_none_or(|budget| held <= budget as i64), "{held} bytes exceed the budget");

        // The lifecycle advances only once in each turn.
        let lifecycle = self.lifecycle.as_ref().and_then(Lifecycle::poll_timeout).map(|due| due.max(now + DELAY));
        self.due = self.node().poll_timeout().into_iter().chain(lifecycle).min();
    }

    fn read_events(&mut self, now: Instant, observe: &mut impl FnMut(&Node<u64>, &Event<u64>)) {
        if !self.reads_events {
            return;
        }
        let Self { subject, seen, lifecycle, views, .. } = self;
        subject.read_events(|node, event| {
            opt_out(|| observe(node, event));
            views.iter_mut().for_each(|views| views.handle_event(event));
            if let Some(Lifecycle { contacts, readiness, .. }) = lifecycle {
                contacts.handle_event(node, now, event);
                readiness.handle_event(node, now, event);
            }
            match event {
                Event::Broadcast(message) => {
                    seen.delivered = Some(message.id);
                    seen.has_last_message |= message.topic() == LAST_TOPIC;
                    _ = (message.key(), message.payload_bytes());
                }
                Event::Gap { origin, last, .. } => seen.gap = Some((*origin, *last)),
                Event::Namesake { winner, loser, .. } => seen.conflict = Some([winner.generation, loser.generation]),
                Event::Left => seen.has_left = true,
                Event::Access => _ = node.take_newly_expelled(),
                _ => (),
            }
        });
    }

    /// Checks the application's views of the store. A member with a memory budget has no room for them.
    pub(super) fn check_views(&mut self, now: Instant) {
        if self.is_up_to_date(now) && self.options.budget.is_none() {
            self.subject.run(|node| self.views.get_or_insert_with(Views::new).check(node));
        }
    }

    /// Replaces the names of a managed member's contacts. A name that is not a number cannot be resolved.
    pub(super) fn set_contacts(&mut self, now: Instant, names: &[&str]) {
        let Some(Lifecycle { contacts, readiness, has_new_contacts }) = &mut self.lifecycle else { return };
        *has_new_contacts = true;
        self.subject.run(|_| {
            contacts.set(now, names.iter().copied().map(String::from).collect());
            readiness.expect_join();
        });
    }

    pub(super) fn inspect_lifecycle(&self, now: Instant) {
        let Some(Lifecycle { contacts, readiness, .. }) = &self.lifecycle else { return };
        for trouble in contacts.troubles(self.node(), now) {
            assert!(!trouble.to_string().is_empty() && !trouble.reason.hint().is_empty());
        }
        assert!(contacts.silent().count() <= contacts.names().count());
        _ = (contacts.has_missing(), contacts.poll_timeout(), readiness.poll_timeout());
        _ = (readiness.is_ready(), readiness.is_arriving(), readiness.is_copying(), readiness.knows_cluster());
        _ = (readiness.is_stranded(), readiness.has_failed(self.node(), now), readiness.has_heard(Heard::All));
    }

    /// Writes the node's state to its disk: a journal record if the member is managed, and otherwise a snapshot.
    pub(super) fn save(&mut self, now: Instant) {
        self.credentials.save(self.subject.node());
        if !self.options.is_managed {
            self.disk.snapshot = self.node().snapshot().to_vec();
            return;
        }

        let Self { subject, disk, .. } = self;
        if disk.records.len() >= MAX_RECORDS || subject.run(Node::shed_changes) {
            *disk = Disk { snapshot: snapshot_in_pieces(subject.node()), records: Vec::new() };
        }
        subject.run(|node| {
            let changes = node.has_changes().then(|| node.take_changes(now));
            let members = node.member_record(now);
            opt_out(|| disk.records.extend(changes.iter().chain([&members]).cloned()));
        });
    }

    /// Drops the node, and checks that it frees its memory.
    pub(super) fn stop(mut self) {
        self.subject.run(|_| drop((self.lifecycle.take(), self.views.take())));
        self.subject.stop();
    }
}

impl Lifecycle {
    /// Each call of [`Self::advance`] may send requests, so calling it for every packet would flood the network.
    fn poll_timeout(&self) -> Option<Instant> {
        let deadlines = [self.contacts.poll_timeout(), self.readiness.poll_timeout()];
        if self.has_new_contacts { Some(Instant::ZERO) } else { deadlines.into_iter().flatten().min() }
    }

    fn advance(&mut self, node: &mut Node<u64>, now: Instant) {
        self.has_new_contacts = false;
        self.contacts.handle_timeout(node, now);
        // A real resolver takes time, so a name that is due again waits for the next turn.
        let names: Vec<String> = std::iter::from_fn(|| self.contacts.poll_lookup()).collect();
        for name in names {
            let found = name.parse().map(|addr| vec![addr]).map_err(|_| "unknown host".to_owned());
            self.contacts.handle_resolved(node, now, &name, found);
        }
        self.readiness.advance(node, &self.contacts, now);
    }
}

impl Disk {
    /// Restores a new node. It may reject the data, because an input can damage it.
    fn load(&mut self, subject: &mut Subject, now: Instant, has_journal: bool) {
        subject.expect_snapshot(self.snapshot.len() + self.records.iter().map(Vec::len).sum::<usize>());
        let needs_snapshot = subject.run(|node| {
            if !has_journal {
                _ = node.restore(now, &self.snapshot);
                return false;
            }
            let mut recovery = node.recover(now);
            if self.snapshot.is_empty() || recovery.snapshot(&mut self.snapshot.chunks(100).map(Vec::from)).is_ok() {
                _ = self.records.iter().try_for_each(|record| recovery.record(record).map(drop));
            }
            recovery.finish()
        });
        if needs_snapshot {
            *self = Self { snapshot: snapshot_in_pieces(subject.node()), records: Vec::new() };
        }
    }
}

fn snapshot_in_pieces(node: &Node<u64>) -> Vec<u8> {
    let mut pieces = SnapshotPieces::new();
    let mut bytes = Vec::new();
    while node.snapshot().piece(&mut pieces, 200, &mut bytes) {}
    let (at, count) = pieces.count();
    bytes[at as usize..][..count.len()].copy_from_slice(&count);

    let mut sum = SnapshotSum::default();
    sum.add(&bytes);
    bytes.extend(sum.finish());
    bytes
}
