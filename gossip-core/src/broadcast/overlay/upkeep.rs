//! Periodic overlay maintenance: probes RTTs, requests missing links, replaces slow links with faster ones, and detects
//! network changes.

use core::time::Duration;

use super::links::{Choice, Link};
use super::rest::{PERIOD, RESTING_PERIOD};
use super::slots::{LinkSlot, Slots};
use super::{Candidate, MAX_QUESTIONS};
use crate::broadcast::Broadcast;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::Instant;
use crate::wire::overlay::LinkKind;

/// Maintenance interval while the overlay is stable.
const UPKEEP: Duration = Duration::from_secs(1);
/// Interval between batches of RTT probes, until enough members have been measured.
const MEASURE_INTERVAL: Duration = Duration::from_millis(200);
const MEASURED_AT_ONCE: usize = 4;
/// Number of members to measure before choosing the first nearby neighbours.
const MIN_MEASURED: usize = 8;
/// How long a node may have no route to the root before it requests an extra link, in timeouts of its slowest link. All
/// its current neighbours may have lost their routes too.
pub(crate) const LOST: u32 = 2;
/// For this long after losing a link, two members are asked per missing link, since they may have failed too.
const FAST_REPAIR_TIME: Duration = Duration::from_secs(2);
/// How long a node that is attached to the tree searches for more links at the full rate.
const FAST_SEEK_TIME: Duration = Duration::from_secs(20);
/// How long a link may be silent before it is checked. Every tree round produces traffic on all links.
const IDLE_CHECK_DELAY: Duration = RESTING_PERIOD.saturating_add(PERIOD);

impl<P: Peer> Broadcast<P> {
    pub(in crate::broadcast) fn look_after_links(&mut self, cx: &mut Cx<'_, P>) {
        self.heed_membership(cx);
        self.repeat_questions(cx);
        self.repeat_checks(cx);
        if cx.now < self.overlay.next_upkeep.min(self.overlay.early_upkeep) {
            return;
        }
        self.overlay.rest.update(cx.now, cx.table.fingerprint(), self.flights.last());
        self.tree.schedule_round(cx.now, &self.overlay.rest);
        self.drop_the_dead(cx);
        let others = cx.table.live().len().saturating_sub(1);
        let measuring = self.measure(cx, others);
        let questions_before = self.overlay.questions.len();
        let seeking = self.seek(cx, others);
        let has_asked = self.overlay.questions.len() > questions_before;
        let wait = match (measuring, seeking) {
            (true, _) => MEASURE_INTERVAL * self.overlay.restraint(),
            (false, true) => {
                let wait = cx.table.typical_response_timeout() * self.overlay.restraint() * self.overlay.reluctance();
                // Avoid spinning when there is no candidate, which can last for seconds while a slow member is probed.
                wait.clamp(if has_asked { Duration::ZERO } else { MEASURE_INTERVAL }, PERIOD)
            }
            (false, false) => UPKEEP,
        };
        let wait = if self.seeks_in_vain(cx.now, seeking) { wait.max(UPKEEP) } else { wait };
        let jitter = cx.rng.below(wait.as_micros() as usize / 4) as u64;
        self.overlay.early_upkeep = cx.now + (wait - Duration::from_micros(jitter));
        let slack = if measuring || seeking { Duration::ZERO } else { UPKEEP / 2 };
        self.overlay.next_upkeep = self.overlay.early_upkeep + slack;
    }

    /// Returns whether the search for more links has been failing for long enough to slow it down, provided that this
    /// node does not depend on them. The remaining members may never respond, for example if their member tables are
    /// full.
    fn seeks_in_vain(&mut self, now: Instant, is_seeking: bool) -> bool {
        let can_wait = is_seeking && self.links.len() > 0 && self.tree.lost_since().is_none();
        let since = self.overlay.seeking_since.unwrap_or(now).max(self.overlay.lost_link.unwrap_or(Instant::ZERO));
        self.overlay.seeking_since = can_wait.then_some(since);
        can_wait && now >= since + FAST_SEEK_TIME
    }

    /// Updates the tree and the topic subscriptions along it after a change.
    pub(in crate::broadcast) fn tend_links(&mut self, cx: &mut Cx<'_, P>) {
        self.topics.changed |= self.tree.dirty;
        self.tend_tree(cx);
        if self.topics.active && self.sum_up() {
            self.tend_tree(cx);
        }
    }

    /// Unanswered membership pings are a sign that neighbours may be gone, seconds before membership reports a failure.
    fn heed_membership(&mut self, cx: &mut Cx<'_, P>) {
        let misses = cx.table.loss.misses();
        if core::mem::replace(&mut self.overlay.misses, misses) != misses && cx.table.loss.is_sign() {
            self.check_all(cx);
        }
    }

