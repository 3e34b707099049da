//! The replicated key-value store. Every member holds all keys, and any member can write without coordination.
//!
//! A new write is pushed to the other members. *Anti-entropy* repairs what they miss: probes carry a hash of the store,
//! its *fingerprint*, and two members whose fingerprints differ exchange the writes that one of them lacks.
//!
//! - An *item* is all that a member knows of one key: its content, the writes that made it, and its expiry time.
//! - A *tombstone* is the item of a deleted key. A *hidden* key is a typed one that has expired. Both are *remains*.
//! - A *writer* is one run, or [generation](crate::membership), of a member. It numbers its writes with a counter.
//! - A *dot*, or [`Version`], names one write by its writer and counter.
//! - The *causal context* is the set of all dots that a member has seen. A write that is in the context but not in the
//!   store was overwritten or deleted, and is not accepted again, unless the member *doubts* it: see `forget`.
//! - The *heads* of a key are its writes that no later write has replaced. There are several only after concurrent
//!   writes.
//! - A key *shows* a write if the write is one of its heads, or still contributes to its content.
//!
//! The types of values and contexts come from `gossip-crdt`. `gossip-reconcile` finds the keys in which two members
//! differ.

mod data;
mod error;
mod facade;
mod forget;
mod large;
mod own;
mod persist;
mod repair;
mod reports;
mod retire;
mod sending;
#[cfg(all(test, feature = "broadcast", feature = "values"))]
mod tests;
mod version;
mod write;

pub use gossip_crdt as crdt;
pub use gossip_reconcile::Way;

pub use data::content::{Blob, Content, Typed};
pub use error::KvError;
pub use facade::{Entry, Holding, Kv, Merge};
pub use persist::Writes;
pub(crate) use persist::{Persisted, Position, Replay, SnapshotCursor, Tracking};
pub use repair::catch_up::CatchUp;
#[cfg(feature = "reports")]
pub use reports::acks::{Acks, Quorum};
#[cfg(feature = "reports")]
pub use reports::report::{Cost, Diff, DiffId, Difference, End};
pub use retire::Writers;
pub(crate) use sending::hand_over::WriteHandOver;
pub use version::{KvEvent, Pen, Scope, Version};
pub use write::{Expect, KvMut, WriteOptions};

use alloc::boxed::Box;
use alloc::vec::Vec;

use gossip_collections::BTreeSet;
use gossip_crdt::{Clock, Dot};

use self::data::context::{Context, encode_beyond};
use self::data::key::Key;
use self::data::stable::Stability;
use self::data::store::Store;
use self::forget::doubts::Doubts;
use self::forget::inquiry::{self, Inquirer};
use self::forget::renewals::Contact;
use self::forget::retention::Retention;
use self::large::fetch::Fetching;
use self::large::parts::Serving;
use self::own::run::RunKeys;
use self::own::signed::OwnKeys;
use self::repair::arrival::Frame;
use self::repair::catch_up::CatchingUp;
use self::repair::compare::{self, Comparison};
use self::repair::frames_in_flight::FramesInFlight;
use self::repair::futile::Stalemates;
use self::repair::partial::PartialView;
use self::repair::pull::{Pull, Span};
use self::repair::steady::SteadyWrites;
use self::repair::sync::{DeltaIntent, MAX_BEYOND};
use self::reports::acks::Awaiting;
use self::retire::Retiring;
use self::retire::roll_call::PROBE;
use self::sending::push::RumourQueue;
#[cfg(feature = "broadcast")]
use self::sending::spread;
#[cfg(feature = "broadcast")]
pub(crate) use self::sending::spread::TOPIC;
use self::version::{Salts, generation_of, writer_of};
use crate::config::KvConfig;
use crate::identity::{Identity, NodeId};
use crate::lane::Lane;
use crate::peer::Peer;
use crate::protocol::{Cx, Intents, Protocol, Source, Target, Urgency};
use crate::time::{Instant, earliest};
use crate::wire::kv::{Fetch, Receipt, Section, Seen};
use crate::wire::{ClusterKey, Item as _, Writer, tag};

