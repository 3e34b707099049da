//! Maintains the broadcast overlay, in which each node links to a few nearby members and a random one. The structure
//! follows HyParView (Leitão et al., DSN 2007), with X-BOT's preference for low latency (SRDS 2009).

pub(super) mod attempts;
pub(super) mod estimate;
pub(super) mod idle;
pub(super) mod links;
pub(super) mod maintenance;
pub(super) mod rate_limit;
pub(crate) mod slots;

use core::time::Duration;

use gossip_collections::SmallVec;

use self::attempts::Attempts;
use self::estimate::PathEstimate;
use self::links::{CAPABILITY_ADVERTS, Link, LinkReason};
use self::slots::{LinkSlot, MAX_LINKS};
use super::{Broadcast, Intent};
use crate::identity::Identity;
use crate::lane::Lane;
use crate::membership::{MemberIndex, Table};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::time::Instant;
use crate::wire::overlay::{LinkKind, LinkSection};

/// Maximum number of candidate neighbours. Those with the lowest RTT are kept.
const MAX_CANDIDATES: usize = 16;
/// Maximum number of outstanding RTT probes and link requests.
pub(crate) const MAX_REQUESTS: usize = 16;
/// How long the network is considered lossy after a link check needed a retry.
const LOSSY_PERIOD: Duration = Duration::from_secs(5);
/// Number of additional attempts that a link check gets while the network is considered lossy.
const EXTRA_ATTEMPTS: u32 = 3;
/// Number of `Drop` messages sent to an unresponsive neighbour. Several are needed because, if the neighbour is alive,
/// the path must be lossy. A child that received none of them would keep waiting for pushes from this node.
const DROP_COPIES: usize = 3;
/// The queue of link control messages is cleared if it reaches this length and was last empty more than
/// `membership.probe_timeout` ago.
const LONG_QUEUE: usize = 16;

/// A member whose RTT has been measured, and that may become a neighbour.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) row: MemberIndex,
    pub(crate) member: Identity,
    pub(crate) rtt: Duration,
    /// The earliest time at which to request a link from this member.
    pub(crate) after: Instant,
}

/// An outstanding RTT probe or link request to a member that is not a neighbour.
#[derive(Clone, Debug)]
pub(crate) struct LinkRequest {
    pub(crate) row: MemberIndex,
    pub(crate) member: Identity,
    /// The kind of link requested, or `None` for an RTT probe.
    pub(crate) wanted: Option<LinkReason>,
    attempts: Attempts,
}

/// Returns the response timeout for a member that is not a neighbour. It is at least the typical timeout, because the
/// member's RTT may be unmeasured, and an underestimate would make every request time out.
fn request_timeout<P: Peer>(table: &Table<P>, row: MemberIndex) -> Duration {
    table.response_timeout(row).max(table.typical_response_timeout())
}

/// Candidate neighbours and outstanding requests.
#[derive(Debug)]
pub(crate) struct Overlay {
    /// The candidate neighbours, nearest first.
    pub(crate) candidates: SmallVec<Candidate, 0>,
    pub(crate) requests: SmallVec<LinkRequest, 0>,
    /// Number of members whose RTT has been measured so far.
    pub(crate) measured: usize,
    pub(crate) next_maintenance: Instant,
    /// The earliest time at which maintenance may run. If another timer fires between this time and `next_maintenance`,
    /// running maintenance then saves a wake-up.
    early_maintenance: Instant,
    measured_at: Instant,
    pub(crate) idle: idle::IdleTimer,
    /// The count of unanswered membership pings when it was last read. A change reveals new probe losses.
    pub(crate) misses: u64,
    /// When a link was last lost.
    pub(crate) lost_link: Option<Instant>,
    /// When a link check last succeeded after a retry, which indicates packet loss rather than a failed member.
    late_answer: Option<Instant>,
    /// When the queue of link control messages was last empty.
    queued_since: Instant,
    /// Number of consecutive attempts that timed out.
    unanswered: u32,
    /// Number of link requests that members have rejected. It resets when a request is accepted or a link is lost.
    refused: u32,
    /// When this node started looking for more links.
    seeking_since: Option<Instant>,
}

