//! Connects [`Tasks`] to the node: it dispatches the node's events and incoming messages, and runs the timers.
//!
//! See [`crate::worker`] for adverts, [`crate::task`] for keepers, and [`crate::tasks`] for the flush.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::direct::{DirectId, Undelivered};
use gossip_core::internal::{MembersExt as _, NodeDirectExt as _, NodeExt as _};
use gossip_core::kv::Scope;
use gossip_core::{Event, Identity, Instant, Layer, MemberChange, MemberEvent, Node, NodeId, Peer};

use crate::replica::copies::CopyResponse;
use crate::rules::authority::View;
use crate::store::OriginLog;
use crate::store::tombstones::Tombstone;
use crate::task::State;
use crate::tasks::{ADVERT_KEY, PORT, Tasks};
use crate::wire::Message;

/// Minimum time between two searches for the state of former members.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

impl<P: Peer> Layer<P> for Tasks {
    fn port(&self) -> u8 {
        PORT
    }

    fn handle_event(&mut self, node: &mut Node<P>, now: Instant, event: &Event<P>) -> bool {
        if self.advance(node, now) {
            self.flush_soon(node);
        }
        match event {
            Event::Direct(direct) if direct.port == PORT => {
                self.on_message_from(direct.from.id);
                match Message::decode(self.now, &direct.data) {
                    Some(Message::Want(id)) if id.is_partial() => self.send_origin(node, direct.from.id, id),
                    Some(message) => self.handle_message(direct.from, message),
                    None => self.counters.dropped += 1,
                }
            }
            Event::Sent { id, result } => {
                // Retrying is pointless if the member accepts no direct messages, so treat its silence as a rejection.
                let result = match *result {
                    Err(Undelivered::NoAnswer) if !node.members().accepts_direct_messages(id.to) => {
                        Err(Undelivered::InboxFull)
                    }
                    result => result,
                };
                if !self.on_send_result(*id, result) {
                    return false;
                }
            }
            Event::Members(changes) => {
                let change = |event: &MemberEvent<P>| (Identity::new(event.id, event.generation), event.change);
                if !self.handle_members(node, changes.iter().map(change).collect()) {
                    return false;
                }
            }
            Event::Kv(change) if &*change.key == ADVERT_KEY => {
                let Scope::Own(id) = change.scope else { return false };
                if id == self.me.id {
                    // The entry may be left over from an earlier generation of this member, so write the current one.
                    // If that fails, the only harm is that this member gets offers which it cannot use.
                    _ = self.advertise(node, now);
                } else {
                    self.read_advert(node, id);
                    // Older versions drop an offer that arrives before the worker is registered, so offer again.
                    self.owner.forget_offers(id);
                }
            }
            Event::Lagged(_) => {
                self.catch_up(node);
                let is_no_longer_pending = |id: &&DirectId| !node.directs().is_pending(**id);
                let lost_ids: Vec<DirectId> = self.outbox.sent.keys().filter(is_no_longer_pending).copied().collect();
                for id in lost_ids {
                    self.on_send_result(id, Err(Undelivered::NoAnswer));
                }
            }
            _ => return false,
        }
        self.flush_soon(node);
        matches!(event, Event::Direct(_) | Event::Sent { .. })
    }

    fn handle_timeout(&mut self, node: &mut Node<P>, now: Instant) {
        self.advance(node, now);
        if self.flush_at.is_some() && self.next_deadline().is_none_or(|at| at > now) {
            return self.flush(node);
        }

        self.handle_handshake_timeouts();
        self.handle_transfers();
        self.handle_log_timeouts();
        self.handle_recovery();
        self.handle_joining();
        if self.lookups.deadline.is_some_and(|at| at <= now) {
            self.continue_lookups();
        }
        self.expire_tasks();
        self.store.forget(now);
        self.forget_former_members(node);
        if self.advert_check_at.is_some_and(|at| at <= now) {
            // A full store is reported separately, and the next check retries.
            _ = self.advertise(node, now);
        }
        self.worker.handle_timeout(now);
        self.expire_pools();
        self.handle_owner_timeouts();
        self.resend_copies();
        self.owner.plan_due_offer_rounds(now);
        self.flush(node);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.flush_at.or(self.deadline)
    }

    fn has_news(&self) -> bool {
        !self.news.is_empty()
            || !self.store.unsaved_tombstones.is_empty()
            || self.store.unsaved_ids.as_ref().is_some_and(|unsaved| !unsaved.is_empty())
    }
}

