//! Builds the spanning tree that all publishers share: a shortest-path tree to an elected root, whose links carry
//! messages in both directions. Neighbours exchange their distances in *adverts*. This is distance-vector routing, kept
//! loop-free by numbered *rounds* and a feasibility condition (Babel, RFC 8966 §2.4 to §2.6 and §3.5; DSDV, Perkins and
//! Bhagwat, SIGCOMM 1994).
//!
//! The root is the live member with the lowest short name. It periodically starts a round, which propagates along the
//! shortest paths. A node that loses its parent switches to a neighbour that cannot be its descendant. If there is
//! none, it requests a new round from the root and floods to all neighbours until the round arrives. An overloaded node
//! advertises greater distances (see `load`).
//!
//! One advert can trigger updates to all of its receiver's neighbours, so adverts could multiply without bound.
//! [`RateLimit`] prevents such storms for any input and packet order: the interval between adverts on a link doubles
//! each time, and only the latest state is sent. A new round is the only change that propagates to all members. The
//! root rate-limits rounds in the same way, and load penalties change only with a new round.
//!
//! The advert to a new parent bypasses the rate limit, because the parent pushes nothing until it receives that advert.
//! Each received advert triggers at most one such advert, so they cannot multiply.

pub(super) mod load;

use core::time::Duration;

use gossip_collections::SmallVec;

use self::load::Load;
use super::overlay::idle::IdleTimer;
use super::overlay::links::{Link, Links};
use super::overlay::maintenance::NO_ROUTE_TIMEOUTS;
use super::overlay::rate_limit::RateLimit;
use super::overlay::slots::{LinkSlot, MAX_LINKS, Slots};
use super::{Broadcast, Intent};
use crate::membership::{MemberIndex, Table};
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::Instant;
use crate::wire::overlay::Advert;

/// Initial interval between the rounds (tree recomputations) that the root starts on request. The interval then backs
/// off exponentially. It is a multiple of the slowest link's timeout, so that it adapts to the network.
const MIN_ROUND_INTERVAL: u32 = 2;
/// How long a node with neighbours waits to learn of a better root before claiming to be the root itself, as a multiple
/// of the slowest link's timeout. The member with the lowest short name (identity hash) wins.
const ROOT_CLAIM_DELAY: u32 = 4;
/// How long this node keeps preferring a parent whose round number lags behind that of other neighbours, as a multiple
/// of the slowest link's timeout.
const STALE_PARENT_TIMEOUT: u32 = 16;
/// Maximum amount by which the round number in an advert may exceed this node's. A node never misses this many rounds
/// from an honest root.
const MAX_ROUNDS_AHEAD: u16 = 1 << 14;
/// How long a node without a route remembers its root. Without this expiry, a forged round or a root that has left the
/// overlay could exclude the node from the tree permanently (compare RFC 8966 §3.7.3).
const ROOT_TIMEOUT: Duration = Duration::from_secs(20);
/// Fixed cost added to each hop's latency, in distance units.
const HOP_COST: u32 = 4;
/// Minimum cluster size at which the tree is optimised for fewer hops. From this size on, publishers also send their
/// messages directly to the root. That costs two extra copies of each message, which is at most 2 % overhead.
pub(crate) const MANY_MEMBERS: usize = 100;
/// Unit of distances, in microseconds.
pub(crate) const UNIT: u128 = 64;

/// A path to a root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Route {
    root: u32,
    round: u16,
    /// The distance to the root, or `None` if it is unreachable.
    distance: Option<u32>,
    parent: Option<LinkSlot>,
}

