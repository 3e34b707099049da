//! Transfers broadcast payloads that are too large for a datagram.
//!
//! Such a payload (a *body* in the wire format) is split into *parts*, and only a *manifest* that describes it is
//! broadcast. Members then download it as in BitTorrent (Cohen, P2PEcon 2003): they request parts from several
//! *partners* concurrently, rarest first, and serve parts before their own download is complete. The origin initially
//! offers each part to a single partner ("super-seeding"), so it uploads little more than one copy. A delay-based
//! congestion window limits the parts in flight. `download` and `upload` implement the two sides.
//!
//! Payloads of only a few parts are pushed along the tree instead (`pushed`). If neighbours have a low RTT and a stream
//! transport, payloads of any size can also be streamed along the tree (`stream`).
//!
//! `confirm` and `confirmers` detect when all members have a payload, and `capacity` decides what to evict. `zone`
//! decides which members download from other zones, and `unserved` keeps one stalled download from blocking the rest.

mod admission;
mod backlog;
mod bits;
mod bodies;
mod body;
mod capacity;
mod confirm;
mod confirmers;
mod downlink;
mod download;
mod loss;
mod neighbours;
mod partners;
mod payloads;
mod pushed;
mod short_map;
mod skipped;
mod stream;
mod unserved;
mod upload;
mod zone;

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use gossip_collections::{BTreeMap, VecDeque};

use self::backlog::Backlog;
use self::bodies::BodyStore;
use self::body::Body;
use self::capacity::IDLE;
use self::confirm::Confirmations;
use self::confirmers::Confirmers;
pub(super) use self::confirmers::MAX_ASKED;
use self::downlink::Downlink;
use self::loss::{Jitter, MinTimeout, PushBackoff};
use self::neighbours::Neighbours;
use self::partners::{Partner, PartnerSlot, Partners};
use self::pushed::{EarlyPart, is_pushed};
pub(super) use self::skipped::Skipped;
pub(super) use self::upload::MAX_WANTED;
use self::zone::Zone;
use super::message::{Message, MessageId};
use super::overlay::estimate::Path;
use super::overlay::slots::LinkSlot;
use crate::budget::Budget;
#[cfg(feature = "kv")]
use crate::identity::NodeId;
use crate::lane::Lane;
use crate::membership::MemberIndex;
use crate::path::congestion::fetch_window::FetchWindow;
use crate::peer::Peer;
use crate::protocol::{Cx, Intents, Protocol, Source, Target, Urgency};
use crate::random::MapHasher;
use crate::time::{Instant, earliest};
use crate::wire::broadcast::ShortId;
use crate::wire::bulk::{Manifest, Section};
use crate::wire::{Item as _, Writer, tag};

const MAX_INTENTS: usize = 1024;
/// Minimum interval between maintenance ticks. The usual interval is half a typical RTT.
const SHORTEST_TICK: Duration = Duration::from_millis(10);
/// Interval between ticks while no transfer is likely to make progress.
const SLOW_TICK: Duration = Duration::from_secs(2);
/// How long a partner may neither send nor request anything before it is replaced, as a multiple of the typical
/// response timeout.
const PARTNER_IDLE_TIMEOUTS: u32 = 32;
/// How long a download may receive no parts before it counts as stalled, as a multiple of the typical response timeout.
const DOWNLOAD_STALL_TIMEOUTS: u32 = 16;
/// Maximum number of received parts waiting to be announced to partners.
const MAX_ANNOUNCEMENTS: usize = 8192;
/// A sentinel part number, used in `announcements` to mean that the whole payload is available.
const ALL_PARTS: u32 = u32::MAX;

/// A packet that is queued for sending.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Intent {
    /// Requests and announcements for a partner.
    Control(PartnerSlot),
    /// A part for a partner.
    Part(PartnerSlot),
    /// Reminds the origin that this node still needs a payload.
    Reminder(ShortId),
    /// Tells a neighbour which payloads have been received. If sent over the stream transport, the packet also carries
    /// requests for ranges of parts, and payload data.
    Neighbour(LinkSlot),
    /// Asks a member directly whether it has this node's payloads.
    Confirmer(MemberIndex),
}