/// Maximum number of packets that the key-value store queues for sending.
const MAX_QUEUED_INTENTS: usize = 1024;
/// The size up to which a key from another member is accepted, as a multiple of `kv.max_value`. Merged concurrent writes
/// can make a key larger than one write may be.
const MAX_ITEM_SIZE_FACTOR: usize = 8;

/// The purpose of a queued packet. The packet is encoded only when it is sent, so it carries the latest state.
#[derive(Clone, Debug)]
pub(crate) enum Intent {
    /// Push recent writes to a random member.
    Push,
    /// Send a page of the causal context, so that the receiver can tell which writes either side lacks.
    Context {
        /// Whether the page responds to a page from the receiver.
        reply: bool,
        /// The range of writers that the page covers.
        span: Span,
    },
    /// Send writes that the receiver has not seen.
    Delta(DeltaIntent),
    /// Send this member the writes for which the application awaits its acknowledgement, and request that.
    #[cfg(feature = "reports")]
    RequestAck(NodeId),
    /// Ask the receiver which writes of this writer it has seen.
    RequestReceipt(Identity),
    /// Tell the receiver which writes of this writer this node has seen.
    Receipt(Identity),
    /// Send the next message of a key-by-key comparison with the receiver.
    Compare(compare::Intent),
    /// Request parts of a key that is too large for one packet.
    Fetch(Fetch),
    /// Send the parts of large keys that the receiver has requested.
    Parts,
    /// Ask a question before something is forgotten, or answer one.
    Inquiry(inquiry::Intent),
}

impl Urgency for Intent {
    /// Sends pushes after all other packets. Otherwise a member that forwards many writes would rarely get to request
    /// those that it lacks.
    fn rank(&self) -> usize {
        usize::from(matches!(self, Self::Push))
    }
}

/// This node's replica of the key-value store, and the state of the protocols that keep it up to date.
#[derive(Debug)]
pub(crate) struct KvState<P> {
    /// The packets that wait to be sent.
    intents: Intents<P, Intent>,
    /// The keys with their values, and the tombstones of deleted keys.
    pub(crate) store: Store,
    /// The set of all writes that this node has seen.
    context: Context,
    /// The keys whose remaining lifetime was shortened by the time that this node was off, measured by its wall clock.
    /// That clock may be wrong, so their expiry here must not delete other members' writes elsewhere.
    expiring_by_date: BTreeSet<Key>,
    /// The seen writes whose end this node cannot prove, and its search for that proof.
    doubts: Doubts,
    inquirer: Inquirer<P>,
    /// Limits the memory of hidden keys, and schedules their removal.
    retention: Retention,
    /// Tells whether this node may have missed the renewal of a key.
    contact: Contact,
    /// Frees the room of deleted counters.
    #[cfg(feature = "values")]
    purger: forget::counters::Purger,
    /// The writes that exceed this node's limits.
    partial: PartialView,
    /// The own keys that end with the run of their owner.
    run_keys: RunKeys,
    steady_writes: SteadyWrites,
    #[cfg(feature = "broadcast")]
    early_changes: large::early::EarlyChanges,
    /// The hybrid logical clock whose timestamps decide between concurrent values.
    clock: Clock,
    /// Time of the last `ClockSkew` event.
    skew_reported_at: Option<Instant>,
    /// The random bits of this process's writers.
    salts: Salts,
    /// The writer and counter of this node's latest write. The counter is 0 before the first write.
    last_write: Dot<Identity>,
    /// Another member is known to have this node's writes up to this counter.
    confirmed_through: u64,
    /// The progress of catching up with the keys of one chosen member, if the application has asked for that.
    catching_up: Option<Box<CatchingUp<P>>>,
    /// Whether this node's probes announce that it is still joining, and so may lack keys.
    pub(crate) is_joining: bool,
    /// The writes that wait to be pushed to random members, if the broadcast tree is not in use.
    rumours: RumourQueue,
    /// The send timer: when the next new writes go out, as broadcast messages or as rumours.
    push_at: Option<Instant>,
    #[cfg(feature = "broadcast")]
    broadcast_progress: spread::BroadcastProgress,
    /// This node's anti-entropy requests: the one in flight, and the next one.
    pull: Pull<P>,
    /// The differences to other members that anti-entropy has not changed.
    stalemates: Stalemates,
    /// Counts the received context pages that showed a different store but few missing writes. Every so many of them
    /// start a key-by-key comparison.
    mismatched_pages: u32,
    /// The last anti-entropy response that went to each member over a stream, to notice if it is lost or late.
    frames_in_flight: FramesInFlight<P>,
    /// The key-by-key comparison that this node has started with another member.
    comparison: Comparison<P>,
    /// The large keys that this node is downloading in parts.
    fetching: Fetching<P>,
    /// Other members' requests for parts of large keys.
    serving: Serving<P>,
    /// Tracks which writes every member is known to have seen.
    stability: Stability,
    /// Retires the writers that are gone.
    retiring: Retiring,
    /// The writes for which the application awaits acknowledgements from other members.
    awaiting: Awaiting,
    /// Signs and verifies the values of keys that only their owner may write.
    own: OwnKeys,
    /// The application's functions for combining concurrent values, each with the key prefix that it applies to.
    merge_functions: Vec<(Vec<u8>, Merge)>,
    /// Tracks the changes for the next record of the journal on disk. `None` if the node keeps no journal.
    pub(crate) tracking: Option<Box<Tracking>>,
}