#[derive(Debug)]
pub(crate) struct Tree {
    route: Option<Route>,
    /// The newest round in which this node had a route, and its minimum distance to the root during that round (Babel's
    /// feasibility distance). A neighbour with a smaller distance cannot be a descendant of this node.
    feasible: (u16, u32),
    /// The number of the last round that this node started as the root.
    own_round: u16,
    /// When this node last started a round as the root.
    last_round: Instant,
    /// When the next round is due, if this node is the root.
    next_round: Instant,
    /// When the parent fell behind the newest round known to other neighbours.
    stale_since: Option<Instant>,
    /// When the route to the root was lost.
    lost_since: Option<Instant>,
    /// Rate-limits this node's requests for a new round. At the root, it limits the rounds that are started on request
    /// instead.
    round_requests: RateLimit,
    /// When to retry a rate-limited request for a round.
    request_round_at: Option<Instant>,
    /// When to resend the advert to a new parent that has not confirmed this node as its child.
    adopt_at: Option<(LinkSlot, Instant)>,
    /// Whether a request for the root to start a new round (tree recomputation) still has to be forwarded to the
    /// parent.
    needs_round: bool,
    /// When the next rate-limited advert may be sent.
    advertise_at: Option<Instant>,
    /// Time from which this node may claim to be the root. `None` while it has no neighbours.
    claim_at: Option<Instant>,
    /// Timeout of the slowest link at the last tree update.
    slowest_timeout: Duration,
    pub(crate) load: Load,
    /// Whether the route needs to be recomputed.
    pub(crate) dirty: bool,
}

fn is_newer(a: u16, b: u16) -> bool {
    a != b && a.wrapping_sub(b) < 1 << 15
}

fn is_ahead(a: u16, b: u16) -> bool {
    a != b && a.wrapping_sub(b) <= MAX_ROUNDS_AHEAD
}

/// Returns the cost of a link. It is doubled between zones, because cross-zone traffic is often billed.
fn link_cost<P: Peer>(table: &Table<P>, link: &Link<P>) -> u32 {
    // Jitter delays a message at every hop, so add four times the jitter, as a retransmission timeout does (RFC 6298
    // §2). Ignore jitter in small clusters, where there are few hops to save and every change of parent delays
    // messages.
    let jitter = if table.live().len() >= MANY_MEMBERS { table.typical_jitter() } else { Duration::ZERO };
    let round_trip = link.path.shortest + jitter * 4;
    let cost = u32::try_from(round_trip.as_micros() / 2 / UNIT).unwrap_or(u32::MAX / 4).saturating_add(HOP_COST);
    if table.is_in_remote_zone(link.row) { cost * 2 } else { cost }
}