impl Tasks {
    /// Returns the earliest timer. Timers change only in calls that end with a flush, so the flush caches this value.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let others = [
            self.store.poll_timeout(),
            self.worker.poll_timeout(),
            self.outbox.poll_timeout(),
            self.owner.poll_timeout(),
            self.lookups.deadline,
            self.advert_check_at,
            self.joining.waits_until(),
            self.handshakes.poll_timeout(),
            self.transfers.poll_timeout(self.now),
        ];
        let logs = self.store.logs.values().filter_map(OriginLog::poll_timeout);
        logs.chain(others.into_iter().flatten()).min()
    }

    /// Dispatches a message from a peer.
    pub(crate) fn handle_message(&mut self, from: Identity, message: Message) {
        match message {
            Message::Offer { skill, offer } => self.worker.handle_offer(from.id, &skill, offer),
            Message::Take { skill, slots, refuses_crashed } => {
                self.owner.record_request(from.id, refuses_crashed);
                if self.next_task_needs_best_worker(from.id, &skill) {
                    self.add_bid(from, &skill, slots);
                } else {
                    self.assign_tasks(from, skill, slots);
                }
            }
            Message::Give { skill, more, tasks } => self.handle_give(from, &skill, more, tasks),
            Message::Copies(records) => {
                let refused = self.handle_copies(from.id, records);
                self.send_refusal(from.id, refused);
            }
            Message::Reports(reports) => {
                for mut report in reports {
                    report.hops = report.hops.saturating_add(1);
                    self.route_report(report);
                }
            }
            Message::Stop(id) => self.stop_run(id),
            Message::Check(ids) => self.handle_run_check(ids),
            Message::Refuse(ids) if ids.first().is_some_and(|id| Tombstone::is_header(*id)) => {
                self.handle_tombstones(from.id, &ids);
            }
            Message::Refuse(ids) if ids.len() == 2 && ids[0].is_partial() => {
                self.handle_origin(ids[0], ids[1].origin.id);
            }
            Message::Refuse(ids) => {
                for id in ids {
                    self.on_copy_response(from.id, id, CopyResponse::Refused);
                    // A replica also rejects a query for a task whose copy it has not received yet, so send the copy
                    // again.
                    if self.owner.recovery().has_asked(from.id, id) {
                        self.replicate(id);
                    }
                    self.on_recovery_response(from.id, id);
                    self.on_fetch_response(from.id, id);
                }
            }
            Message::Hello { asks: true } => self.send_handshake_response(from.id),
            // Only outdated members send this.
            Message::Hello { asks: false } => self.handle_version(from, 1),
            Message::Version(version) => self.handle_version(from, version),
            Message::Claims { is_response, tasks } => self.handle_claims(from.id, is_response, tasks),
            Message::Probe => (),
            Message::Want(id) if self.is_archived(id) => self.request_archived(from.id, id),
            Message::Want(id) if self.get_or_receipt(id).is_some() => self.outbox.queue_copies(from.id, [id]),
            Message::Want(id) => match self.tombstone_of(id) {
                Some(tombstone) => self.send_tombstones(from.id, &[tombstone]),
                None => self.send_refusal(from.id, vec![id]),
            },
            Message::Begin(begin) => self.handle_begin(from, &begin),
            Message::Reply { transfer, reply } => self.handle_reply(from.id, transfer, reply),
            Message::Piece { transfer, offset, data } => self.handle_piece(from, transfer, offset, &data),
            Message::Part { id, start, offset, data } => self.handle_part(id, start, offset, &data),
        }
    }

    /// Handles members that have joined, restarted, failed or left. Returns false if nothing has changed.
    fn handle_members<P: Peer>(&mut self, node: &mut Node<P>, changes: Vec<(Identity, MemberChange)>) -> bool {
        let mut changed = Vec::new();
        let mut came_up = Vec::new();
        let mut left = BTreeSet::new();
        for (member, change) in changes {
            let has_drained = change == MemberChange::Left || !self.cluster.is_staying(member.id);
            let is_new = match change {
                MemberChange::Up | MemberChange::Flapping => {
                    came_up.push(member.id);
                    self.owner.authority.on_member_up();
                    self.record_restart(node, member);
                    self.cluster.up(member)
                }
                MemberChange::Down => {
                    self.record_failure(node, member.id);
                    self.cluster.down(member.id)
                }
                MemberChange::Left => {
                    left.insert(member.id);
                    self.release_holder(member.id);
                    self.stop_waiting_for(member.id);
                    self.cluster.down(member.id)
                }
                _ => false,
            };
            if is_new {
                changed.push((member.id, has_drained));
            }
        }
        if !self.cluster.has_changed {
            return false;
        }

        // A member that is gone or has restarted has lost its offers and its runs.
        for (id, has_drained) in changed {
            self.worker.forget_owner(id);
            self.outbox.forget(id);
            self.handshakes.forget(id);
            self.replica.forget_peer(id);
            self.lanes.forget(id);
            self.forget_transfers(id);
            self.owner.forget(id);
            // The advert may have arrived before the member, for example from a restored key-value store, in which case
            // no event reports it.
            self.read_advert(node, id);
            if has_drained {
                self.record_graceful_stop(id);
            }
            self.handle_lost_worker(id);
        }

        // An advert of this member's previous generation may also be there without an event, so write the current one.
        // If that fails, the only harm is that this member gets offers which it cannot use.
        _ = self.advertise(node, self.now);
        self.forget_former_members(node);
        self.rebalance(&left);
        for id in came_up {
            self.send_deferred_handshake_response(id);
        }
        true
    }

    /// Drops all state about members that the node has forgotten. This is a separate sweep, because some state must
    /// outlive a member's departure, and its last messages may be handled after it.
    fn forget_former_members<P: Peer>(&mut self, node: &Node<P>) {
        if self.now < self.sweep_at {
            return;
        }
        self.sweep_at = self.now + SWEEP_INTERVAL;

        let members = node.members();
        self.cluster.retain_members(|id| members.get(*id).is_some());
        let is_known = |id: &NodeId| self.cluster.is_live(*id) || members.get(*id).is_some();
        self.owner.retain_members(is_known);
        self.handshakes.retain_members(is_known);
        self.lanes.retain_members(is_known);
        self.store.drop_empty_logs(|origin| self.cluster.is_live_generation(origin));
    }

    /// Updates the clock, and handles a suspend of the machine or a new generation of the node. Returns whether either
    /// has happened.
    ///
    /// The node raises its generation when peers remember a higher one, for example after a restart with a clock that
    /// was set back.
    #[inline(never)]
    pub(crate) fn advance<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> bool {
        let slept = node.slept().saturating_sub(core::mem::replace(&mut self.slept, node.slept()));
        self.observe(node, now, slept);
        if !slept.is_zero() {
            self.store.advance_expiries(slept);
            self.expire_tasks();
        }
        if self.me == node.identity() {
            return !slept.is_zero();
        }
        self.me = node.identity();
        self.cluster.up(self.me);
        // Local runs continue, and `rebalance` reports them under the new generation.
        for id in self.store.running_at(self.me.id).filter(|id| self.is_running(*id)).collect::<Vec<_>>() {
            self.store.change(id, |record| record.state = State::Running(self.me));
        }
        self.rebalance(&BTreeSet::new());
        true
    }

    /// Updates the clock, and passes the current view of the cluster to the authority rules.
    fn observe<P: Peer>(&mut self, node: &Node<P>, now: Instant, slept: Duration) {
        let config = &node.config().membership;
        let before = core::mem::replace(&mut self.now, now);
        if now.since(before).max(slept) > config.probe_interval && node.members().len() > 1 {
            let resumed_at = if slept > config.probe_interval { now } else { node.resumed_at(now) };
            if resumed_at > before || !slept.is_zero() {
                self.owner.authority.on_resume(resumed_at);
            }
        }
        let view = View {
            is_joining: self.is_joining(),
            is_in_minority: node.is_in_minority(),
            has_majority: node.has_majority(),
            hears_all: node.hears_all(),
            alive: u16::try_from(node.members().live() - node.members().suspects()).unwrap_or(u16::MAX - 1),
            has_suspects: node.members().suspects() > 0,
            forget_after: config.forget_after,
        };
        self.observe_view(view);
    }

    /// Reads the live members and their adverts from the node.
    pub(crate) fn read_members<P: Peer>(&mut self, node: &Node<P>) {
        for member in node.members().iter().filter(|member| member.status.is_live()) {
            self.cluster.up(Identity::new(member.id, member.generation));
            self.read_advert(node, member.id);
        }
    }

    /// Resynchronises the members and adverts with the node, after events were lost.
    fn catch_up<P: Peer>(&mut self, node: &mut Node<P>) {
        let members = node.members();
        let is_gone = |id: &NodeId| members.get(*id).is_none_or(|member| !member.status.is_live());
        let gone = self.cluster.live().filter(is_gone).map(|id| (Identity::new(id, 0), MemberChange::Down));
        let live = members.iter().filter(|member| member.status.is_live());
        let live = live.map(|member| (Identity::new(member.id, member.generation), MemberChange::Up));
        let changes = gone.chain(live).collect();
        self.handle_members(node, changes);
        self.read_members(node);
    }

    /// Updates the cached skills and slots of one member.
    fn read_advert<P: Peer>(&mut self, node: &Node<P>, id: NodeId) {
        let stored = || node.kv().get(Scope::Own(id), ADVERT_KEY).map(|entry| entry.value);
        let own = (id == self.me.id).then(|| self.worker.advert());
        self.cluster.advertise(id, own.as_ref().map_or_else(stored, |own| own.as_deref().map(str::as_bytes)));
        self.owner.streaks.clear_reports(id, |skill| self.cluster.workers_with(skill).binary_search(&id).is_ok());
        if self.cluster.adopts(id) {
            self.mark_adoptable_runs(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use gossip_core::Config;
    use gossip_core::direct::Direct;
    use proptest::prelude::*;

    use super::*;
    use crate::config::TasksConfig;
    use crate::task::{Outcome, Record, Task, TaskId};

    const NOW: Instant = Instant::from_micros(1_000_000);

    fn member(number: u8) -> Identity {
        Identity::new(NodeId::from_bytes([number; 16]), 1)
    }

    /// A worker with little memory.
    fn start() -> (Node<u64>, Tasks) {
        let mut node = Node::new(member(1), 1, Config::lan(), [1; 32], NOW).unwrap();
        let config = TasksConfig { max_bytes: 20_000, ..TasksConfig::default() };
        let mut tasks = Tasks::new(&node, config);
        tasks.work(&mut node, NOW, &["ocr".parse().unwrap()], 2).unwrap();
        (node, tasks)
    }

    fn receive(node: &mut Node<u64>, tasks: &mut Tasks, from: Identity, data: &[u8]) {
        let direct = Direct { from, port: PORT, data: data.into() };
        assert!(tasks.handle_event(node, NOW, &Event::Direct(direct)));
    }

    #[test]
    fn a_member_cannot_fill_the_memory_of_another_one() {
        let (mut node, mut tasks) = start();
        let task = Task::new("ocr".parse().unwrap(), &[0; 500]);
        for number in 0..1000 {
            // Each copy names another generation of a member.
            let origin = Identity::new(member(2).id, number);
            let copies = Message::Copies(vec![(TaskId { origin, number }, Record::new(task.clone(), NOW))]);
            receive(&mut node, &mut tasks, member(2), &copies.encode(NOW));
        }
        assert!(tasks.bytes() <= 20_000 && tasks.counters().refused > 900, "{:?}", tasks.counters());
        let refused = tasks.submit(&mut node, NOW, task);
        assert_eq!(refused, Err(crate::news::SubmitError::Full { max: 20_000 }));
        assert!(tasks.store.logs.len() < 50, "{} logs", tasks.store.logs.len());
    }

    #[test]
    fn members_that_came_and_went_leave_nothing_behind() {
        let (mut node, mut tasks) = start();
        let mut now = NOW;
        for number in 2..10 {
            let visitor = member(number);
            tasks.handle_members(&mut node, vec![(visitor, MemberChange::Up)]);
            tasks.handle_members(&mut node, vec![(visitor, MemberChange::Left)]);

            // Its last messages are handled after its departure.
            let id = TaskId { origin: visitor, number: 1 };
            let state = State::Ended { outcome: Outcome::Done, by: visitor.id, result: [].into() };
            let record = Record { state, ..Record::new(Task::new("ocr".parse().unwrap(), b""), now) };
            tasks.on_message_from(visitor.id);
            tasks.handle_message(visitor, Message::Copies(vec![(id, record)]));
            tasks.handle_message(visitor, Message::Version(3));
            tasks.defer_handshake_response(visitor.id);
            tasks.cluster.advertise(visitor.id, Some(b"slots=1 can=a,b sets=a,b hot=a"));
            tasks.record_run_outcome(id, visitor.id, crate::owner::evidence::RunOutcome::Failed);

            // The result expires, and then its tombstone.
            for _ in 0..2 {
                now += crate::store::tombstones::TOMBSTONE_RETENTION;
                tasks.handle_timeout(&mut node, now);
            }
        }

        tasks.cluster.clear_replica_cache();
        let state = alloc::format!("{tasks:?}");
        let traces = |number| state.matches(&alloc::format!("{:?}", member(number).id)).count();
        assert_eq!((2..9).map(traces).collect::<Vec<_>>(), [0; 7]);
    }

    #[test]
    fn an_advert_lasts_while_its_worker_runs_and_expires_after_it() {
        let (mut node, mut tasks) = start();
        for hour in 1..=100 {
            let now = NOW + Duration::from_secs(3600 * hour);
            node.handle_timeout(now);
            let is_advertised = node.kv().get(Scope::Own(member(1).id), ADVERT_KEY).is_some();
            if hour <= 72 {
                assert!(is_advertised, "hour {hour}");
                if tasks.deadline.is_some_and(|at| at <= now) {
                    tasks.handle_timeout(&mut node, now);
                }
            }
        }
        assert!(node.kv().get(Scope::Own(member(1).id), ADVERT_KEY).is_none());
    }

    #[test]
    fn a_mark_for_tasks_that_do_not_exist_yet_ends_none_of_them() {
        let (mut node, mut tasks) = start();
        let tombstone = |last| {
            let tombstone = Tombstone { origin: member(1), numbers: 1..=last, retention_left: Duration::from_secs(60) };
            Message::Refuse(tombstone.to_ids().to_vec()).encode(NOW)
        };
        receive(&mut node, &mut tasks, member(2), &tombstone(1000));
        let id = tasks.submit(&mut node, NOW, Task::new("other".parse().unwrap(), b"")).unwrap();
        receive(&mut node, &mut tasks, member(3), &tombstone(1));
        assert_eq!(tasks.get(id).unwrap().state, State::Waiting);
    }

    #[test]
    fn nobody_can_start_more_tasks_here_than_there_are_slots() {
        let (mut node, mut tasks) = start();
        let task = Task::new("ocr".parse().unwrap(), b"");
        let given = |number| crate::wire::Assignment {
            has_crashed: false,
            id: TaskId { origin: member(2), number },
            start: 1,
            task: task.clone(),
        };
        let give = Message::Give {
            skill: task.skill.clone(),
            more: crate::wire::Offer::Available(0),
            tasks: (0..9).map(given).collect(),
        };
        receive(&mut node, &mut tasks, member(2), &give.encode(NOW));
        let runs = core::iter::from_fn(|| tasks.poll_news()).count();
        assert_eq!(runs, 2);
    }

    #[test]
    fn one_of_two_results_from_the_same_worker_counts_in_any_order() {
        let id = TaskId { origin: member(2), number: 1 };
        let ends = [[b"a", b"b"], [b"b", b"a"]].map(|results| {
            let (mut node, mut tasks) = start();
            for result in results {
                let state = State::Ended { outcome: Outcome::Done, by: member(3).id, result: result[..].into() };
                let record = Record { state, ..Record::new(Task::new("ocr".parse().unwrap(), b""), NOW) };
                receive(&mut node, &mut tasks, member(3), &Message::Copies(vec![(id, record)]).encode(NOW));
            }
            tasks.get(id).unwrap().state.clone()
        });
        assert_eq!(ends[0], ends[1]);
    }

    proptest! {
        #![proptest_config(crate::sized(ProptestConfig::with_cases(64), ProptestConfig::default()))]

        #[test]
        fn any_messages_in_any_order_do_no_harm(
            messages in proptest::collection::vec((0..4_u8, 0..16_u8, proptest::collection::vec(0..4_u8, 0..40)), 1..30),
        ) {
            let (mut node, mut tasks) = start();
            let id = tasks.submit(&mut node, NOW, Task::new("ocr".parse().unwrap(), b"x")).unwrap();
            for (from, kind, bytes) in messages {
                let data: Vec<u8> = core::iter::once(kind).chain(bytes).collect();
                receive(&mut node, &mut tasks, member(from), &data);
                tasks.handle_timeout(&mut node, NOW);
            }
            prop_assert!(tasks.get(id).is_some());
        }
    }
}
