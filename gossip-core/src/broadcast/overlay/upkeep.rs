//! Regular work on the overlay: measuring members, asking for missing links, exchanging long links for short ones, and
//! noticing that the network has changed.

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

/// Interval between looks at the links while nothing happens.
const UPKEEP: Duration = Duration::from_secs(1);
/// Interval between measurements until enough members are measured, and number of members measured at once.
const MEASURE_INTERVAL: Duration = Duration::from_millis(200);
const MEASURED_AT_ONCE: usize = 4;
/// Number of measured members from which the nearest one is good enough for the time being.
const MIN_MEASURED: usize = 8;
/// Time after which a node without a path to the root wants one more link, as a multiple of the timeout of its slowest
/// link. All its neighbours may have lost the path too.
pub(crate) const LOST: u32 = 2;
/// Time after the loss of a link in which two members are asked for each missing one, because they may be gone as well.
const FAST_REPAIR_TIME: Duration = Duration::from_secs(2);
/// Time after which a node with a place in the tree stops hurrying to find further links.
const FAST_SEEK_TIME: Duration = Duration::from_secs(20);
/// Time after which a silent link is checked. Each round of the tree is heard on all links.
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
                // There may be nobody to ask for many seconds, as while a member that lags is measured.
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

    /// Notes whether links are missing. Returns whether that has long been so, and this node can do without them. The
    /// remaining members may never answer, for example because their member tables are full.
    fn seeks_in_vain(&mut self, now: Instant, is_seeking: bool) -> bool {
        let can_wait = is_seeking && self.links.len() > 0 && self.tree.lost_since().is_none();
        let since = self.overlay.seeking_since.unwrap_or(now).max(self.overlay.lost_link.unwrap_or(Instant::ZERO));
        self.overlay.seeking_since = can_wait.then_some(since);
        can_wait && now >= since + FAST_SEEK_TIME
    }

    /// Updates the tree, and the topics that are wanted along it, after a change.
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
        // Paths are measured when no messages are in the way.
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

    /// Measures members that are neither neighbours nor being asked. Returns whether more should be measured soon.
    fn measure(&mut self, cx: &mut Cx<'_, P>, others: usize) -> bool {
        let goal = cx.config.broadcast.candidates.min(others.saturating_sub(self.links.len()));
        let measuring = self.overlay.measured < goal;
        // Measurements go on after that, because members join and paths change.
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

    /// Asks for missing links, and gives up or exchanges others. Returns whether there is more to ask for.
    fn seek(&mut self, cx: &mut Cx<'_, P>, others: usize) -> bool {
        let wanted = |choice| {
            let held = self.links.iter().filter(|(_, link)| link.mine == Some(choice)).count();
            let asked = self.overlay.questions.iter().filter(|question| question.wanted == Some(choice)).count();
            (held, asked)
        };
        let (near, asked_near) = wanted(Choice::Near);
        let (random, asked_random) = wanted(Choice::Random);
        let free = others.saturating_sub(self.links.len());
        // A node without neighbours asks two random members at once.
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

    /// Returns the longest link of a kind that is not in `kept`. Links without an advert are new, and the neighbour may be
    /// about to use them for the tree.
    fn longest(&self, choice: Choice, kept: Slots) -> Option<(LinkSlot, Duration)> {
        let is_old = |link: &Link<P>| link.mine == Some(choice) && link.advert.is_some();
        let chosen = self.links.iter().filter(|(slot, link)| is_old(link) && !kept.contains(*slot));
        chosen.map(|(slot, link)| (slot, link.path.shortest)).max_by_key(|(_, length)| *length)
    }

    /// Gives up the longest surplus link of a kind. Links of the tree stay, or members behind them would be cut off.
    fn give_up_surplus(&mut self, cx: &mut Cx<'_, P>, choice: Choice, surplus: bool) {
        if let Some((slot, _)) = self.longest(choice, self.tree.branches(&self.links)).filter(|_| surplus) {
            self.give_up(cx, slot);
        }
    }

    /// Asks for a near link that is shorter than the longest near one.
    fn exchange(&mut self, cx: &mut Cx<'_, P>) {
        let Some((_, length)) = self.longest(Choice::Near, Slots::default()) else { return };
        let shorter = |one: &&Candidate| one.rtt + MIN_RTT_GAIN < length * 4 / 5;
        if let Some(row) = self.nearest(cx.now, shorter) {
            self.ask_member(cx, row, Some(Choice::Near));
        }
    }

    /// Ends this node's interest in a link. The link stays while the neighbour wants it.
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

/// Minimum gain in the round trip that is worth an exchange.
const MIN_RTT_GAIN: Duration = Duration::from_millis(1);