impl Tree {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            route: None,
            feasible: (0, u32::MAX),
            own_round: 0,
            last_round: now,
            next_round: now,
            stale_since: None,
            lost_since: None,
            round_requests: RateLimit::default(),
            request_round_at: None,
            adopt_at: None,
            needs_round: false,
            advertise_at: None,
            claim_at: None,
            slowest_timeout: Duration::ZERO,
            load: Load::default(),
            dirty: false,
        }
    }

    /// Brings forward the root's next periodic refresh of the tree if the cluster is no longer idle.
    pub(crate) fn schedule_round(&mut self, now: Instant, idle: &IdleTimer) {
        self.next_round = self.next_round.min(idle.next_after(self.last_round).max(now));
    }

    /// Whether this node has a path to the root.
    pub(crate) fn is_attached(&self) -> bool {
        self.route.is_some_and(|route| route.distance.is_some())
    }

    /// Returns the links to push over: tree links, and links to neighbours without a route. If this node has no route
    /// itself, returns all links.
    pub(crate) fn branches<P: Eq>(&self, links: &Links<P>) -> Slots {
        if !self.is_attached() {
            return links.all();
        }
        let parent = self.route.and_then(|route| route.parent);
        let lost = |link: &Link<P>| link.advert.is_some_and(|advert| advert.distance.is_none());
        let branch = |(slot, link): &(LinkSlot, &Link<P>)| link.child || Some(*slot) == parent || lost(link);
        links.iter().filter(branch).map(|(slot, _)| slot).collect()
    }

    pub(crate) fn forget_link(&mut self, slot: LinkSlot) {
        if let Some(route) = self.route.as_mut().filter(|route| route.parent == Some(slot)) {
            route.parent = None;
            route.distance = None;
        }
        self.dirty = true;
    }

    /// Returns the root, unless the root is this node or this node's parent.
    pub(crate) fn far_root<P: Peer>(&self, table: &Table<P>, links: &Links<P>) -> Option<MemberIndex> {
        let route = self.route?;
        let parent = links.get(route.parent?)?.row;
        table.find_live_short(route.root).filter(|root| *root != parent)
    }

    pub(crate) fn has_parent(&self) -> bool {
        self.route.is_some_and(|route| route.parent.is_some())
    }

    #[inline]
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let stale = self.stale_since.map(|since| since + self.slowest_timeout * STALE_PARENT_TIMEOUT);
        let lost = self.lost_since.map(|since| since + ROOT_TIMEOUT);
        let round = match self.route {
            Some(route) if route.parent.is_some() || route.distance.is_none() => None,
            // Only the root has a distance and no parent.
            Some(_) => Some(self.next_round),
            None => self.claim_at,
        };
        let adopt = self.adopt_at.map(|(_, at)| at);
        crate::time::earliest([
            stale,
            lost,
            round,
            adopt,
            self.request_round_at,
            self.advertise_at,
            self.load.poll_timeout(),
        ])
    }

    /// Returns the distance to the root through a neighbour. Returns `None` if the neighbour has no route to this root,
    /// or if its route might lead back through this node.
    fn offer<P: Peer>(&self, table: &Table<P>, me: u32, root: u32, slot: LinkSlot, link: &Link<P>) -> Option<u32> {
        let advert = link.advert.filter(|advert| advert.root == root && advert.root != me && !advert.parent)?;
        let distance = advert.distance?;
        table.find_live_short(advert.root)?;
        let (round, shortest) = self.feasible;
        let follows = shortest < u32::MAX && self.route.is_some_and(|route| route.root == root);
        // The current parent stays feasible even if its distance grows, because it does not route through this node
        // (RFC 8966 §3.5.3).
        let stays = self.route.is_some_and(|route| route.parent == Some(slot));
        let feasible =
            !follows || is_ahead(advert.round, round) || advert.round == round && (stays || distance < shortest);
        feasible.then(|| distance.saturating_add(link_cost(table, link)))
    }

    /// Elects the member with the lowest short name as the root. The candidates are this node, the current root, and
    /// the live roots that neighbours can reach.
    fn elect<P: Peer>(&self, table: &Table<P>, me: u32, links: &Links<P>, now: Instant) -> Option<u32> {
        let known = links.iter().filter_map(|(_, link)| link.advert.filter(|advert| advert.distance.is_some()));
        let live = known.map(|advert| advert.root).filter(|root| *root != me && table.find_live_short(*root).is_some());
        // Keep the current root as a candidate even while no neighbour has a route to it.
        let followed = self.route.map(|route| route.root).filter(|root| table.find_live_short(*root).is_some());
        let best = live.chain(followed).min();
        let claims = self.claim_at.is_some_and(|at| at <= now);
        if claims && best.is_none_or(|best| me <= best) { Some(me) } else { best }
    }

    /// Recomputes the route.
    fn choose<P: Peer>(&mut self, table: &Table<P>, me: u32, links: &Links<P>, now: Instant) -> Option<Route> {
        let since = self.stale_since.take();
        let root = self.elect(table, me, links, now)?;
        if root == me {
            return Some(Route { root, round: self.own_round, distance: Some(0), parent: None });
        }
        if self.route.is_none_or(|route| route.root != root) {
            self.feasible = (0, u32::MAX);
        }
        let offers = links.iter().filter_map(|(slot, link)| Some((self.offer(table, me, root, slot, link)?, slot)));
        let offers: SmallVec<(u32, LinkSlot), MAX_LINKS> = offers.collect();
        let parent = self.route.filter(|route| route.root == root).and_then(|route| route.parent);
        let best = offers.iter().min().copied();
        let current = offers.iter().find(|(_, slot)| Some(*slot) == parent).copied();
        let round = |slot: LinkSlot| links.get(slot).and_then(|link| link.advert).map_or(0, |advert| advert.round);
        let newest = offers.iter().map(|(_, slot)| round(*slot)).reduce(|a, b| if is_newer(a, b) { a } else { b });
        let Some((best, through)) = best else {
            let round = self.route.filter(|route| route.root == root).map_or(0, |route| route.round);
            return Some(Route { root, round, distance: None, parent: None });
        };
        // A parent that has not heard of the newest round may be cut off from the root.
        let behind = current.zip(newest).is_some_and(|((_, slot), newest)| is_newer(newest, round(slot)));
        self.stale_since = behind.then(|| since.unwrap_or(now));
        let stale =
            self.stale_since.take_if(|since| now >= *since + self.slowest_timeout * STALE_PARENT_TIMEOUT).is_some();
        let (distance, slot) = match current {
            // Switch parents only for an improvement of more than 5 %.
            Some((distance, slot)) if !stale && best >= distance - distance / 20 => (distance, slot),
            _ => (best, through),
        };
        Some(Route { root, round: round(slot), distance: Some(distance), parent: Some(slot) })
    }

    /// Returns the number of the next round that this node starts as the root. It is newer than any round that the
    /// neighbours know of, even a forged one.
    fn next_round<P: Eq>(&self, me: u32, links: &Links<P>) -> u16 {
        let last_sent = links.iter().filter_map(|(_, link)| link.advert).filter(|advert| advert.root == me);
        let newest = last_sent.fold(self.own_round, |round, advert| {
            if is_ahead(advert.round, self.own_round) && is_newer(advert.round, round) { advert.round } else { round }
        });
        newest.wrapping_add(1)
    }

    /// Returns when the route to the root was lost.
    pub(crate) fn lost_since(&self) -> Option<Instant> {
        self.lost_since
    }

    /// Forgets a root that has been unreachable for too long.
    fn forget_lost(&mut self, now: Instant) {
        if self.lost_since.is_some_and(|since| now >= since + ROOT_TIMEOUT) {
            self.lost_since = None;
            self.route = None;
        }
    }

    fn follow(&mut self, now: Instant, route: Route) {
        self.lost_since = if route.distance.is_some() { None } else { self.lost_since.or(Some(now)) };
        if self.route.is_some_and(|before| before.round != route.round) {
            // The requested round has arrived.
            self.request_round_at = None;
        }
        if let Some(distance) = route.distance {
            let (round, shortest) = self.feasible;
            let renewed = shortest == u32::MAX || is_newer(route.round, round);
            self.feasible = if renewed { (route.round, distance) } else { (round, shortest.min(distance)) };
        }
        self.route = Some(route);
    }
}