impl Urgency for Intent {
    fn rank(&self) -> usize {
        match self {
            Self::Control(_) | Self::Reminder(_) | Self::Neighbour(_) | Self::Confirmer(_) => 1,
            Self::Part(_) => 2,
        }
    }
}

/// A node's state for transferring large payloads.
#[derive(Debug)]
pub(super) struct Bulk<P> {
    intents: Intents<P, Intent>,
    bodies: BodyStore,
    backlog: Backlog,
    /// Whether the last attempt to admit another member's payload found the store full.
    is_store_full: bool,
    /// When the last new part arrived.
    received_at: Instant,
    /// When a download of key-value writes last started or made progress. Small payloads that neighbours push without a
    /// request do not count.
    writes_at: Option<Instant>,
    pub(super) skipped: Skipped,
    zone: Zone<MemberIndex>,
    /// Whether topic filtering is active. If so, members do not rely on one gateway member to fetch a payload for their
    /// whole zone, because the gateway may not subscribe to the payload's topic.
    is_filtered: bool,
    neighbours: Neighbours<P>,
    confirmations: Confirmations,
    confirmers: Confirmers,
    /// Payloads whose stream transfer was abandoned, and that must be fetched from partners instead. An entry names the
    /// supplier if only its link has failed, so that the payload can still be streamed if it has to wait.
    abandoned_orders: Vec<(ShortId, Option<MemberIndex>)>,
    /// Stored payloads that have failed their checksum. Those that have since been completed are removed lazily.
    corrupt: Vec<ShortId>,
    /// Application messages whose payloads are incomplete or deferred, with the arrival time of each manifest.
    awaited: BTreeMap<MessageId, (ShortId, Instant)>,
    review_at: Instant,
    remind_at: Instant,
    partners: Partners<P>,
    /// Received parts to announce, oldest first.
    announcements: VecDeque<(ShortId, u32)>,
    /// The sequence number of the first entry in `announcements`.
    first_announcement: u64,
    max_announcements: usize,
    next_tick: Option<Instant>,
    forget_at: Instant,
    /// When the next outstanding request times out.
    lost_at: Option<Instant>,
    /// When the next paced request is due.
    paced_at: Option<Instant>,
    downlink: Downlink,
    jitter: Jitter,
    push_backoff: PushBackoff,
    min_timeout: MinTimeout,
    /// Parts that arrived before their manifest.
    early: Vec<EarlyPart>,
    /// Reassembled messages that are ready for delivery.
    pub(super) complete: Vec<Message>,
    /// Application messages whose downloads were abandoned.
    pub(super) lost: Vec<MessageId>,
}

impl<P: Peer> Bulk<P> {
    pub(super) fn new(hasher: &MapHasher) -> Self {
        Self {
            intents: Intents::new(MAX_INTENTS),
            bodies: BodyStore::new(hasher),
            backlog: Backlog::default(),
            is_store_full: false,
            received_at: Instant::ZERO,
            writes_at: None,
            skipped: Skipped::default(),
            zone: Zone::unknown(),
            is_filtered: false,
            neighbours: Neighbours::new(),
            confirmations: Confirmations::new(hasher),
            confirmers: Confirmers::default(),
            abandoned_orders: Vec::new(),
            corrupt: Vec::new(),
            awaited: BTreeMap::default(),
            review_at: Instant::ZERO,
            remind_at: Instant::ZERO,
            partners: Partners::new(),
            announcements: VecDeque::new(),
            first_announcement: 0,
            max_announcements: MAX_ANNOUNCEMENTS,
            next_tick: None,
            forget_at: Instant::ZERO,
            lost_at: None,
            paced_at: None,
            downlink: Downlink::new(),
            jitter: Jitter::default(),
            push_backoff: PushBackoff::default(),
            min_timeout: MinTimeout::default(),
            early: Vec::new(),
            complete: Vec::new(),
            lost: Vec::new(),
        }
    }