impl Overlay {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            candidates: SmallVec::new(),
            requests: SmallVec::new(),
            measured: 0,
            next_maintenance: now,
            early_maintenance: now,
            measured_at: now,
            idle: idle::IdleTimer::default(),
            misses: 0,
            lost_link: None,
            late_answer: None,
            queued_since: now,
            unanswered: 0,
            refused: 0,
            seeking_since: None,
        }
    }

    /// Adds a member to the candidate neighbours after its RTT has been measured.
    fn measure(&mut self, row: MemberIndex, member: Identity, rtt: Duration) {
        self.candidates.retain(|candidate| candidate.row != row);
        let at = self.candidates.partition_point(|candidate| candidate.rtt <= rtt);
        self.candidates.insert(at, Candidate { row, member, rtt, after: Instant::ZERO });
        self.candidates.truncate(MAX_CANDIDATES);
    }

    /// Removes the request that matches a response, and returns it with its RTT.
    fn answered(&mut self, now: Instant, token: u16, row: MemberIndex) -> Option<(LinkRequest, Duration)> {
        let mut asked = self.requests.iter().enumerate().filter(|(_, request)| request.row == row);
        let (at, rtt) = asked.find_map(|(at, request)| Some((at, request.attempts.round_trip(now, token)?)))?;
        Some((self.requests.swap_remove(at), rtt))
    }

    /// Returns the backoff factor for all requests. It doubles after every 8 timeouts, up to 32.
    pub(crate) fn timeout_backoff(&self) -> u32 {
        1 << (self.unanswered / 8).min(5)
    }

    /// Returns the additional backoff factor for link requests. It doubles after every 8 rejections, up to 256.
    pub(crate) fn rejection_backoff(&self) -> u32 {
        1 << (self.refused / 8).min(8)
    }

    pub(crate) fn poll_timeout(&self) -> Instant {
        self.requests
            .iter()
            .map(|request| request.attempts.due)
            .min()
            .map_or(self.next_maintenance, |due| due.min(self.next_maintenance))
    }
}

impl<P: Peer> Broadcast<P> {
    pub(super) fn send_link_control(&mut self, cx: &mut Cx<'_, P>, to: Target<P>, kind: LinkKind, token: u16) {
        self.drop_stale_link_intents(cx);
        self.link_intents.push(cx.stats, to, Intent::Link(LinkSection { kind, token }));
    }

    /// Clears the link control queue if the transport is not draining it. The queued responses would arrive too late
    /// and trigger more requests, starving all other traffic.
    fn drop_stale_link_intents(&mut self, cx: &mut Cx<'_, P>) {
        let waiting = self.link_intents.waiting();
        if waiting >= LONG_QUEUE && cx.now > self.overlay.queued_since + cx.config.membership.probe_timeout {
            cx.stats.dropped_intents += waiting as u64;
            self.link_intents.clear();
        }
        if self.link_intents.is_empty() {
            self.overlay.queued_since = cx.now;
        }
    }

    /// Returns the next link control message. These have priority, because queueing would make links appear slow or
    /// dead.
    pub(crate) fn poll_urgent(&mut self, lane: Lane) -> Option<(Target<P>, Intent)> {
        self.link_intents.pop(lane)
    }

    /// Requests a link from a member, or only probes its RTT if `wanted` is `None`.
    pub(super) fn ask_member(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, wanted: Option<LinkReason>) {
        let token = cx.rng.u32() as u16;
        let member = cx.table.row(row).member;
        let timeout = request_timeout(cx.table, row).max(cx.table.ack_delay(row, cx.now));
        let attempts = Attempts::new(cx.now, token, timeout);
        self.overlay.requests.push(LinkRequest { row, member, wanted, attempts });
        self.send_request(cx, row, token, wanted);
    }