impl<P: Peer> Broadcast<P> {
    pub(super) fn handle_advert(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, advert: Advert) {
        let Some(link) = self.links.get_mut(slot) else { return };
        link.heard = cx.now;
        if is_overtaken(link, advert, cx.now) {
            return;
        }
        link.advert_at = cx.now;
        let adopted = advert.parent && !link.child;
        if link.child && !advert.parent {
            // The neighbour appears to have switched parents, but its advert may be stale and have arrived out of
            // order. Send an advert in response, so that the neighbour learns that this node no longer treats it as a
            // child.
            link.last_sent = None;
        }
        if link.advert.replace(advert) == Some(advert) && advert.parent {
            // A child repeats its advert to check that this node has registered it as a child, so respond with an
            // advert.
            link.last_sent = None;
        }
        let left = link.child && !advert.parent;
        link.child = advert.parent;
        let me = cx.table.local_short_name(*cx.me);
        let route = self.tree.route;
        // The neighbour has missed an advert if it disagrees about whether it is this node's parent, or if it is a
        // child that is still in an old round.
        let parent = route.and_then(|route| route.parent) == Some(slot);
        let behind = route.is_some_and(|route| route.root == advert.root && is_newer(route.round, advert.round));
        if advert.child != parent || (behind && advert.parent) {
            link.last_sent = None;
        }
        // If this node is the root and sees a round that it never started, the round must be forged. Start a newer one,
        // but at a limited rate, because rounds could otherwise start faster than they propagate.
        let is_forged = Some(advert.root) == me && is_ahead(advert.round, self.tree.own_round);
        if is_forged || advert.hurry {
            self.request_round(cx);
        }
        self.tree.dirty = true;
        if adopted {
            self.ask_recent(cx, slot);
        }
        if left && self.tree.load.is_high() {
            self.cancel_queued_pushes(slot);
        }
    }

    /// Requests a new round, or starts one if this node is the root. Requests over the rate limit are delayed.
    pub(super) fn request_round(&mut self, cx: &mut Cx<'_, P>) {
        self.tree.request_round_at = self.tree.round_requests.wait(cx.now);
        if self.tree.request_round_at.is_some() {
            return;
        }
        self.tree.round_requests.sent(cx.now, self.tree.slowest_timeout * MIN_ROUND_INTERVAL, true);
        self.tree.needs_round = true;
        if self.tree.route.is_some_and(|route| route.parent.is_none() && route.distance.is_some()) {
            self.tree.next_round = cx.now;
        }
    }