    pub(super) fn keep_to(&mut self, budget: &Budget) {
        self.intents.keep_to(budget);
        self.max_announcements = budget.cap_small(MAX_ANNOUNCEMENTS);
        self.neighbours.keep_to(budget);
        self.partners.keep_to(budget);
    }

    /// Returns the total length of all payloads.
    pub(super) fn bytes(&self) -> usize {
        self.bodies.bytes()
    }

    /// Whether a payload from this origin and topic is being downloaded and has not stalled.
    #[cfg(feature = "kv")]
    pub(super) fn is_arriving(&self, cx: &Cx<'_, P>, origin: NodeId, topic: &[u8]) -> bool {
        let stalled = cx.table.typical_response_timeout() * DOWNLOAD_STALL_TIMEOUTS;
        let is_this = |body: &Body| body.message.id.origin == origin && body.message.topic() == topic;
        let mut arriving = self.bodies.active().map(|(_, body)| body).filter(|body| !body.is_complete());
        let ordered = self.neighbours.iter().flat_map(|(_, neighbour)| neighbour.orders.bodies());
        arriving.any(|body| is_this(body) && cx.now < body.touched + stalled)
            || ordered.filter_map(|short| self.bodies.get(short)).any(|body| body.is_ordered && is_this(body))
    }

    /// Whether this node has any partners. Idle partners are removed, so true implies a recent or ongoing transfer.
    pub(super) fn is_busy(&self) -> bool {
        self.partners.iter().next().is_some()
    }

    /// Whether there are results to report, or [`Self::follow`] needs to run even though no new messages have arrived.
    #[inline]
    fn has_work(&self) -> bool {
        let has_outcomes = !self.complete.is_empty() || !self.lost.is_empty() || !self.confirmations.changed.is_empty();
        has_outcomes || !self.abandoned_orders.is_empty() || self.lost_at.is_some() || self.is_busy()
    }

    /// Whether a payload with this short id is in the store or the backlog.
    pub(super) fn knows(&self, short: ShortId) -> bool {
        self.bodies.get(short).is_some() || self.backlog.contains(short)
    }

    /// Stores a payload published by this node, and offers it to partners. No other payload may have the same short id.
    /// Call [`Self::reserve_own`] first.
    pub(super) fn publish(
        &mut self,
        cx: &mut Cx<'_, P>,
        short: ShortId,
        message: Message,
        manifest: Manifest,
        payload: Bytes,
    ) {
        self.bodies.insert(short, Body::own(cx.now, message, manifest, payload));
        if let Some(body) = self.bodies.get(short) {
            self.confirmers.watch(cx, body.rank, short);
        }
        self.tick_soon(cx);
    }

    /// Pushes parts to neighbours that were sent a manifest, and drops the payloads of withdrawn messages.
    pub(super) fn follow(
        &mut self,
        cx: &mut Cx<'_, P>,
        pushed_manifests: &mut Vec<(ShortId, (MemberIndex, Path))>,
        withdrawn: Vec<ShortId>,
    ) {
        for (short, neighbour) in pushed_manifests.drain(..) {
            self.push_parts(cx, short, neighbour);
        }
        for short in withdrawn {
            self.remove(short).into_iter().for_each(|id| _ = self.awaited.remove(&id));
            self.confirmations.remove(short);
        }
        if !self.abandoned_orders.is_empty() {
            self.fall_back_to_partners(cx);
        }
        self.confirm(cx.now);
        self.update_loss_deadline(cx);
    }

    /// Recomputes this node's rank in its zone if the membership has changed. The rank determines which members
    /// download from other zones.
    fn review_zone(&mut self, cx: &Cx<'_, P>, is_filtered: bool) {
        self.is_filtered = is_filtered;
        let revision = cx.table.revision();
        if is_filtered {
            self.zone = Zone::unknown();
        } else if self.zone.revision != Some(revision) {
            let members = cx.table.zone_members().collect();
            self.zone = Zone::new(revision, cx.hashes.short(*cx.me), members, |row| cx.table.row(row).short());
        }
    }