impl<P: Peer> KvState<P> {
    pub(crate) fn new(now: Instant, config: &KvConfig, hashes: &ClusterKey, writer_salt: u16) -> Self {
        let placeholder_writer = Identity::new(NodeId::from_bytes([0; 16]), 0);
        Self {
            intents: Intents::new(MAX_QUEUED_INTENTS),
            store: Store::new(hashes, config.max_entries),
            context: Context::default(),
            clock: Clock::new(u64::try_from(config.max_clock_drift.as_millis()).unwrap_or(u64::MAX)),
            expiring_by_date: BTreeSet::new(),
            doubts: Doubts::new(usize::MAX),
            inquirer: Inquirer::new(now),
            retention: Retention::new(now),
            contact: Contact::default(),
            #[cfg(feature = "values")]
            purger: forget::counters::Purger::default(),
            partial: PartialView::default(),
            run_keys: RunKeys::default(),
            steady_writes: SteadyWrites::default(),
            #[cfg(feature = "broadcast")]
            early_changes: large::early::EarlyChanges::default(),
            skew_reported_at: None,
            salts: Salts { first: writer_salt, current: writer_salt },
            last_write: Dot::new(placeholder_writer, 0),
            confirmed_through: 0,
            catching_up: None,
            is_joining: false,
            rumours: RumourQueue::default(),
            push_at: None,
            #[cfg(feature = "broadcast")]
            broadcast_progress: spread::BroadcastProgress::new(placeholder_writer),
            pull: Pull::new(now),
            stalemates: Stalemates::default(),
            mismatched_pages: 0,
            frames_in_flight: FramesInFlight::new(),
            comparison: Comparison::default(),
            fetching: Fetching::default(),
            serving: Serving::default(),
            stability: Stability::default(),
            retiring: Retiring::new(now),
            awaiting: Awaiting::default(),
            own: OwnKeys::default(),
            merge_functions: Vec::new(),
            tracking: None,
        }
    }