    /// Updates the route after a change, and sends adverts to neighbours.
    #[inline(never)]
    pub(super) fn update_tree(&mut self, cx: &mut Cx<'_, P>) {
        let Some(me) = cx.table.local_short_name(*cx.me) else { return };
        let due = self.tree.poll_timeout().is_some_and(|due| due <= cx.now);
        if !due && !core::mem::take(&mut self.tree.dirty) {
            return;
        }
        self.tree.slowest_timeout = self.links.slowest_timeout();
        let claim_at = || cx.now + self.tree.slowest_timeout * ROOT_CLAIM_DELAY;
        self.tree.claim_at = (self.links.len() > 0).then(|| self.tree.claim_at.unwrap_or_else(claim_at));
        self.tree.dirty = false;
        self.tree.forget_lost(cx.now);
        if self.tree.request_round_at.is_some_and(|at| at <= cx.now) {
            self.request_round(cx);
        }
        self.rebalance_children(cx);
        let is_root = |tree: &Tree| tree.route.is_some_and(|route| route.root == me);
        let Some(mut route) = self.tree.choose(cx.table, me, &self.links, cx.now) else {
            // Without neighbours, no root is known. Clear the route even if this node was the root, because its short
            // name may have changed since then.
            (self.tree.route, self.tree.adopt_at, self.tree.advertise_at) = (None, None, None);
            return;
        };
        if route.root == me && (cx.now >= self.tree.next_round || !is_root(&self.tree)) {
            self.tree.own_round = self.tree.next_round(me, &self.links);
            route.round = self.tree.own_round;
            self.tree.last_round = cx.now;
            self.tree.next_round = self.overlay.idle.next_after(cx.now);
            self.tree.needs_round = false;
        }
        if route.distance.is_none() {
            self.request_round(cx);
            if self.links.len() > 0 && self.overlay.timeout_backoff() == 1 {
                self.overlay.next_maintenance =
                    self.overlay.next_maintenance.min(cx.now + self.tree.slowest_timeout * NO_ROUTE_TIMEOUTS);
            }
        }
        let renewed = self.tree.route.is_none_or(|before| (before.root, before.round) != (route.root, route.round));
        let has_new_parent = self.tree.route.is_none_or(|before| before.parent != route.parent);
        self.tree.follow(cx.now, route);
        self.update_penalties(cx.now, renewed);
        self.adopt_parent(cx.now, route);
        self.send_adverts(cx, route, has_new_parent);
    }

    /// Resends the advert to a new parent until the parent confirms it. If the advert were lost, the parent would never
    /// push to this node.
    fn adopt_parent(&mut self, now: Instant, route: Route) {
        let before = self.tree.adopt_at.take();
        let Some(slot) = route.parent else { return };
        let Some(link) = self.links.get_mut(slot).filter(|link| link.advert.is_some_and(|advert| !advert.child)) else {
            return;
        };
        let at = before.filter(|(of, _)| *of == slot).map_or(now + link.path.timeout(), |(_, at)| at);
        if at <= now {
            link.last_sent = None;
        }
        // Allow for the link's rate limit on adverts.
        let next = link.adverts.wait(now).unwrap_or(now) + link.path.timeout();
        self.tree.adopt_at = Some((slot, if at <= now { next } else { at }));
    }

    fn send_adverts(&mut self, cx: &mut Cx<'_, P>, route: Route, has_new_parent: bool) {
        let hurry = self.tree.needs_round;
        self.tree.advertise_at = None;
        for (slot, link) in self.links.iter_mut() {
            let parent = route.parent == Some(slot);
            let advert = Advert {
                parent,
                child: link.child,
                // Send a request for a new round to the parent, or to all neighbours if there is no route.
                hurry: hurry && (parent || route.distance.is_none()),
                root: route.root,
                round: route.round,
                distance: route.distance.map(|cost| cost.saturating_add(link.penalty.cost)),
            };
            if link.last_sent.is_some_and(|last_sent| !needs_advert(last_sent, advert)) {
                continue;
            }
            let is_adoption = parent && has_new_parent;
            if let Some(at) = link.adverts.wait(cx.now).filter(|_| !is_adoption) {
                self.tree.advertise_at = Some(self.tree.advertise_at.map_or(at, |first| first.min(at)));
                continue;
            }
            // Do not increase the backoff when advertising a better root (one with a lower short name). The number of
            // such adverts is bounded, because the root's short name can only decrease for as long as the root is not
            // lost.
            let lower = link.last_sent.is_some_and(|last_sent| advert.root < last_sent.root);
            link.adverts.sent(cx.now, link.path.timeout(), !lower);
            self.tree.needs_round &= !advert.hurry;
            link.last_sent = Some(advert);
            self.intents.push(
                cx.stats,
                Target { row: Some(link.row), ..Target::to(link.addr.clone()) },
                Intent::Advert(advert),
            );
        }
    }
}

