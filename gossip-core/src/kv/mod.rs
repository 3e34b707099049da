//! The key-value store. Each write has a dot: its writer, the writer's life and a counter. A replica keeps a causal
//! context, which is the set of all dots it has seen, and for each key the writes that no later write replaced.
//! Siblings exist only for concurrent writes. A write that the context covers and the key-value store does not hold is
//! gone: it never comes back.
//!
//! A key *shows* a write that is one of its heads or that still has a part in its content. Values and contexts come
//! from `gossip-crdt`. `gossip-reconcile` finds the keys in which two members differ.

mod data;
mod error;
mod facade;
mod large;
mod own;
mod persist;
mod repair;
mod reports;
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
pub(crate) use sending::hand_over::WriteHandOver;
pub use version::{KvEvent, Pen, Scope, Version};
pub use write::{Expect, KvMut, WriteOptions};

use alloc::vec::Vec;

use gossip_crdt::Clock;

use self::data::context::{Context, encode_beyond};
use self::data::stable::Stability;
use self::data::store::Store;
use self::large::fetch::Fetching;
use self::large::parts::Serving;
use self::own::signed::OwnKeys;
use self::repair::catch_up::CatchingUp;
use self::repair::compare::{self, Comparison};
use self::repair::frames_in_flight::FramesInFlight;
use self::repair::pull::{Pull, Span};
use self::repair::sync::{DeltaIntent, MAX_BEYOND};
use self::reports::acks::Awaiting;
use self::sending::push::Hot;
#[cfg(feature = "broadcast")]
use self::sending::spread;
#[cfg(feature = "broadcast")]
pub(crate) use self::sending::spread::TOPIC;
use self::version::{generation_of, writer_of};
use crate::config::KvConfig;
use crate::identity::{Identity, NodeId};
use crate::lane::Lane;
use crate::peer::Peer;
use crate::protocol::{Cx, Intents, Protocol, Source, Target, Urgency};
use crate::time::{Instant, earliest};
use crate::wire::kv::{Fetch, Receipt, Section, Seen};
use crate::wire::{ClusterKey, Item as _, Writer, tag};

const MAX_INTENTS: usize = 1024;
/// Accepted size of a key from another member, as a multiple of `kv.max_value`: concurrent writes add up.
const MAX_ITEM: usize = 8;

/// A queued packet, by its purpose. Its bytes are written when it is sent.
#[derive(Clone, Debug)]
pub(crate) enum Intent {
    /// New entries.
    Push,
    /// A page of the causal context.
    Context {
        reply: bool,
        span: Span,
    },
    /// Writes that the receiver has not seen.
    Delta(DeltaIntent),
    /// Awaited writes, and the question whether the receiver has them.
    #[cfg(feature = "reports")]
    Ask(NodeId),
    /// The question which writes of this node the receiver has seen.
    AskReceipt,
    /// Which writes of this writer this node has seen.
    Receipt(Identity),
    /// A message of a comparison.
    Compare(compare::Intent),
    /// A request for parts of a large key, and the parts that answer one.
    Fetch(Fetch),
    Parts,
}

impl Urgency for Intent {
    /// Pushes come last. A member that passes on many entries would otherwise hardly catch up itself.
    fn rank(&self) -> usize {
        usize::from(matches!(self, Self::Push))
    }
}

/// State of one replica of the store.
#[derive(Debug)]
pub(crate) struct KvState<P> {
    intents: Intents<P, Intent>,
    store: Store,
    context: Context,
    /// The keys whose remaining time rests on this node's date.
    dated: gossip_collections::BTreeSet<data::key::Key>,
    clock: Clock,
    /// Time of the last `ClockSkew` event.
    skew_told: Option<Instant>,
    /// Random bits that distinguish this process from another one with the same identity.
    salt: u16,
    /// This node as a writer, and the counter of its last write.
    counter: (Identity, u64),
    /// The counter up to which another member is known to have the writes of this node.
    confirmed: u64,
    catching_up: Option<CatchingUp>,
    /// Whether this node tells others that it may lack keys.
    pub(crate) is_joining: bool,
    hot: Hot,
    push_at: Option<Instant>,
    #[cfg(feature = "broadcast")]
    progress: spread::BroadcastProgress,
    pull: Pull<P>,
    /// Number of context pages that differed while few versions were missing.
    mismatches: u32,
    frames_in_flight: FramesInFlight<P>,
    comparison: Comparison<P>,
    fetching: Fetching<P>,
    serving: Serving<P>,
    stability: Stability,
    awaiting: Awaiting,
    own: OwnKeys,
    /// Merge functions by key prefix.
    merges: Vec<(Vec<u8>, Merge)>,
    /// Exists if the node keeps a journal.
    pub(crate) tracking: Option<Tracking>,
}