    /// Returns the read-only view of the store that the application uses.
    pub(crate) fn facade(&self, now: Instant) -> Kv<'_> {
        Kv::new(self, now)
    }

    /// Returns a hash that is equal on two members that have seen the same writes and hold the same keys.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.context.fingerprint() ^ self.store.fingerprint().rotate_left(32)
    }

    /// Whether this node has keys to purge, or writes of its own to make. Write access begins with that work.
    pub(crate) fn is_upkeep_due(&self, now: Instant) -> bool {
        #[cfg(feature = "values")]
        if self.purger.is_due(now) {
            return true;
        }
        self.is_retirement_due(now) || self.run_keys.is_due(now) || self.retention.is_due(self.store.remains(), now)
    }

    /// Number of writes that this node has seen.
    pub(crate) fn writes_seen(&self) -> u64 {
        self.context.writes()
    }

    /// Returns the highest counter that this node has used or seen for `writer`, or 0 if there is none.
    fn last_counter(&self, writer: Identity) -> u64 {
        let last_seen = self.context.last(writer);
        if self.last_write.writer == writer { self.last_write.counter.max(last_seen) } else { last_seen }
    }

    /// Returns the identity that this node's writes carry: `me`, with this process's random bits in the generation.
    fn writer_identity(&self, me: Identity) -> Identity {
        writer_of(me, self.salts.current)
    }

    /// Checks another member's report that `writer` has made writes up to `counter`.
    ///
    /// The report may name writes that this process has not made, under this node's id and its generation or a later
    /// one. Then the node has lost its state, or was started twice. It moves to a higher generation, so that no version
    /// is used twice.
    fn check_identity_conflict(&self, cx: &mut Cx<'_, P>, writer: Identity, counter: u64) {
        let reported_generation = generation_of(writer.generation);
        let local_writer = self.writer_identity(*cx.me);
        let is_by_this_process =
            writer == local_writer && counter <= self.last_counter(local_writer) || self.salts.was(*cx.me, writer);
        if writer.id == cx.me.id && reported_generation >= cx.me.generation && !is_by_this_process {
            cx.stats.kv_namesakes += 1;
            cx.me.generation = reported_generation.saturating_add(1);
        }
    }

    /// Writes a receipt into the packet, which says which writes of `writer` this node has seen.
    fn write_receipt(&self, writer: Identity, packet: &mut Writer<'_>) {
        let runs = self.context.seen(writer);
        let contiguous_through = match *runs {
            [(1, last), ..] => last,
            _ => u64::from(writer == PROBE),
        };
        let ranges_after_gaps = encode_beyond(&runs, contiguous_through, MAX_BEYOND);
        let receipt = Receipt::Answer(Seen::new(writer, contiguous_through, &ranges_after_gaps));
        _ = packet.section(tag::KV_RECEIPT, |section| receipt.write(section));
    }

    /// Marks a stored local write as seen, and schedules it for the other members. The write has used the counters
    /// after `previous_counter`, up to that of `version`.
    fn on_local_write(&mut self, cx: &mut Cx<'_, P>, previous_counter: u64, version: Version) {
        let writer = version.writer();
        self.last_write = version.dot();
        #[cfg(feature = "broadcast")]
        self.broadcast_progress.reset_if_new_writer(writer, previous_counter);
        // A new generation counts from 0 again, so what was confirmed for the old one no longer applies.
        self.confirmed_through = self.confirmed_through.min(previous_counter);

        // Others may have retired this writer, and forgotten its earlier writes.
        let was_retired = !self.context.records.all.is_empty() && self.context.runs(writer).is_empty();
        let first = if was_retired { 1 } else { previous_counter + 1 };
        let is_added = self.context.add(cx.hashes, usize::MAX, writer, first, version.counter);
        debug_assert!(is_added, "this node's own writes have no holes");
        self.schedule_push(cx, version);
    }

    /// Compares the fingerprint of another member's store with the local one. Schedules anti-entropy if they differ.
    fn handle_fingerprint(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, fingerprint: u64) {
        self.note_frame(cx, from, Frame::End);
        self.update_stability(cx);
        let is_same = fingerprint == self.fingerprint();
        if from.is_known() {
            self.review_refusals(cx.now, is_same);
            self.inquire(cx, from.addr, is_same);
        }

        if is_same {
            // The sender has seen every write that this node has seen, so this also acknowledges all of them.
            self.confirmed_through = self.last_write.counter;
            if from.is_known() {
                self.stability.has_all(from.sender);
                self.awaiting.acknowledge(cx, from.sender.id, |_| true);
            }
        } else if from.is_known() {
            self.stability.has(from.sender, fingerprint);
            self.give_up_gone_partners(cx);
            if self.try_repair(cx, fingerprint) {
                self.on_differing_probe(cx, from.addr, fingerprint);
            }
        }
    }

    /// Ends the repairs that wait for a member which is not live any more, since they hold up all others. Their
    /// timeouts would take minutes if this node has measured its round trips during a lag.
    fn give_up_gone_partners(&mut self, cx: &Cx<'_, P>) {
        let is_gone = |addr: &P| cx.table.find_addr(addr).is_none();
        self.pull.give_up(&is_gone);
        self.comparison.give_up(cx.now, &is_gone);
        self.fetching.give_up(&is_gone);
    }

    /// Returns whether a request to a member with this fingerprint is worth a try now, and counts that try.
    fn try_repair(&mut self, cx: &Cx<'_, P>, fingerprint: u64) -> bool {
        // A store that a budget keeps full goes on learning of overwritten writes, which is no progress.
        let is_full = cx.budget.is_set() && !self.has_room_for_remote(cx.budget, cx.budget.value / 2);
        let own = (if is_full { 0 } else { self.context.fingerprint() }, self.store.fingerprint_of_all());
        self.stalemates.try_repair(cx.now, own, fingerprint, cx.budget)
    }

    /// Whether new writes are sent as broadcast messages. Otherwise they are pushed to random members.
    #[cfg(feature = "broadcast")]
    fn uses_broadcast(cx: &Cx<'_, P>) -> bool {
        spread::uses_broadcast(cx.config)
    }

    #[cfg(not(feature = "broadcast"))]
    const fn uses_broadcast(_: &Cx<'_, P>) -> bool {
        false
    }
}

