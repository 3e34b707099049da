//! Timers of the membership protocol.

use super::{Intent, Membership, Phase, Status};
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::{Instant, earliest};

impl<P: Peer> Membership<P> {
    pub(super) fn next_timer(&self) -> Option<Instant> {
        let leaving = match self.phase {
            Phase::Left => return None,
            Phase::Leaving { until, goodbye: Some(goodbye), .. } => {
                return earliest([Some(until), Some(goodbye.send_at), self.gossip_at]);
            }
            Phase::Leaving { until, asked, goodbye: None } => {
                let said = if self.intents.is_empty() { asked } else { until };
                return Some(self.gossip_at.unwrap_or(said).min(until));
            }
            Phase::HandingOver { until, next } => Some(until.min(next)),
            Phase::Yielding { until } => return Some(until),
            Phase::Running => None,
        };
        earliest([
            leaving,
            Some(self.schedule.poll_timeout()),
            Some(self.address_book.poll_timeout()),
            self.checks.poll_timeout(),
            self.roll_call.poll_timeout(),
            self.promises.poll_timeout(),
            self.indirect.poll_timeout(),
            self.joining.poll_timeout(),
            self.handshakes.poll_timeout(),
            self.size_prober.poll_timeout(),
            self.repair.poll_timeout(),
            self.partition.poll_timeout(),
            self.namesakes.poll_timeout(),
            self.gossip_at,
            self.tombstones.front().map(|(forgotten, _)| *forgotten),
        ])
    }

    pub(super) fn handle_timers(&mut self, cx: &mut Cx<'_, P>) {
        if self.is_running() {
            if self.schedule.poll_timeout() <= cx.now {
                self.begin_period(cx);
            }
            self.continue_roll_call(cx);
            self.check_promises(cx);
            self.run_checks(cx);
            self.handle_indirect_timeouts(cx);
            self.handle_join_timers(cx);
            self.handle_retry_timer(cx);
            self.probe_path(cx);
            self.repair(cx);
            self.watch_partition(cx);
            self.retry_conflict_probes(cx);
            while self.tombstones.front().is_some_and(|(forgotten, _)| *forgotten <= cx.now) {
                self.drop_oldest_tombstone(cx);
            }
        }
        if self.gossip_at.is_some_and(|at| at <= cx.now) {
            self.gossip(cx);
        }
    }

    /// Runs the tasks that are due once per probe interval.
    fn begin_period(&mut self, cx: &mut Cx<'_, P>) {
        if let Some(ping) = self.schedule.poll_ping(cx.now, &cx.config.membership, cx.table, cx.rng) {
            self.probe(cx, ping.target, ping.promise);
        }
        self.review_former_members(cx);
        self.write_off_members(cx);
        self.watch_minority(cx);
        self.suspect_partition(cx);
        self.consider_roll_call(cx);
        if cx.table.alive() < cx.table.live().len() {
            self.rejoin_if_isolated(cx);
        }
        // On the small side of a partition, only a few members can search for the rest of the cluster, so each of them
        // pings the down members more often.
        if self.is_in_minority(cx.table) && cx.table.alive() <= cx.config.membership.suspicion.observers {
            self.ping_a_down_member(cx);
        }
    }

    fn gossip(&mut self, cx: &mut Cx<'_, P>) {
        self.gossip_at = None;
        self.last_gossip_at = cx.now;
        let (mut profiles, mut contact) = (false, self.profiles.begin_round(cx.table));
        for _ in 0..self.profiles.requests() {
            let Some((peer, members)) = self.profiles.request(cx.table, cx.rng, contact.take()) else { break };
            profiles = true;
            self.intents.push(cx.stats, Target::to(peer), Intent::ProfileRequest(members));
        }
        // A node without peers keeps its updates queued, and resumes gossiping when it meets a member.
        let is_alone = self.is_running() && cx.table.live().len() == 1;
        let updates = self.updates.len() + self.lazy.queue.len() > 0 && !is_alone;
        if updates {
            let config = &cx.config.membership;
            let table = &*cx.table;
            let is_alive = |index| table.row(index).status == Status::Alive;
            for index in table.pick(cx.rng, config.fanout, is_alive) {
                self.intents.push(cx.stats, Target::member(cx.table, index), Intent::Gossip);
            }
        }
        self.send_address_announcement(cx);

        // Schedule another round even if this one may empty the queue. Updates are dequeued only when the packets are
        // encoded, so it is not known yet whether any will remain.
        let has_more_to_send = updates || self.address_announcements_left > 0;
        if has_more_to_send || profiles {
            let config = &cx.config.membership;
            let is_urgent = has_more_to_send || !self.profiles.is_stalled();
            self.gossip_at = Some(cx.now + if is_urgent { config.gossip_interval } else { config.probe_timeout });
        }
    }
}
