//! Timers of the membership protocol.

use core::time::Duration;

use super::{Intent, MemberIndex, Membership, Phase, Status};
use crate::event::{Event, JoinError};
use crate::explain::explain;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::{Instant, earliest};
use crate::wire::membership::Ping;

/// Maximum number of rounds of gossip that a slow loop sends in one turn.
const MAX_ROUNDS_PER_TURN: u32 = 4;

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
            Some(self.reconnect_at),
            self.checks.poll_timeout(),
            self.roll_call.poll_timeout(),
            self.promises.poll_timeout(),
            self.indirect.poll_timeout(),
            self.joining.poll_timeout(),
            self.kept_contacts.poll_timeout(),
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
            self.reconnect(cx);
            self.retry_missing_contact(cx);
            self.ask_contacts(cx);
            self.probe_path(cx);
            self.repair(cx);
            self.watch_partition(cx);
            self.ask_namesakes(cx);
            while self.tombstones.front().is_some_and(|(forgotten, _)| *forgotten <= cx.now) {
                self.drop_oldest_tombstone(cx);
            }
        }
        if self.gossip_at.is_some_and(|at| at <= cx.now) {
            self.gossip(cx);
        }
    }

    /// Does the work of each probe interval.
    fn begin_period(&mut self, cx: &mut Cx<'_, P>) {
        while self.schedule.poll_timeout() <= cx.now {
            if let Some(ping) = self.schedule.poll_ping(cx.now, &cx.config.membership, cx.table, cx.rng) {
                if ping.promise.is_none() {
                    self.expect_lateness(cx, ping.target);
                }
                self.probe(cx, ping.target, ping.promise);
            }
        }
        self.review_former_members(cx);
        self.watch_minority(cx);
        self.suspect_partition(cx);
        self.consider_roll_call(cx);
        if cx.table.alive() < cx.table.live().len() {
            self.rejoin_if_deaf(cx);
        }
        // A small part of a cluster has few members to look for the others, so each looks more often.
        if self.is_in_minority(cx.table) && cx.table.alive() <= cx.config.membership.suspicion.observers {
            self.ping_a_down_member(cx);
        }
    }

    /// Pings a random member that is down, and returns it.
    fn ping_a_down_member(&mut self, cx: &mut Cx<'_, P>) -> Option<MemberIndex> {
        let index = cx.table.random_down(cx.rng)?;
        let number = self.recheck_number(cx, index);
        // The member may receive and not send. It must not take this ping for a sign that it is heard.
        self.intents.push(cx.stats, Target::member(cx.table, index), Intent::Ping { number, promise: Ping::DEAF });
        Some(index)
    }

    fn ask_contacts(&mut self, cx: &mut Cx<'_, P>) {
        self.joining.meet(cx.now, &cx.config.membership, cx.table);
        while let Some(contact) = self.joining.expired(cx.now) {
            explain!(
                WARN,
                ?contact,
                "join failed: no answer within `membership.join_timeout`; the contact is asked again"
            );
            cx.events.push(Event::Join { contact, result: Err(JoinError::NoAnswer) });
        }
        while let Some((contact, cookie)) = self.joining.due(cx.now, &cx.config.membership) {
            self.join_by_stream(cx, &contact);
            self.intents.push(cx.stats, Target::to(contact), Intent::Join { cookie });
        }
    }

    /// Contacts members that are down for as long as they are remembered, so that a split of any length heals.
    fn reconnect(&mut self, cx: &mut Cx<'_, P>) {
        if cx.now < self.reconnect_at {
            return;
        }
        let interval = cx.config.membership.reconnect_interval.max(cx.table.typical_response_timeout());
        // Each wait is up to a quarter shorter, so that members do not act in step.
        let jitter = Duration::from_micros(cx.rng.below(interval.as_micros() as usize / 4) as u64);
        self.reconnect_at = cx.now + (interval - jitter);
        // This comes first, because it waits while any other contact is asked.
        if cx.table.live().len() == 1 {
            self.joining.retry(cx.now, &cx.config.membership, cx.rng);
        }
        if let Some(index) = self.ping_a_down_member(cx) {
            // Only a join gets an answer over the stream lane, and the datagrams of a deaf node may not pass.
            let needs_join = self.is_deaf(cx) && cx.config.transport.stream.is_some();
            // If the two have declared each other down, an encrypted ping proves too little. A join is proved by its cookie.
            #[cfg(feature = "identities")]
            let needs_join = needs_join || self.takes_unsigned() == Some(false);
            if needs_join {
                self.joining.ask_once(cx.now, &cx.config.membership, &cx.table.row(index).addr, true);
            }
        }
        #[cfg(feature = "identities")]
        self.repeat_signature(cx);
        self.rejoin_behind_nat(cx, |status| status == Status::Down);
        self.ask_absent(cx);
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
        // A node that is alone keeps its updates. The next member that it meets starts the gossip again.
        let is_alone = self.is_running() && cx.table.live().len() == 1;
        let updates = self.updates.len() + self.lazy.queue.len() > 0 && !is_alone;
        if updates {
            let config = &cx.config.membership;
            let table = &*cx.table;
            let rounds = table.paths.turns.periods_per_turn(config.gossip_interval, MAX_ROUNDS_PER_TURN);
            let is_alive = |index| table.row(index).status == Status::Alive;
            for index in table.pick(cx.rng, config.fanout * rounds as usize, is_alive) {
                self.intents.push(cx.stats, Target::member(cx.table, index), Intent::Gossip);
            }
        }
        // The packets are not written yet, so only the next call can see whether updates are left.
        if updates || profiles {
            let config = &cx.config.membership;
            let is_urgent = updates || !self.profiles.is_stalled();
            self.gossip_at = Some(cx.now + if is_urgent { config.gossip_interval } else { config.probe_timeout });
        }
    }
}