impl<P: Peer> Protocol<P> for KvState<P> {
    type Section<'a> = Section<'a>;
    type Intent = Intent;

    fn handle(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, section: Section<'_>) {
        if !cx.config.kv.enabled {
            return;
        }
        self.expire(cx);
        let is_known_sender = from.is_known();
        if cfg!(feature = "values") && is_known_sender {
            self.contact.record_packet(cx);
        }
        if let Some(state) = self.catching_up.as_ref().filter(|_| is_known_sender) {
            (state.track)(self, cx, from, &section);
        }
        self.record_fingerprint();

        // Writes and fingerprints are accepted from any sender. All other sections are ignored unless it is known.
        match section {
            Section::Entries(entries) if entries.bytes() == 0 => self.note_frame(cx, from, Frame::Opening),
            Section::Entries(entries) => self.handle_entries(cx, from, entries),
            Section::Delta(delta) => self.handle_repair_delta(cx, from, delta),
            Section::Summary(fingerprint) => self.handle_fingerprint(cx, from, fingerprint),
            Section::Context(page) if is_known_sender => self.handle_context(cx, from, page),
            Section::Receipt(Receipt::Question(writer)) if is_known_sender => {
                self.intents.push(cx.stats, Target::answer(from), Intent::Receipt(writer));
            }
            Section::Receipt(Receipt::Answer(seen)) if is_known_sender && seen.writer == PROBE => {
                #[cfg(feature = "values")]
                self.note_version(from.sender, seen.through == 0);
                self.hear_roll_call(cx, from.sender.id, seen.through == 0);
            }
            Section::Receipt(Receipt::Answer(seen)) if is_known_sender => self.handle_receipt(cx, from, &seen),
            Section::Question(question) if is_known_sender => self.handle_question(cx, from, question),
            Section::Answer(answer) if is_known_sender => self.handle_answer(cx, from, answer),
            Section::Wants(wants) if is_known_sender => self.handle_wants(cx, from, wants),
            Section::States(states) if is_known_sender => self.handle_states(cx, from, states),
            Section::Part(part) if is_known_sender => self.handle_part(cx, from, part),
            Section::Fetch(fetch) if is_known_sender => {
                self.handle_fetch(cx, Target::answer(from), fetch);
            }
            _ => (),
        }
        if core::mem::take(&mut self.context.was_offered_retired) && is_known_sender {
            self.ask_version(cx, from.sender.id);
        }
    }