    fn drop_the_dead(&mut self, cx: &mut Cx<'_, P>) {
        // Measure RTTs only while no message traffic can distort them.
        let last_message = self.flights.last().filter(|at| cx.now >= *at + UPKEEP);
        for slot in self.links.all().iter() {
            let Some(link) = self.links.get(slot) else { continue };
            let there = cx.table.is_member(link.row, link.member) && cx.table.is_live_at(link.row, &link.addr);
            if !there {
                self.remove_link(slot);
            } else if cx.now.since(link.heard) > IDLE_CHECK_DELAY
                || last_message.is_some_and(|at| link.is_in_doubt(cx.now, at))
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
        // Keep probing occasionally after reaching the goal, because members join and paths change.
        if !measuring && cx.now < self.overlay.rest.next_after(self.overlay.measured_at) {
            return false;
        }
        self.overlay.measured_at = cx.now;
        let count = if measuring { MEASURED_AT_ONCE } else { 1 };
        for row in cx.table.pick(cx.rng, count, |row| !self.is_engaged(row)) {
            if self.overlay.questions.len() < MAX_QUESTIONS {
                self.ask_member(cx, row, None);
            }
        }
        measuring
    }

    fn is_engaged(&self, row: MemberIndex) -> bool {
        self.links.find(row).is_some() || self.overlay.questions.iter().any(|question| question.row == row)
    }

    /// Requests missing links, and releases or replaces others. Returns whether more links are still needed.
    fn seek(&mut self, cx: &mut Cx<'_, P>, others: usize) -> bool {
        let wanted = |choice| {
            let held = self.links.iter().filter(|(_, link)| link.mine == Some(choice)).count();
            let asked = self.overlay.questions.iter().filter(|question| question.wanted == Some(choice)).count();
            (held, asked)
        };
        let (near, asked_near) = wanted(Choice::Near);
        let (random, asked_random) = wanted(Choice::Random);
        let free = others.saturating_sub(self.links.len());
        // A node without neighbours asks two random members concurrently.
        let lost = self.tree.lost_since().is_some_and(|since| cx.now >= since + self.links.patience() * LOST);
        let random_goal =
            if self.links.len() == 0 { 2 } else { cx.config.broadcast.random_neighbours + usize::from(lost) };
        let at_once = if self.overlay.lost_link.is_some_and(|at| cx.now < at + FAST_REPAIR_TIME) { 2 } else { 1 };
        let missing_random = random_goal.saturating_sub(random).min(free);
        for _ in asked_random..missing_random * at_once {
            for row in cx.table.pick(cx.rng, 1, |row| !self.is_engaged(row)) {
                self.ask_member(cx, row, Some(Choice::Random));
            }
        }
        let near_goal = cx.config.broadcast.near_neighbours;
        let missing_near = near_goal.saturating_sub(near).min(free);
        if self.overlay.measured >= MIN_MEASURED.min(others) || missing_near == free {
            for _ in asked_near..missing_near * at_once {
                if let Some(row) = self.nearest(cx.now, |_| true) {
                    self.ask_member(cx, row, Some(Choice::Near));
                }
            }
        }
        self.give_up_surplus(cx, Choice::Random, random > random_goal);
        self.give_up_surplus(cx, Choice::Near, near > near_goal);
        if missing_near == 0 && near == near_goal && asked_near == 0 {
            self.exchange(cx);
        }
        let is_missing = missing_random > 0 || (missing_near > 0 && !self.overlay.candidates.is_empty());
        is_missing && asked_near + asked_random < free
    }

    fn nearest(&self, now: Instant, fits: impl Fn(&&Candidate) -> bool) -> Option<MemberIndex> {
        let free = |one: &&Candidate| one.after <= now && !self.is_engaged(one.row) && fits(one);
        self.overlay.candidates.iter().find(free).map(|one| one.row)
    }

    /// Returns the slowest link of a kind, excluding `kept`. New links without an advert are also excluded, because the
    /// neighbour may be about to use them for the tree.
    fn longest(&self, choice: Choice, kept: Slots) -> Option<(LinkSlot, Duration)> {
        let is_old = |link: &Link<P>| link.mine == Some(choice) && link.advert.is_some();
        let chosen = self.links.iter().filter(|(slot, link)| is_old(link) && !kept.contains(*slot));
        chosen.map(|(slot, link)| (slot, link.path.shortest)).max_by_key(|(_, length)| *length)
    }

    /// Releases the slowest surplus link of a kind. Tree links are kept, to avoid disconnecting downstream members.
    fn give_up_surplus(&mut self, cx: &mut Cx<'_, P>, choice: Choice, surplus: bool) {
        if let Some((slot, _)) = self.longest(choice, self.tree.branches(&self.links)).filter(|_| surplus) {
            self.give_up(cx, slot);
        }
    }

    /// Requests a link to a candidate that is clearly closer than the farthest nearby neighbour.
    fn exchange(&mut self, cx: &mut Cx<'_, P>) {
        let Some((_, length)) = self.longest(Choice::Near, Slots::default()) else { return };
        let shorter = |one: &&Candidate| one.rtt + MIN_RTT_GAIN < length * 4 / 5;
        if let Some(row) = self.nearest(cx.now, shorter) {
            self.ask_member(cx, row, Some(Choice::Near));
        }
    }

    /// Releases this node's claim on a link. The link stays open if the neighbour still wants it.
    fn give_up(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot) {
        let Some(link) = self.links.get_mut(slot) else { return };
        link.mine = None;
        let to = Target { row: Some(link.row), ..Target::to(link.addr.clone()) };
        if link.theirs {
            self.tell_link(cx, to, LinkKind::Release, 0);
        } else {
            self.remove_link(slot);
            self.tell_link(cx, to, LinkKind::Drop, 0);
        }
    }
}

/// Minimum RTT improvement that justifies replacing a link.
const MIN_RTT_GAIN: Duration = Duration::from_millis(1);
