//! Paths around cut links and NAT, through one other member.
//!
//! This layer lies below the protocols. They address a member by the address in its record, and this layer chooses the
//! way: that address, another one that the member has proved, a connection, or a relay. Packets that arrive by such a
//! way are handed on as if they came from the address in the record. A node that reaches everybody keeps no state here.
//!
//! ```text
//! route    the way to each member, and what arriving packets say about it
//! echo     the test of one path
//! search   tests after silence
//! retry    tests to return to the direct path
//! frames   pieces in place of a stream that loses frames
//! nat      the relays of this node, if others cannot reach it
//! advert   those relays in the profile
//! queue    relayed bytes, their limit, and packets in pieces
//! ```
//!
//! Only answers of the member itself count for failure detection, so a relay cannot hide a crash.

mod advert;
mod echo;
mod facade;
mod frames;
mod nat;
mod pieces;
mod queue;
mod retry;
mod route;
mod search;
mod signal;

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

pub(crate) use self::advert::Advert;
pub use self::facade::Route;
use self::nat::Nat;
use self::pieces::Partials;
use self::queue::{Bucket, Queue};
pub(crate) use self::queue::{SMALL, Wrapper};
use self::route::Ways;
pub(crate) use self::route::{Arrival, Way};
pub(crate) use self::signal::{Signal, Signals};
use crate::budget::Budget;
use crate::lane::Lane;
use crate::membership::{MemberIndex, Membership};
use crate::path::connectivity::Observation;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::{Instant, earliest};
use crate::wire::Sender;
use crate::wire::relay::{Carried, Path};

/// Number of bytes per second that members and the nodes of the UDP adapters relay for others by default.
pub const DEFAULT_RELAY_LIMIT: u64 = 16 << 20;
/// Interval of the upkeep of all routes.
const SWEEP: Duration = Duration::from_secs(1);
/// Maximum number of queued tests, and of addresses that join over the stream lane.
const MAX_WAITING: usize = 256;
/// Number of waiting pieces of own frames at which no further frame is made.
const MAX_OWN_PIECES: usize = 32;
/// How long the packets of a join keep to the stream lane.
const JOIN_BY_STREAM: Duration = Duration::from_secs(3);

/// A PATH section to send.
#[derive(Debug)]
pub(crate) struct Test<P> {
    pub(crate) row: MemberIndex,
    pub(crate) way: Way<P>,
    pub(crate) path: Path<P>,
    /// Maximum length of the packet, if anybody could have caused it.
    pub(crate) max_len: Option<u32>,
}

#[derive(Debug)]
pub(crate) struct Relay<P> {
    /// Whether there is any state. If not, packets pass this layer by.
    active: bool,
    /// Whether any member was seen to be behind NAT.
    knows_hidden: bool,
    routes: BTreeMap<MemberIndex, Box<Ways<P>>>,
    /// Members with an open search.
    searched: Vec<MemberIndex>,
    /// Relays that worked, the last one first. At first it is the contact.
    favourites: Vec<MemberIndex>,
    budget: search::Budget,
    nat: Nat<P>,
    /// Addresses with which a join runs over the stream lane, and until when.
    joining: Vec<(P, Sender, Instant)>,
    /// The sender of the last frame that belongs to a join or to a member behind NAT.
    guest: Option<P>,
    /// Bytes per second relayed for all members together.
    limit: u64,
    bucket: Bucket,
    partials: Partials,
    /// Relayed packets teach no route before this time.
    deaf_until: Instant,
    sweep_at: Instant,
    timer: Option<Instant>,
    /// When a packet was queued for each lane, unless that lane was polled since.
    pub(crate) unpolled: [Option<Instant>; 2],
    pub(crate) tests: VecDeque<Test<P>>,
    /// Datagrams that do not wait for the uplink, those that do, and frames.
    pub(crate) urgent: Queue<P>,
    patient: Queue<Wrapper<P>>,
    pub(crate) frames: Queue<P>,
    /// Number of patient datagrams with pieces of this node's own frames.
    own_pieces: usize,
    /// Whether a queued datagram goes before this node's own packets. They take turns.
    pub(crate) has_turn: bool,
    /// Number of the last packet that was sent in pieces.
    pub(crate) pieces: u16,
    /// The packet inside the one that is being handled, and its sender, relay and lane.
    pub(crate) inner: Vec<u8>,
    pub(crate) delivery: Option<(MemberIndex, MemberIndex, Lane)>,
    /// Scratch memory for the packet around another one.
    pub(crate) outer: Vec<u8>,
}

