//! Periodic overlay maintenance: probes RTTs, requests missing links, replaces slow links with faster ones, and detects
//! network changes.

use core::time::Duration;

use super::idle::{IDLE_PERIOD, PERIOD};
use super::links::{Link, LinkReason};
use super::slots::{LinkSlot, Slots};
use super::{Candidate, MAX_REQUESTS};
use crate::broadcast::Broadcast;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::Instant;
use crate::wire::overlay::LinkKind;

/// Maintenance interval while the overlay is stable.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between batches of RTT probes, until enough members have been measured.
const MEASURE_INTERVAL: Duration = Duration::from_millis(200);
/// Number of RTT probes in each batch.
const PROBE_BATCH: usize = 4;
/// Number of members to measure before choosing the first nearby neighbours.
const MIN_MEASURED: usize = 8;
/// How long a node may have no route to the root before it requests an extra link, as a multiple of its slowest link's
/// timeout. The extra link helps if all current neighbours have lost their routes too.
pub(crate) const NO_ROUTE_TIMEOUTS: u32 = 2;
/// How long the node replaces links more aggressively after losing one. During this time it asks two members for each
/// missing link instead of one, because the failure that broke the link may also have affected the members that it
/// asks.
const FAST_REPAIR_TIME: Duration = Duration::from_secs(2);
/// How long a node that is attached to the tree searches for more links before the search slows down.
const FAST_SEEK_TIME: Duration = Duration::from_secs(20);
/// How long a link may be silent before it is checked. A healthy link is not normally silent for this long, because the
/// root's periodic refresh of the tree produces traffic on all links.
const IDLE_CHECK_DELAY: Duration = IDLE_PERIOD.saturating_add(PERIOD);

impl<P: Peer> Broadcast<P> {
    pub(in crate::broadcast) fn maintain_links(&mut self, cx: &mut Cx<'_, P>) {
        self.check_links_on_probe_loss(cx);
        self.retry_requests(cx);
        self.retry_checks(cx);
        if cx.now < self.overlay.next_maintenance.min(self.overlay.early_maintenance) {
            return;
        }
        self.overlay.idle.update(cx.now, cx.table.fingerprint(), self.flights.last());
        self.tree.schedule_round(cx.now, &self.overlay.idle);
        self.prune_links(cx);
        let others = cx.table.live().len().saturating_sub(1);
        let measuring = self.measure(cx, others);
        let requests_before = self.overlay.requests.len();
        let seeking = self.seek(cx, others);
        let has_asked = self.overlay.requests.len() > requests_before;
        let wait = match (measuring, seeking) {
            (true, _) => MEASURE_INTERVAL * self.overlay.timeout_backoff(),
            (false, true) => {
                let wait = cx.table.typical_response_timeout()
                    * self.overlay.timeout_backoff()
                    * self.overlay.rejection_backoff();
                // Avoid spinning when there is no candidate, which can last for seconds while a slow member is probed.
                wait.clamp(if has_asked { Duration::ZERO } else { MEASURE_INTERVAL }, PERIOD)
            }
            (false, false) => MAINTENANCE_INTERVAL,
        };
        let wait = if self.is_search_stalled(cx.now, seeking) { wait.max(MAINTENANCE_INTERVAL) } else { wait };
        let jitter = cx.rng.below(wait.as_micros() as usize / 4) as u64;
        self.overlay.early_maintenance = cx.now + (wait - Duration::from_micros(jitter));
        let slack = if measuring || seeking { Duration::ZERO } else { MAINTENANCE_INTERVAL / 2 };
        self.overlay.next_maintenance = self.overlay.early_maintenance + slack;
    }

    /// Returns whether to slow down the search for more links: the search has been failing for a while, and this node
    /// already has a neighbour and has not lost its route.
    ///
    /// The remaining members may never respond, for example if their member tables are full.
    fn is_search_stalled(&mut self, now: Instant, is_seeking: bool) -> bool {
        let can_wait = is_seeking && self.links.len() > 0 && self.tree.lost_since().is_none();
        let since = self.overlay.seeking_since.unwrap_or(now).max(self.overlay.lost_link.unwrap_or(Instant::ZERO));
        self.overlay.seeking_since = can_wait.then_some(since);
        can_wait && now >= since + FAST_SEEK_TIME
    }