    fn send_request(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, token: u16, wanted: Option<LinkReason>) {
        let kind = match wanted {
            None => LinkKind::Probe,
            Some(_) if self.links.len() == 0 => LinkKind::Plea,
            Some(_) => LinkKind::Request,
        };
        let to = Target::member(cx.table, row);
        self.send_link_control(cx, to, kind, token);
    }

    /// Retries link requests that have timed out, for up to three attempts in total. RTT probes are not retried.
    pub(super) fn retry_requests(&mut self, cx: &mut Cx<'_, P>) {
        let mut at = 0;
        while let Some(request) = self.overlay.requests.get_mut(at) {
            if request.attempts.due > cx.now {
                at += 1;
                continue;
            }
            let (row, wanted) = (request.row, request.wanted);
            self.overlay.unanswered = self.overlay.unanswered.saturating_add(1);
            // A node without neighbours does not retry, because it can get a link sooner by asking other members.
            let attempts = if self.links.len() == 0 { 1 } else { 3 };
            let stays = cx.table.is_member(row, request.member) && request.attempts.count < attempts;
            if stays && wanted.is_some() {
                let timeout = request_timeout(cx.table, row) * (2 << request.attempts.count);
                let token = request.attempts.retry(cx.now, timeout);
                self.send_request(cx, row, token, wanted);
                at += 1;
            } else {
                self.overlay.requests.swap_remove(at);
                self.overlay.candidates.retain(|candidate| candidate.row != row);
                if wanted.is_some() && self.overlay.timeout_backoff() == 1 {
                    self.overlay.next_maintenance = cx.now;
                }
            }
        }
    }

    pub(super) fn handle_link(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, section: LinkSection) {
        let LinkSection { kind, token } = section;
        let known = |row: &MemberIndex| cx.table.is_live_at(*row, from.addr) && cx.table.is_member(*row, from.sender);
        let Some(row) = from.row.filter(known) else {
            cx.stats.broadcast_strangers += 1;
            return;
        };
        let slot = self.links.find(row);
        let to = Target { row: Some(row), ..Target::answer(from) };
        if let Some(link) = slot.and_then(|slot| self.links.get_mut(slot)).filter(|_| kind == LinkKind::Check) {
            // A liveness check from the neighbour proves that its end of the link is still open.
            link.heard = cx.now;
        }
        let answer = match kind {
            LinkKind::Probe => Some(LinkKind::Echo),
            // If this node has requested a link from the sender, the acceptance may still be in flight. Respond as if
            // the link existed, so that the sender does not drop it.
            LinkKind::Check if slot.is_some() || self.awaits(row) => Some(LinkKind::Echo),
            LinkKind::Check => Some(LinkKind::Drop),
            LinkKind::Request | LinkKind::Plea => {
                let room = if kind == LinkKind::Plea { MAX_LINKS } else { cx.config.broadcast.max_neighbours };
                self.accept(cx, from, to, token, room);
                return;
            }
            LinkKind::Echo | LinkKind::Accept | LinkKind::Refuse => self.handle_answer(cx, from, row, section),
            LinkKind::Release => self.release(slot),
            LinkKind::Drop => {
                self.drop_link(cx, slot);
                None
            }
        };
        if let Some(answer) = answer {
            self.send_link_control(cx, to, answer, token);
        }
    }

    /// Whether a link request to this member is outstanding, so that an acceptance may be in flight.
    pub(super) fn awaits(&self, row: MemberIndex) -> bool {
        self.overlay.requests.iter().any(|request| request.row == row && request.wanted.is_some())
    }

    /// Accepts a link request, or refuses it if this node already has `room` links. The response is queued before any
    /// other traffic for the link, because the requester ignores such traffic until it has the response.
    fn accept(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, to: Target<P>, token: u16, room: usize) {
        let Some(row) = to.row else { return };
        if let Some(link) = self.links.find(row).and_then(|slot| self.links.get_mut(slot)) {
            // Advertise the capabilities again, because the neighbour may have dropped its end of the link in the
            // meantime.
            (link.is_wanted_by_peer, link.capability_adverts) = (true, CAPABILITY_ADVERTS);
            self.send_link_control(cx, to, LinkKind::Accept, token);
            return;
        }
        if self.links.len() >= room {
            self.send_link_control(cx, to, LinkKind::Refuse, token);
            return;
        }
        self.send_link_control(cx, to, LinkKind::Accept, token);
        // Assume a high RTT until it is measured, so that the tree avoids the link.
        let path = PathEstimate::guess(request_timeout(cx.table, row));
        if let Some(slot) = self.connect(cx, row, from.sender, None, path) {
            self.check(cx, slot);
        }
    }