impl<P: Peer> Relay<P> {
    pub(crate) fn new() -> Self {
        Self {
            active: false,
            knows_hidden: false,
            routes: BTreeMap::new(),
            searched: Vec::new(),
            favourites: Vec::new(),
            budget: search::Budget::default(),
            nat: Nat::new(),
            joining: Vec::new(),
            guest: None,
            limit: 0,
            bucket: Bucket::default(),
            partials: Partials::new(),
            deaf_until: Instant::ZERO,
            sweep_at: Instant::ZERO,
            timer: None,
            unpolled: [None; 2],
            tests: VecDeque::new(),
            urgent: Queue::new(),
            patient: Queue::new(),
            frames: Queue::new(),
            own_pieces: 0,
            has_turn: false,
            pieces: 0,
            inner: Vec::new(),
            delivery: None,
            outer: Vec::new(),
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.active
    }

    pub(crate) fn keep_to(&mut self, budget: &Budget) {
        self.urgent.limit(budget.relay);
        self.patient.limit(budget.relay);
        self.frames.limit(budget.relay);
        self.partials = Partials::within(budget.relay);
    }

    pub(crate) fn set_limit(&mut self, bytes_per_second: u64) {
        self.limit = bytes_per_second;
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        if self.active { earliest([self.timer, self.unpolled[0], self.unpolled[1]]) } else { None }
    }

    pub(crate) fn has_urgent(&self) -> bool {
        self.active && !(self.tests.is_empty() && self.urgent.is_empty() && self.frames.is_empty())
    }

    pub(crate) fn has_packets(&self) -> bool {
        self.active && (self.has_urgent() || !self.patient.is_empty())
    }

    /// Adds a finished packet to its queue. Returns whether there was room.
    pub(crate) fn queue(&mut self, now: Instant, to: P, lane: Lane, packet: &[u8]) -> bool {
        self.wake(now + SWEEP);
        self.unpolled[lane as usize] = Some(now);
        match lane {
            Lane::Stream => self.frames.push(to, packet),
            Lane::Datagram => self.urgent.push(to, packet),
        }
    }

    /// Adds bytes that wait for the uplink. Returns whether there was room.
    pub(crate) fn queue_patient(&mut self, now: Instant, wrapper: Wrapper<P>, bytes: &[u8]) -> bool {
        self.wake(now + SWEEP);
        self.unpolled[Lane::Datagram as usize] = Some(now);
        let (is_own, has_room) = (wrapper.is_own_frame, self.patient.push(wrapper, bytes));
        self.own_pieces += usize::from(is_own && has_room);
        has_room
    }

    /// Moves the oldest bytes that wait for the uplink into `bytes`.
    pub(crate) fn pop_patient(&mut self, now: Instant, bytes: &mut Vec<u8>) -> Option<Wrapper<P>> {
        let wrapper = self.patient.pop_with(|wrapper, queued| {
            queued.clone_into(bytes);
            wrapper
        })?;
        if wrapper.is_own_frame && self.own_pieces == MAX_OWN_PIECES {
            self.unpolled[Lane::Stream as usize] = Some(now);
        }
        self.own_pieces -= usize::from(wrapper.is_own_frame);
        Some(wrapper)
    }

    /// Whether the protocols should keep their frames, because the pieces of earlier ones still wait.
    pub(crate) fn holds_frames_back(&self) -> bool {
        self.own_pieces >= MAX_OWN_PIECES
    }

    /// Makes sure that the timers run by this time.
    pub(crate) fn wake(&mut self, at: Instant) {
        self.active = true;
        self.timer = earliest([self.timer, Some(at)]);
    }

    /// Acts on the observations of the protocols. `on_pieces` gets the members whose frames have to be sent again.
    pub(crate) fn settle(&mut self, cx: &mut Cx<'_, P>, on_pieces: &mut dyn FnMut(&mut Cx<'_, P>, MemberIndex)) {
        while let Some(signal) = cx.table.signals.raised.pop() {
            match signal {
                Signal::Silent(row) => self.search(cx, row, true),
                Signal::Unheard => self.ask_for_own_address(cx),
                Signal::FrameLost(row) => {
                    if self.frame_lost(cx, row) {
                        on_pieces(cx, row);
                    }
                }
                Signal::Reached { row, helper } => self.try_helper(cx, row, helper),
                Signal::Welcomed { row, addr, hidden } => self.welcomed(cx, row, addr, hidden),
                Signal::Refuted => self.forget_relays(cx, Instant::ZERO),
                Signal::Slept(since) => {
                    self.forget_relays(cx, since);
                    self.deaf_until = cx.now + cx.config.membership.probe_timeout;
                }
                Signal::Advert => {
                    self.active = true;
                    self.knows_hidden = true;
                    cx.table.paths.connectivity.observe(Observation::RelayNeeded);
                }
            }
        }
    }