    /// Updates the tree and the topic subscriptions along it after a change.
    pub(in crate::broadcast) fn update_routing(&mut self, cx: &mut Cx<'_, P>) {
        self.topics.changed |= self.tree.dirty;
        self.update_tree(cx);
        if self.topics.active && self.recompute_interests() {
            self.update_tree(cx);
        }
    }

    /// Checks the links if unanswered membership pings suggest that members have failed. This detects a lost neighbour
    /// seconds before membership reports the failure.
    fn check_links_on_probe_loss(&mut self, cx: &mut Cx<'_, P>) {
        let misses = cx.table.loss.misses();
        if core::mem::replace(&mut self.overlay.misses, misses) != misses && cx.table.loss.suggests_failures() {
            self.check_all(cx);
        }
    }

    fn prune_links(&mut self, cx: &mut Cx<'_, P>) {
        // Measure RTTs only while no message traffic can distort them.
        let last_message = self.flights.last().filter(|at| cx.now >= *at + MAINTENANCE_INTERVAL);
        for slot in self.links.all().iter() {
            let Some(link) = self.links.get(slot) else { continue };
            let is_live = cx.table.is_member(link.row, link.member) && cx.table.is_live_at(link.row, &link.addr);
            if !is_live {
                self.remove_link(slot);
            } else if cx.now.since(link.heard) > IDLE_CHECK_DELAY
                || last_message.is_some_and(|at| link.needs_rtt_probe(cx.now, at))
            {
                self.check(cx, slot);
            }
        }
        self.overlay.candidates.retain(|candidate| cx.table.is_member(candidate.row, candidate.member));
    }

    /// Probes the RTT to members that have no link or outstanding request. Returns whether more probes are needed soon.
    fn measure(&mut self, cx: &mut Cx<'_, P>, others: usize) -> bool {
        let goal = cx.config.broadcast.candidates.min(others.saturating_sub(self.links.len()));
        let measuring = self.overlay.measured < goal;
        // Keep probing occasionally even after enough members have been measured, because members join and paths
        // change.
        if !measuring && cx.now < self.overlay.idle.next_after(self.overlay.measured_at) {
            return false;
        }
        self.overlay.measured_at = cx.now;
        let count = if measuring { PROBE_BATCH } else { 1 };
        for row in cx.table.pick(cx.rng, count, |row| !self.is_engaged(row)) {
            if self.overlay.requests.len() < MAX_REQUESTS {
                self.ask_member(cx, row, None);
            }
        }
        measuring
    }

    fn is_engaged(&self, row: MemberIndex) -> bool {
        self.links.find(row).is_some() || self.overlay.requests.iter().any(|request| request.row == row)
    }