    fn handle_answer(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        row: MemberIndex,
        LinkSection { kind, token }: LinkSection,
    ) -> Option<LinkKind> {
        let slot = self.links.find(row);
        if let Some(link) = slot.and_then(|slot| self.links.get_mut(slot)) {
            link.heard = cx.now;
            if let Some((check, rtt)) = link.check.and_then(|check| Some((check, check.round_trip(cx.now, token)?))) {
                link.check = None;
                cx.table.record_knows_me(row);
                if check.count > 1 {
                    self.overlay.late_answer = Some(cx.now);
                }
                if check.count == 1 || link.path.is_guessed() {
                    link.path.sample(rtt);
                    link.measured = cx.now;
                    self.tree.dirty = true;
                }
            }
        }
        let Some((request, rtt)) = self.overlay.answered(cx.now, token, row) else {
            // The request has already timed out, so drop the link if the member accepted it.
            return (kind == LinkKind::Accept && slot.is_none()).then_some(LinkKind::Drop);
        };
        cx.table.record_knows_me(row);
        self.overlay.unanswered = 0;
        if request.attempts.count == 1 && slot.is_none() {
            self.overlay.measured += 1;
            self.overlay.measure(row, from.sender, rtt);
        }
        match (kind, request.wanted) {
            (LinkKind::Accept, Some(reason)) => self.linked(cx, from, row, reason, rtt),
            (LinkKind::Refuse, Some(_)) => {
                for candidate in self.overlay.candidates.iter_mut().filter(|candidate| candidate.row == row) {
                    candidate.after = cx.now + Duration::from_secs(60);
                }
                self.overlay.refused = self.overlay.refused.saturating_add(1);
                if self.overlay.rejection_backoff() == 1 {
                    self.overlay.next_maintenance = cx.now;
                }
            }
            _ => (),
        }
        None
    }

    /// Handles a member's acceptance of this node's link request.
    fn linked(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        row: MemberIndex,
        reason: LinkReason,
        rtt: Duration,
    ) {
        self.overlay.candidates.retain(|candidate| candidate.row != row);
        match self.links.find(row).and_then(|slot| self.links.get_mut(slot)) {
            Some(link) => (link.local_reason, link.capability_adverts) = (Some(reason), CAPABILITY_ADVERTS),
            None => _ = self.connect(cx, row, from.sender, Some(reason), PathEstimate::new(rtt)),
        }
        self.overlay.refused = 0;
        self.overlay.next_maintenance = self.overlay.next_maintenance.min(cx.now + request_timeout(cx.table, row));
    }

    fn connect(
        &mut self,
        cx: &mut Cx<'_, P>,
        row: MemberIndex,
        member: Identity,
        local_reason: Option<LinkReason>,
        path: PathEstimate,
    ) -> Option<LinkSlot> {
        let link = Link::new(cx.now, row, member, cx.table.row(row).addr.clone(), path);
        let slot = self.links.insert(Link { local_reason, is_wanted_by_peer: local_reason.is_none(), ..link })?;
        self.tree.dirty = true;
        self.announce_recent(cx, slot);
        // Send the digest of messages that origins published before they restarted. Otherwise a returning member would
        // have to wait until it is randomly selected to receive that digest.
        self.announce_former_generations(cx, row);
        Some(slot)
    }

    fn release(&mut self, slot: Option<LinkSlot>) -> Option<LinkKind> {
        let Some(slot) = slot else { return Some(LinkKind::Drop) };
        let link = self.links.get_mut(slot)?;
        link.is_wanted_by_peer = false;
        if link.local_reason.is_some() {
            return None;
        }
        self.remove_link(slot);
        Some(LinkKind::Drop)
    }