    /// Removes a payload from the store or the backlog. Returns the id of its message if the payload was incomplete.
    fn remove(&mut self, short: ShortId) -> Option<MessageId> {
        let incomplete = self.forget(short).filter(|body| !body.is_complete()).map(|body| body.message.id);
        incomplete.or_else(|| self.backlog.remove(short).map(|deferred| deferred.message.id))
    }

    fn forget(&mut self, short: ShortId) -> Option<Body> {
        let body = self.bodies.remove(short)?;
        self.confirmers.forget(body.rank, short);
        self.corrupt.retain(|corrupt| *corrupt != short);
        for (_, partner) in self.partners.iter_mut() {
            partner.withdraw_requests(short);
            partner.withdraw_offers(short);
            partner.pending_reports.retain(|(body, _)| *body != short);
            partner.served.remove(&short);
        }
        Some(body)
    }

    fn period(cx: &Cx<'_, P>) -> Duration {
        (cx.table.typical_round_trip() / 2).max(SHORTEST_TICK)
    }

    fn tick_soon(&mut self, cx: &Cx<'_, P>) {
        let soon = cx.now + Self::period(cx);
        self.next_tick = Some(self.next_tick.map_or(soon, |at| at.min(soon)));
    }

    /// Returns the messages whose payloads the application is waiting for.
    #[cfg(feature = "kv")]
    pub(crate) fn awaited(&self) -> &BTreeMap<MessageId, impl Sized> {
        &self.awaited
    }

    fn is_downloading(&self, now: Instant) -> bool {
        self.bodies.active().any(|(_, body)| body.is_asked_for(now))
    }

    #[inline(never)]
    fn tick(&mut self, cx: &mut Cx<'_, P>) {
        self.forget_old(cx);
        self.drop_early(cx);
        self.drop_partners(cx);
        self.process_backlog(cx);
        if self.is_downloading(cx.now) {
            self.review_zone(cx, self.is_filtered);
            self.choose_sources(cx);
            self.find_partners(cx);
            self.request_from_all(cx);
        }
        self.end_stalled_seeding(cx);
        self.announce_parts(cx);
        self.query_confirmers(cx);
        self.bodies.prune_active();
        let busy = !self.early.is_empty()
            || !self.backlog.is_empty()
            || self.bodies.active_len() > 0
            || self.bodies.is_seeding()
            || self.is_busy()
            || self.awaits_confirmers(cx);
        let period = if self.is_idle(cx) { Self::period(cx).max(SLOW_TICK) } else { Self::period(cx) };
        self.next_tick = if busy { Some(cx.now + period) } else { (!self.bodies.is_empty()).then_some(self.forget_at) };
    }

    /// Whether transfers are idle: all received parts have been announced, and no download has advanced for at least
    /// `IDLE`.
    fn is_idle(&self, cx: &Cx<'_, P>) -> bool {
        let is_receiving = cx.now < self.received_at + IDLE;
        let is_offered = |body: &Body| is_receiving && self.partners.iter().any(|(slot, _)| body.is_held_by(slot));
        let is_lost = |body: &Body| !body.is_complete() && cx.now >= body.progress + IDLE && !is_offered(body);
        self.early.is_empty()
            && self.backlog.is_empty()
            && !self.bodies.is_seeding()
            && self.partners.iter().all(|(_, partner)| partner.next_announcement >= self.announcements_end())
            && self.bodies.active().all(|(_, body)| is_lost(body))
            && !self.awaits_confirmers(cx)
    }

    fn queue_announcement(&mut self, short: ShortId, part: u32) {
        if self.announcements.len() >= self.max_announcements {
            self.announcements.pop_front();
            self.first_announcement += 1;
        }
        self.announcements.push_back((short, part));
    }

    fn announcements_end(&self) -> u64 {
        self.first_announcement + self.announcements.len() as u64
    }

    fn add_partner(&mut self, cx: &Cx<'_, P>, row: MemberIndex) -> Option<PartnerSlot> {
        let member = cx.table.row(row);
        let window = FetchWindow::new(cx.now, cx.table.typical_jitter());
        let mut partner =
            Partner::new(cx.now, row, member.member, member.addr.clone(), window, self.announcements_end());
        partner.is_remote = cx.table.is_in_remote_zone(row);
        self.partners.insert(partner)
    }