    /// `has_room` means that the uplink has room for more than probes.
    pub(crate) fn handle_timeout(&mut self, cx: &mut Cx<'_, P>, membership: &mut Membership<P>, has_room: bool) {
        self.unpolled = [None; 2];
        if self.timer.take_if(|timer| *timer <= cx.now).is_none() || !membership.accepts_commands() {
            return;
        }
        if self.sweep_at <= cx.now {
            self.sweep_at = cx.now + SWEEP;
            self.joining.retain(|(.., until)| cx.now < *until);
            self.partials.expire(cx.now);
            [&mut self.urgent, &mut self.frames].into_iter().for_each(Queue::shrink);
            self.patient.shrink();
            self.sweep(cx, has_room);
        }
        let next = [self.run_searches(cx, has_room), self.keep_relays(cx, membership)];
        let has_state = !self.routes.is_empty() || !self.joining.is_empty() || self.has_packets();
        self.timer = earliest([next[0], next[1], has_state.then_some(self.sweep_at)]);
        self.active = self.timer.is_some() || self.knows_hidden;
    }

    /// Notes a frame of a join. The answers have to take the same lane.
    pub(crate) fn joins_by_stream(&mut self, now: Instant, addr: &P, sender: Sender) {
        self.joining.retain(|(other, ..)| other != addr);
        if self.joining.len() == MAX_WAITING {
            self.joining.remove(0);
        }
        self.joining.push((addr.clone(), sender, now + JOIN_BY_STREAM));
        self.guest = Some(addr.clone());
        self.wake(now + JOIN_BY_STREAM);
    }

    /// Notes a datagram of a join. The connection of an earlier node at that address is gone.
    pub(crate) fn joins_by_datagram(&mut self, addr: &P, sender: Sender) {
        self.joining.retain(|(other, earlier, _)| other != addr || *earlier == sender);
    }

    pub(crate) fn is_joining_by_stream(&self, addr: &P) -> bool {
        self.joining.iter().any(|(other, ..)| other == addr)
    }

    #[cfg(feature = "access")]
    pub(crate) fn note_guest(&mut self, addr: &P) {
        self.guest = Some(addr.clone());
    }

    pub(crate) fn is_guest(&self, addr: &P) -> bool {
        self.guest.as_ref() == Some(addr)
    }

    /// Puts a carried packet into [`Self::inner`]. Returns false while pieces of it are missing.
    pub(crate) fn unpack(&mut self, cx: &mut Cx<'_, P>, hop: MemberIndex, carried: &Carried<'_>) -> bool {
        if carried.piece.map_or(carried.bytes.len(), |piece| piece.total) > cx.budget.relay {
            cx.stats.relay_refused += 1;
            return false;
        }
        let Some(piece) = carried.piece else {
            self.inner.clear();
            self.inner.extend_from_slice(carried.bytes);
            return true;
        };
        // Other members may allow longer packets, and seals add to them.
        if piece.total > cx.config.transport.stream.unwrap_or(0).max(1 << 16) + SMALL {
            cx.stats.relay_refused += 1;
            return false;
        }
        self.ways(cx, hop);
        self.partials.add(cx.now, hop, piece, carried.bytes, &mut self.inner)
    }

    /// Whether to relay a packet of this length now. One member can use half of the limit.
    pub(crate) fn admits(&mut self, cx: &mut Cx<'_, P>, from: MemberIndex, len: usize) -> bool {
        let (now, limit) = (cx.now, self.limit);
        if limit == 0 {
            cx.stats.relay_refused += 1;
            return false;
        }
        let admits = self.ways(cx, from).bucket.take(now, len, limit.div_ceil(2)) && self.bucket.take(now, len, limit);
        cx.stats.relay_limited += u64::from(!admits);
        admits
    }

    fn send_test(&mut self, cx: &mut Cx<'_, P>, test: Test<P>) {
        if self.tests.len() < cx.budget.cap(MAX_WAITING) {
            self.tests.push_back(test);
        } else {
            cx.stats.dropped_intents += 1;
        }
        self.wake(cx.now + SWEEP);
    }
}

/// Moves or adds an item to the front of a list of limited length.
fn put_first<T: PartialEq>(list: &mut Vec<T>, item: T, limit: usize) {
    list.retain(|other| *other != item);
    list.insert(0, item);
    list.truncate(limit);
}