    /// Handles a neighbour's notification that it has closed the link.
    fn drop_link(&mut self, cx: &Cx<'_, P>, slot: Option<LinkSlot>) {
        let Some(slot) = slot else { return };
        if self.links.get(slot).is_some_and(|link| link.local_reason.is_some()) {
            self.overlay.next_maintenance = cx.now;
        }
        self.remove_link(slot);
    }

    pub(super) fn remove_link(&mut self, slot: LinkSlot) {
        self.links.remove(slot);
        self.flights.forget_link(slot);
        self.lazy.forget_link(slot);
        self.fetches.forget_link(slot);
        self.tree.forget_link(slot);
        self.bulk.forget_link(slot);
    }

    /// Starts a liveness check of a link, unless one is in progress.
    pub(super) fn check(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot) {
        let Some(link) = self.links.get_mut(slot).filter(|link| link.check.is_none()) else { return };
        let token = cx.rng.u32() as u16;
        link.check = Some(Attempts::new(cx.now, token, link.path.timeout()));
        let to = Target { row: Some(link.row), ..Target::to(link.addr.clone()) };
        self.send_link_control(cx, to, LinkKind::Check, token);
    }

    /// Checks every link that has been silent for longer than its timeout. Called on signs of network trouble.
    pub(super) fn check_all(&mut self, cx: &mut Cx<'_, P>) {
        self.check_silent_links(cx, Duration::ZERO);
    }

    /// Checks every link that has been silent for longer than both its timeout and `time`.
    pub(super) fn check_silent_links(&mut self, cx: &mut Cx<'_, P>, time: Duration) {
        for slot in self.links.all().iter() {
            if self.links.get(slot).is_some_and(|link| cx.now.since(link.heard) > link.path.timeout().max(time)) {
                self.check(cx, slot);
            }
        }
    }

    /// Retries link checks that have timed out, and drops unresponsive links.
    pub(super) fn retry_checks(&mut self, cx: &mut Cx<'_, P>) {
        let lossy = self.overlay.late_answer.is_some_and(|at| cx.now < at + LOSSY_PERIOD);
        let enough = cx.table.loss.significant_streak() + if lossy { EXTRA_ATTEMPTS } else { 0 };
        // Allow extra time for the last attempt while large payloads are being transferred. The response may be queued
        // behind them, and replacing the link would only add more traffic.
        let queue = if self.bulk.is_busy() { cx.uplink.backlog.room(cx.now) } else { Duration::ZERO };
        for slot in self.links.all().iter() {
            let Some(link) = self.links.get_mut(slot) else { continue };
            let timeout = link.path.timeout();
            let Some(check) = link.check.as_mut().filter(|check| check.due <= cx.now) else { continue };
            if link.heard > check.last && !link.path.is_guessed() {
                link.check = None;
                continue;
            }
            if u32::from(check.count) >= enough {
                self.drop_silent_link(cx, slot);
                continue;
            }
            let is_last = u32::from(check.count) + 1 >= enough;
            let token = check.retry(cx.now, if is_last { timeout + queue } else { timeout });
            let to = Target { row: Some(link.row), ..Target::to(link.addr.clone()) };
            self.send_link_control(cx, to, LinkKind::Check, token);
        }
    }

    /// Drops an unresponsive neighbour and notifies it in case it is alive. Also checks the other links, which may have
    /// failed too.
    pub(super) fn drop_silent_link(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot) {
        cx.stats.broadcast_links_lost += 1;
        self.overlay.lost_link = Some(cx.now);
        self.overlay.refused = 0;
        if let Some(link) = self.links.get(slot) {
            let to = Target { row: Some(link.row), ..Target::to(link.addr.clone()) };
            (0..DROP_COPIES).for_each(|_| self.send_link_control(cx, to.clone(), LinkKind::Drop, 0));
        }
        self.remove_link(slot);
        self.check_all(cx);
        self.overlay.next_maintenance = cx.now;
    }
}