    fn handle_timeout(&mut self, cx: &mut Cx<'_, P>) {
        self.push_if_due(cx);
        self.pull_if_due(cx);
        self.compare_if_due(cx);
        self.fetch_if_due(cx);
        self.ask_if_due(cx);
        self.expire(cx);
        self.forget_old_remains(cx);
        self.review_refusals(cx.now, cx.table.len() == 1);
        self.serving.encodings.drop_idle(cx.now);
        #[cfg(feature = "broadcast")]
        self.early_changes.trim(cx);
    }

    fn settle(&mut self, cx: &mut Cx<'_, P>, from: Option<&Source<'_, P>>) {
        if let Some(from) = from {
            self.inquirer.end_packet();
            self.request_priority_keys(cx, from);
        }
        #[cfg(not(feature = "broadcast"))]
        self.request_more_parts(cx, |_, _| false);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        earliest([
            self.push_at,
            self.pull.poll_timeout(),
            self.comparison.poll_timeout(),
            self.fetching.poll_timeout(),
            self.awaiting.poll_timeout(),
            self.store.poll_timeout(),
            self.retention.poll_timeout(self.store.remains()),
            self.own.poll_timeout(),
            self.run_keys.poll_timeout(),
            #[cfg(feature = "values")]
            self.purger.poll_timeout(),
            self.retiring.roll_call.round_at,
        ])
    }

    fn poll_intent(&mut self, lane: Lane) -> Option<(Target<P>, Intent)> {
        self.intents.pop(lane)
    }

    fn has_intents(&self) -> bool {
        !self.intents.is_empty()
    }

    fn write(&mut self, cx: &mut Cx<'_, P>, to: &Target<P>, intent: Intent, packet: &mut Writer<'_>) {
        match intent {
            Intent::Push => self.write_push(cx, packet),
            Intent::Context { reply, span } => self.write_context(cx, to, (span, reply), packet),
            Intent::Compare(intent) => {
                let comparison_part = intent.part();
                let len_before = packet.len();
                self.write_comparison(cx, to, intent, packet);
                self.note_sent(&to.addr, comparison_part, packet.len() - len_before);
            }
            Intent::Fetch(fetch) => _ = packet.section(tag::KV_FETCH, |section| fetch.write(section)),
            Intent::Parts => self.write_parts(cx, packet),
            Intent::Inquiry(intent) => self.write_inquiry(&intent, packet),
            Intent::Delta(delta) => self.write_delta(cx, to, delta, packet),
            #[cfg(feature = "reports")]
            Intent::RequestAck(member) => self.write_question(cx, member, packet),
            Intent::RequestReceipt(writer) => {
                let request = Receipt::Question(writer);
                _ = packet.section(tag::KV_RECEIPT, |section| request.write(section));
            }
            Intent::Receipt(writer) => self.write_receipt(writer, packet),
        }
    }

    fn has_gossip(&self) -> bool {
        self.rumours.len() > 0
    }

    fn piggyback(&mut self, cx: &mut Cx<'_, P>, packet: &mut Writer<'_>) {
        if self.has_gossip() {
            _ = self.rumours.write(&self.store, cx.now, packet);
        }
    }

    fn piggyback_on_probe(&mut self, cx: &mut Cx<'_, P>, packet: &mut Writer<'_>) {
        if cx.config.kv.enabled {
            if self.is_joining {
                _ = packet.short_section(tag::KV_JOINING, []);
            }
            // The summary is longer, so it never goes without this section.
            if self.has_doubts() {
                _ = packet.short_section(tag::KV_DOUBTING, []);
            }
            _ = packet.short_section(tag::KV_SUMMARY, self.fingerprint().to_be_bytes());
        }
    }
}