    /// Cancels the requests to a partner, so that the parts can be requested from others.
    fn release(&mut self, slot: PartnerSlot) {
        let Some(partner) = self.partners.get_mut(slot) else { return };
        partner.exempt = 0;
        let asked = partner.asked.drain(..).map(|asked| (asked.body, asked.part)).chain(partner.to_get.drain(..));
        for (short, part) in asked {
            if let Some(body) = self.bodies.get_mut(short) {
                body.asked.remove(part);
            }
        }
    }

    fn remove_partner(&mut self, slot: PartnerSlot) {
        self.release(slot);
        _ = self.partners.remove(slot);
        self.bodies.forget_partner(slot);
    }

    /// Queues a packet of requests and announcements for a partner, unless one is already queued.
    fn queue_control(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot) {
        let full = self.intents.is_full(Lane::Datagram);
        let Some(partner) = self.partners.get_mut(slot).filter(|partner| !partner.is_control_queued && !full) else {
            return;
        };
        partner.is_control_queued = true;
        let to = partner.target();
        self.intents.push(cx.stats, to, Intent::Control(slot));
    }
}

impl<P: Peer> Protocol<P> for Bulk<P> {
    type Section<'a> = Section<'a>;
    type Intent = Intent;

    fn handle(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, section: Section<'_>) {
        let Some(row) = from.row.filter(|row| cx.table.is_live_at(*row, from.addr)) else {
            cx.stats.bulk_strangers += 1;
            return;
        };
        let slot = self.partners.find(row);
        match (section, slot) {
            (Section::Want(bodies), _) => self.handle_want(cx, row, bodies),
            (Section::Have(have), Some(slot)) => self.handle_have(cx, slot, &have),
            (Section::Get(get), _) if get.runs.bytes() == 0 && self.bodies.remind(cx.now, get.body) => (),
            (Section::Get(get), Some(slot)) => self.handle_get(cx, slot, &get),
            (Section::Part(part), _) => self.receive_part(cx, row, &part),
            (_, None) => cx.stats.bulk_strangers += 1,
        }
        self.update_loss_deadline(cx);
    }

    fn handle_timeout(&mut self, cx: &mut Cx<'_, P>) {
        self.retry_lost(cx);
        self.resume_paced_requests(cx);
        self.handle_neighbour_timers(cx);
        self.fall_back_to_partners(cx);
        if self.next_tick.is_some_and(|at| at <= cx.now) {
            self.tick(cx);
        }
        self.update_loss_deadline(cx);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        earliest([self.next_tick, self.lost_at, self.paced_at, self.neighbours.flush_at, self.neighbours.review_at])
    }

    fn poll_intent(&mut self, lane: Lane) -> Option<(Target<P>, Intent)> {
        self.intents.pop(lane)
    }

    fn has_intents(&self) -> bool {
        !self.intents.is_empty()
    }

    fn write(&mut self, cx: &mut Cx<'_, P>, to: &Target<P>, intent: Intent, packet: &mut Writer<'_>) {
        let is_partner = |slot| self.partners.get(slot).is_some_and(|partner| partner.addr == to.addr);
        match intent {
            Intent::Control(slot) if is_partner(slot) => self.write_control(cx, slot, packet),
            Intent::Part(slot) if is_partner(slot) => self.write_part(cx, slot, packet),
            Intent::Control(_) | Intent::Part(_) => return,
            Intent::Neighbour(slot) => return self.write_to_neighbour(cx, to, slot, packet),
            Intent::Confirmer(row) => return self.write_confirmer_query(row, packet),
            Intent::Reminder(short) => _ = packet.section(tag::BODY_GET, |w| short.write(w)),
        }
        self.update_loss_deadline(cx);
    }
}

/// Whether a payload is a batch of key-value writes that is too large to be pushed.
fn has_bulk_writes(message: &Message, manifest: &Manifest) -> bool {
    message.topic() == crate::reserved::topic::KV && !is_pushed(manifest)
}