/// Whether an advert arrived out of order, which is detectable because a neighbour's round never decreases.
fn is_overtaken<P>(link: &Link<P>, advert: Advert, now: Instant) -> bool {
    let newer = |last: Advert| last.root == advert.root && is_newer(last.round, advert.round);
    now < link.advert_at + link.path.timeout() && link.advert.is_some_and(newer)
}

/// Whether an advert differs enough from the last one to be sent promptly. Losing a child does not count, because the
/// child already knows that it has left. A distance change of up to 5 % can wait for the next round.
fn needs_advert(last_sent: Advert, advert: Advert) -> bool {
    let apart = match (last_sent.distance, advert.distance) {
        (Some(last_sent), Some(now)) => last_sent.abs_diff(now) > last_sent / 20,
        (None, None) => false,
        _ => true,
    };
    apart
        || advert.hurry
        || (advert.child && !last_sent.child)
        || (last_sent.root, last_sent.round, last_sent.parent) != (advert.root, advert.round, advert.parent)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::broadcast::harness::Harness;
    use crate::random::Rng;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns the links of a random connected graph, with their RTTs.
    fn graph(rng: &mut Rng, count: usize) -> Vec<(usize, usize, Duration)> {
        let length = |rng: &mut Rng| Duration::from_millis(1 + rng.below(60) as u64);
        let mut links: Vec<_> =
            (1..count).map(|at| (rng.below(at.min(8)).max(at.saturating_sub(8)), at, length(rng))).collect();
        for _ in 0..count {
            let (a, b) = (rng.below(count), rng.below(count));
            let degree = |at| links.iter().filter(|(a, b, _)| *a == at || *b == at).count();
            let there = links.iter().any(|(c, d, _)| (*c, *d) == (a, b) || (*c, *d) == (b, a));
            if a != b && !there && degree(a) < MAX_LINKS && degree(b) < MAX_LINKS {
                links.push((a, b, length(rng)));
            }
        }
        links
    }

    fn linked(links: &[(usize, usize, Duration)], count: usize) -> Harness {
        let mut harness = Harness::new(count);
        links.iter().for_each(|(a, b, length)| harness.link(*a, *b, *length));
        harness
    }

    fn route(harness: &mut Harness, at: usize) -> Option<Route> {
        harness.parts(at).0.tree.route
    }

    fn branches(harness: &mut Harness, at: usize) -> Slots {
        let (broadcast, _) = harness.parts(at);
        broadcast.tree.branches(&broadcast.links)
    }

    /// Returns the path from a node up to one without a parent.
    fn path_to_root(harness: &mut Harness, from: usize) -> Vec<usize> {
        let (mut path, mut at) = (alloc::vec![from], from);
        while let Some(slot) = route(harness, at).and_then(|route| route.parent) {
            at = harness.other(at, slot);
            assert!(!path.contains(&at), "a loop: {path:?} to {at}");
            path.push(at);
        }
        path
    }

    /// Checks that all nodes have a path to the same root, and that both ends of each link agree about it.
    fn check_tree(harness: &mut Harness) {
        let root = harness.lowest();
        for at in (0..harness.nodes.len()).filter(|at| !harness.dead[*at]).collect::<Vec<_>>() {
            assert_eq!(path_to_root(harness, at).last(), Some(&root), "the root of {at}");
            let own = route(harness, at).expect("a route");
            assert_eq!(own.root, Harness::short(root));
            let own_branches = branches(harness, at);
            for slot in harness.parts(at).0.links.all().iter() {
                let other = harness.other(at, slot);
                let back = harness.slot(other, at).expect("a link has two ends");
                let parent = own.parent == Some(slot);
                assert_eq!(own_branches.contains(slot), branches(harness, other).contains(back));
                assert_eq!(
                    harness.parts(other).0.links.get(back).expect("a link").child,
                    parent,
                    "{other} is the parent of {at}"
                );
                if parent {
                    let (parts, cx) = harness.parts(at);
                    let cost = link_cost(cx.table, parts.links.get(slot).expect("a link"));
                    let (own, above) = (
                        own.distance.expect("a way"),
                        route(harness, other).expect("a route").distance.expect("a way"),
                    );
                    assert!(own.abs_diff(above + cost) <= above / 20, "{at}: {own}, {above} + {cost}");
                }
            }
        }
    }

    #[test]
    fn lowest_short_name_becomes_the_root_of_all_nodes() {
        for count in [2, 3, 10, 40] {
            let links: Vec<_> = (1..count).map(|at| (at - 1, at, Duration::from_millis(20))).collect();
            let mut harness = linked(&links, count);
            harness.run(10 * SECOND, || true);
            check_tree(&mut harness);
        }
    }

    /// Relays enough messages through a node to put it under load.
    fn relay(harness: &mut Harness, at: usize) {
        let (broadcast, cx) = harness.parts(at);
        let start = cx.now;
        (0..300).for_each(|ms| {
            broadcast.tree.dirty |= broadcast.tree.load.count(start + Duration::from_millis(ms), false, false, 0);
        });
    }

    #[test]
    fn tree_converges_without_loops_despite_loss_and_reordering() {
        for seed in 0..40 {
            let mut rng = Rng::new([seed; 32]);
            let count = 3 + rng.below(25);
            let mut harness = linked(&graph(&mut rng, count), count);
            for _ in 0..2000 {
                harness.now += Duration::from_millis(5);
                if seed % 2 == 1 {
                    relay(&mut harness, rng.below(count));
                }
                harness.update(rng.below(count));
                for _ in 0..rng.below(6).min(harness.in_flight.len()) {
                    let position = rng.below(harness.in_flight.len());
                    match rng.below(4) {
                        0 => _ = harness.in_flight.remove(position),
                        _ => harness.deliver(position),
                    }
                }
                (0..count).for_each(|at| _ = path_to_root(&mut harness, at));
            }
            harness.run(30 * SECOND, || true);
            check_tree(&mut harness);
        }
    }

    #[test]
    fn routes_are_close_to_the_shortest_paths() {
        for seed in 0..20 {
            let mut rng = Rng::new([seed; 32]);
            let links = graph(&mut rng, 24);
            let mut harness = linked(&links, 24);
            harness.run(25 * SECOND, || true);
            let mut shortest = [u32::MAX; 24];
            shortest[harness.lowest()] = 0;
            for (a, b, cost) in links.iter().cycle().take(links.len() * 24) {
                let cost = (cost.as_micros() / 2 / UNIT) as u32 + HOP_COST;
                shortest[*a] = shortest[*a].min(shortest[*b].saturating_add(cost));
                shortest[*b] = shortest[*b].min(shortest[*a].saturating_add(cost));
            }
            for (at, shortest) in shortest.into_iter().enumerate() {
                let distance = route(&mut harness, at).and_then(|route| route.distance).expect("a way");
                assert!(
                    distance >= shortest * 19 / 20 && distance <= shortest * 5 / 4,
                    "seed {seed}, {at}: {distance}, {shortest}"
                );
            }
        }
    }

    #[test]
    fn a_root_that_dies_is_replaced_by_the_next_lowest() {
        for seed in 0..20 {
            let mut rng = Rng::new([seed; 32]);
            // Two nodes with links to all others keep the graph connected.
            let mut links = graph(&mut rng, 11);
            links.retain(|(a, b, _)| *a > 1 && *b > 1);
            links.extend(
                (2..11).flat_map(|at| [(0, at, Duration::from_millis(40)), (1, at, Duration::from_millis(30))]),
            );
            let mut harness = linked(&links, 11);
            harness.run(3 * SECOND, || true);
            let root = harness.lowest();
            harness.kill(root);
            // All routes change at the same time, so the interval between adverts backs off to its maximum.
            harness.run(6 * SECOND, || true);
            check_tree(&mut harness);
        }
    }

    #[test]
    fn lost_route_recovers_before_the_next_periodic_round() {
        // In a ring, the node's remaining neighbour is farther from the root than the node itself was.
        let count = 8;
        let links: Vec<_> = (0..count).map(|at| (at, (at + 1) % count, Duration::from_millis(10))).collect();
        let mut harness = linked(&links, count);
        harness.run(12 * SECOND, || true);
        let child = (0..count).find(|at| path_to_root(&mut harness, *at).len() == 2).expect("a neighbour of the root");
        let parent = path_to_root(&mut harness, child)[1];
        for (at, other) in [(child, parent), (parent, child)] {
            let slot = harness.slot(at, other).expect("a link");
            harness.parts(at).0.remove_link(slot);
        }
        harness.run(SECOND, || true);
        assert_eq!(path_to_root(&mut harness, child).len(), count);
    }

    #[test]
    fn child_retransmits_until_its_parent_confirms() {
        let mut harness = linked(&[(0, 1, SECOND / 50)], 2);
        let child = 1 - harness.lowest();
        let mut lost = 0;
        for _ in 0..600 {
            harness.now += SECOND / 200;
            (0..2).for_each(|at| harness.update(at));
            while let Some((from, _, advert)) = harness.in_flight.front() {
                if *from == child && advert.parent && lost < 3 {
                    harness.in_flight.pop_front();
                    lost += 1;
                } else {
                    harness.deliver(0);
                }
            }
        }
        assert_eq!(lost, 3);
        check_tree(&mut harness);
    }

    #[test]
    fn tree_recovers_from_forged_rounds() {
        for leap in
            [1, 1000, MAX_ROUNDS_AHEAD - 1, MAX_ROUNDS_AHEAD, MAX_ROUNDS_AHEAD + 1, (1 << 15) - 1, 1 << 15, u16::MAX]
        {
            for victim in 0..10 {
                let mut rng = Rng::new([7; 32]);
                let mut harness = linked(&graph(&mut rng, 10), 10);
                harness.run(3 * SECOND, || true);
                let root = harness.lowest();
                let slot = harness.parts(victim).0.links.all().iter().next().expect("a link");
                let forger = harness.other(victim, slot);
                for step in 1..5 {
                    let round = route(&mut harness, victim).expect("a route").round.wrapping_add(leap);
                    let forged = Advert {
                        parent: false,
                        child: false,
                        hurry: step == 3,
                        root: Harness::short(root),
                        round,
                        distance: Some(0),
                    };
                    harness.deliver_advert(forger, victim, forged);
                }
                harness.run(2 * ROOT_TIMEOUT + SECOND, || true);
                check_tree(&mut harness);
            }
        }
    }

    #[test]
    fn endless_changes_at_a_neighbour_cause_few_adverts() {
        let mut harness = linked(&[(0, 1, SECOND / 50), (1, 2, SECOND / 50), (2, 0, SECOND / 50)], 3);
        harness.run(10 * SECOND, || true);
        let root = harness.lowest();
        let (victim, forger) = ((root + 1) % 3, (root + 2) % 3);
        let round = route(&mut harness, victim).expect("a route").round;
        harness.in_flight.clear();
        for step in 0..2000_u16 {
            harness.now += SECOND / 200;
            let (parent, distance) = (step % 2 == 0, Some(u32::from(step % 7) * 1000));
            let round = round.wrapping_add(step / 3);
            let forged = Advert { parent, child: !parent, hurry: true, root: Harness::short(root), round, distance };
            harness.deliver_advert(forger, victim, forged);
        }
        let answers = harness.in_flight.iter().filter(|(from, ..)| *from == victim).count();
        assert!((4..=2 * 13).contains(&answers), "{answers} in 10 s on two links");
    }

    #[test]
    fn round_numbers_wrap_around() {
        let mut harness = linked(&[(0, 1, SECOND / 50), (1, 2, SECOND / 50)], 3);
        let root = harness.lowest();
        harness.parts(root).0.tree.own_round = u16::MAX - 1;
        harness.run(45 * SECOND, || true);
        assert!(harness.parts(root).0.tree.own_round < 10);
        let round = harness.parts(root).0.tree.own_round;
        check_tree(&mut harness);
        assert!((0..3).all(|at| route(&mut harness, at).is_some_and(|route| route.round == round)));
    }
}