    /// Requests missing links, releases surplus links and replaces slow ones. Returns whether more links are still
    /// needed.
    fn seek(&mut self, cx: &mut Cx<'_, P>, others: usize) -> bool {
        let wanted = |reason| {
            let held = self.links.iter().filter(|(_, link)| link.local_reason == Some(reason)).count();
            let asked = self.overlay.requests.iter().filter(|request| request.wanted == Some(reason)).count();
            (held, asked)
        };
        let (near, asked_near) = wanted(LinkReason::Near);
        let (random, asked_random) = wanted(LinkReason::Random);
        let free = others.saturating_sub(self.links.len());
        // A node that has had no route to the root for a while wants one extra random link. A node without neighbours
        // asks two random members concurrently.
        let lost = self
            .tree
            .lost_since()
            .is_some_and(|since| cx.now >= since + self.links.slowest_timeout() * NO_ROUTE_TIMEOUTS);
        let random_goal =
            if self.links.len() == 0 { 2 } else { cx.config.broadcast.random_neighbours + usize::from(lost) };
        let parallelism = if self.overlay.lost_link.is_some_and(|at| cx.now < at + FAST_REPAIR_TIME) { 2 } else { 1 };
        let missing_random = random_goal.saturating_sub(random).min(free);
        for _ in asked_random..missing_random * parallelism {
            for row in cx.table.pick(cx.rng, 1, |row| !self.is_engaged(row)) {
                self.ask_member(cx, row, Some(LinkReason::Random));
            }
        }
        let near_goal = cx.config.broadcast.near_neighbours;
        let missing_near = near_goal.saturating_sub(near).min(free);
        if self.overlay.measured >= MIN_MEASURED.min(others) || missing_near == free {
            for _ in asked_near..missing_near * parallelism {
                if let Some(row) = self.nearest(cx.now, |_| true) {
                    self.ask_member(cx, row, Some(LinkReason::Near));
                }
            }
        }
        self.release_surplus(cx, LinkReason::Random, random > random_goal);
        self.release_surplus(cx, LinkReason::Near, near > near_goal);
        if missing_near == 0 && near == near_goal && asked_near == 0 {
            self.replace_slowest(cx);
        }
        let is_missing = missing_random > 0 || (missing_near > 0 && !self.overlay.candidates.is_empty());
        is_missing && asked_near + asked_random < free
    }

    fn nearest(&self, now: Instant, fits: impl Fn(&&Candidate) -> bool) -> Option<MemberIndex> {
        let free = |one: &&Candidate| one.after <= now && !self.is_engaged(one.row) && fits(one);
        self.overlay.candidates.iter().find(free).map(|one| one.row)
    }

    /// Returns the slowest link that this node wants for `reason`, ignoring the links in `kept`. New links without an
    /// advert are also ignored, because the neighbour may be about to use them for the tree.
    fn longest(&self, reason: LinkReason, kept: Slots) -> Option<(LinkSlot, Duration)> {
        let is_old = |link: &Link<P>| link.local_reason == Some(reason) && link.advert.is_some();
        let chosen = self.links.iter().filter(|(slot, link)| is_old(link) && !kept.contains(*slot));
        chosen.map(|(slot, link)| (slot, link.path.shortest)).max_by_key(|(_, length)| *length)
    }

    /// Releases the slowest surplus link among those wanted for `reason`. Tree links are kept, to avoid disconnecting
    /// downstream members.
    fn release_surplus(&mut self, cx: &mut Cx<'_, P>, reason: LinkReason, surplus: bool) {
        if let Some((slot, _)) = self.longest(reason, self.tree.branches(&self.links)).filter(|_| surplus) {
            self.release_link(cx, slot);
        }
    }

    /// Tries to replace the slowest of the links that were chosen for their low RTT, by requesting a link to a
    /// candidate with a clearly lower RTT.
    fn replace_slowest(&mut self, cx: &mut Cx<'_, P>) {
        let Some((_, length)) = self.longest(LinkReason::Near, Slots::default()) else { return };
        let shorter = |one: &&Candidate| one.rtt + MIN_RTT_GAIN < length * 4 / 5;
        if let Some(row) = self.nearest(cx.now, shorter) {
            self.ask_member(cx, row, Some(LinkReason::Near));
        }
    }

    /// Releases this node's claim on a link. The link stays open if the neighbour still wants it.
    fn release_link(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot) {
        let Some(link) = self.links.get_mut(slot) else { return };
        link.local_reason = None;
        let to = Target { row: Some(link.row), ..Target::to(link.addr.clone()) };
        if link.is_wanted_by_peer {
            self.send_link_control(cx, to, LinkKind::Release, 0);
        } else {
            self.remove_link(slot);
            self.send_link_control(cx, to, LinkKind::Drop, 0);
        }
    }
}

/// Minimum RTT improvement that justifies replacing a link.
const MIN_RTT_GAIN: Duration = Duration::from_millis(1);