impl<P: Peer> KvState<P> {
    pub(crate) fn new(now: Instant, config: &KvConfig, hashes: &ClusterKey, salt: u16) -> Self {
        Self {
            intents: Intents::new(MAX_INTENTS),
            store: Store::new(hashes, config.max_entries),
            context: Context::default(),
            clock: Clock::new(u64::try_from(config.max_clock_drift.as_millis()).unwrap_or(u64::MAX)),
            dated: gossip_collections::BTreeSet::new(),
            skew_told: None,
            salt,
            counter: (Identity::new(NodeId::from_bytes([0; 16]), 0), 0),
            confirmed: 0,
            catching_up: None,
            is_joining: false,
            hot: Hot::default(),
            push_at: None,
            #[cfg(feature = "broadcast")]
            progress: spread::BroadcastProgress::new(Identity::new(NodeId::from_bytes([0; 16]), 0)),
            pull: Pull::new(now),
            mismatches: 0,
            frames_in_flight: FramesInFlight::new(),
            comparison: Comparison::default(),
            fetching: Fetching::default(),
            serving: Serving::default(),
            stability: Stability::default(),
            awaiting: Awaiting::default(),
            own: OwnKeys::default(),
            merges: Vec::new(),
            tracking: None,
        }
    }

    pub(crate) fn facade(&self, now: Instant) -> Kv<'_> {
        Kv::new(self, now)
    }

    /// Equal on two members that have seen the same writes and hold the same entries.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.context.fingerprint() ^ self.store.fingerprint().rotate_left(32)
    }

    /// Number of writes that this node has seen.
    pub(crate) fn writes_seen(&self) -> u64 {
        self.context.writes()
    }

    /// Number of writes that this node has made as `writer`.
    fn counter(&self, writer: Identity) -> u64 {
        let seen = self.context.dots().last(&writer);
        if self.counter.0 == writer { self.counter.1.max(seen) } else { seen }
    }

    /// This node's identity as a writer.
    fn writer(&self, me: Identity) -> Identity {
        writer_of(me, self.salt)
    }

    /// Checks a report that `writer` has made writes up to `counter`. If `writer` has this node's id and its generation
    /// or a later one, but this process does not remember the writes, then the node lost its state or was started
    /// twice. It continues under a new generation.
    fn check_memory(&self, cx: &mut Cx<'_, P>, writer: Identity, counter: u64) {
        let (generation, me) = (generation_of(writer.generation), self.writer(*cx.me));
        let is_this = writer == me && counter <= self.counter(me);
        if writer.id == cx.me.id && generation >= cx.me.generation && !is_this {
            cx.stats.kv_namesakes += 1;
            cx.me.generation = generation.saturating_add(1);
        }
    }

    /// Reports which writes of `writer` this node has seen.
    fn write_receipt(&self, writer: Identity, packet: &mut Writer<'_>) {
        let through = self.context.through(writer);
        let beyond = encode_beyond(self.context.runs(writer), through, MAX_BEYOND);
        let answer = Receipt::Answer(Seen::new(writer, through, &beyond));
        _ = packet.section(tag::KV_RECEIPT, |w| answer.write(w));
    }

    /// Records that local writes were stored: those of this life after `before`, up to `version`.
    fn wrote(&mut self, cx: &mut Cx<'_, P>, before: u64, version: Version) {
        let writer = version.writer();
        self.counter = (writer, version.counter);
        #[cfg(feature = "broadcast")]
        self.progress.begin(writer, before);
        self.confirmed = self.confirmed.min(before);
        let added = self.context.add(cx.hashes, usize::MAX, writer, before + 1, version.counter);
        debug_assert!(added, "this node's own writes have no holes");
        self.push(cx, version);
    }

    /// Whether new writes are sent as broadcast messages.
    #[cfg(feature = "broadcast")]
    fn is_by_message(cx: &Cx<'_, P>) -> bool {
        spread::is_by_message(cx.config)
    }

    #[cfg(not(feature = "broadcast"))]
    const fn is_by_message(_: &Cx<'_, P>) -> bool {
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
        let known = from.is_known();
        if self.catching_up.is_some() && known {
            self.hear_source(cx, from, &section);
        }
        self.note_summary();
        if matches!(section, Section::Summary(_)) {
            self.tend_stability(cx);
        }
        match section {
            Section::Entries(entries) => self.handle_entries(cx, from, entries),
            Section::Delta(delta) => self.handle_answered(cx, from, delta),
            Section::Summary(fingerprint) if fingerprint == self.fingerprint() => {
                self.confirmed = self.counter.1;
                if known {
                    self.stability.has_all(from.sender);
                    // Equal fingerprints: the sender has seen all that this node has seen, awaited writes included.
                    self.awaiting.acknowledge(cx, from.sender.id, |_| true);
                }
            }
            Section::Summary(fingerprint) if known => {
                self.stability.has(from.sender, fingerprint);
                self.mismatch(cx, from.addr);
            }
            Section::Context(page) if known => self.handle_context(cx, from, page),
            Section::Receipt(Receipt::Question(writer)) if known => {
                self.intents.push(cx.stats, Target::answer(from), Intent::Receipt(writer));
            }
            Section::Receipt(Receipt::Answer(seen)) if known => self.handle_receipt(cx, from, &seen),
            Section::Question(question) if known => self.handle_question(cx, from, question),
            Section::Answer(answer) if known => self.handle_answer(cx, from, answer),
            Section::Wants(wants) if known => self.handle_wants(cx, from, wants),
            Section::States(states) if known => self.handle_states(cx, from, states),
            Section::Part(part) if known => self.handle_part(cx, from, part),
            Section::Fetch(fetch) if known => {
                self.handle_fetch(cx, Target::answer(from), fetch);
            }
            _ => (),
        }
    }

    fn handle_timeout(&mut self, cx: &mut Cx<'_, P>) {
        self.push_if_due(cx);
        self.pull_if_due(cx);
        self.compare_if_due(cx);
        self.fetch_if_due(cx);
        self.ask_if_due(cx);
        self.forget(cx);
    }

    fn settle(&mut self, cx: &mut Cx<'_, P>, from: Option<&Source<'_, P>>) {
        if let Some(from) = from {
            self.meet(cx, from);
        }
        #[cfg(not(feature = "broadcast"))]
        self.fetch_more(cx, |_, _| false);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        earliest([
            self.push_at,
            self.pull.poll_timeout(),
            self.comparison.poll_timeout(),
            self.fetching.poll_timeout(),
            self.awaiting.poll_timeout(),
            self.store.poll_timeout(),
            self.own.poll_timeout(),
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
                let (part, before) = (intent.part(), packet.len());
                self.write_comparison(cx, to, intent, packet);
                self.note_sent(&to.addr, part, packet.len() - before);
            }
            Intent::Fetch(fetch) => _ = packet.section(tag::KV_FETCH, |w| fetch.write(w)),
            Intent::Parts => self.write_parts(cx, packet),
            Intent::Delta(delta) => self.write_delta(cx, to, delta, packet),
            #[cfg(feature = "reports")]
            Intent::Ask(member) => self.write_question(cx, member, packet),
            Intent::AskReceipt => _ = packet.section(tag::KV_RECEIPT, |w| Receipt::Question(self.counter.0).write(w)),
            Intent::Receipt(writer) => self.write_receipt(writer, packet),
        }
    }

    fn has_gossip(&self) -> bool {
        self.hot.len() > 0
    }

    fn piggyback(&mut self, cx: &mut Cx<'_, P>, packet: &mut Writer<'_>) {
        if self.has_gossip() {
            _ = self.hot.write(&self.store, cx.now, packet);
        }
    }

    fn piggyback_on_probe(&mut self, cx: &mut Cx<'_, P>, packet: &mut Writer<'_>) {
        if cx.config.kv.enabled {
            if self.is_joining {
                _ = packet.short_section(tag::KV_JOINING, []);
            }
            _ = packet.short_section(tag::KV_SUMMARY, self.fingerprint().to_be_bytes());
        }
    }
}
