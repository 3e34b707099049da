//! Permits to start tasks that must start once. The committee gives one for each start, to the first member that asks.

mod stored;
mod sweep;

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU32;
use std::time::Duration;

use gossip_committee::registry::{Client, Command, Condition, Reply};
use gossip_committee::{Answer, Ticket};
use gossip_core::{Instant, Node, Peer};
use gossip_tasks::{TaskId, Tasks, Why};

use self::stored::Permit;
use self::sweep::Sweep;

/// Pause after a request that the committee did not take.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Time in which another member with the permit usually reports the task, or gives the permit back.
const REPORT_TIME: Duration = Duration::from_secs(5);

/// The request for the permit of one start.
#[derive(Clone, Copy, Debug)]
struct Request {
    id: TaskId,
    start: u32,
    /// Tells it apart from an earlier request of this member for the same start, whose permit may be used.
    serial: u64,
    /// The version of another member's permit, if that member has had its time to report.
    refused_for: Option<u64>,
}

impl Request {
    fn key(&self) -> String {
        stored::permit_key(self.id, self.start)
    }

    /// The beginning of the permit's value.
    fn holder<P: Peer>(&self, node: &Node<P>) -> String {
        let me = node.identity();
        format!("{}.{} {} ", me.id, me.generation, self.serial)
    }
}

/// The parts of a member that a permit concerns.
pub(crate) struct Cx<'a, P: Peer> {
    pub(crate) node: &'a mut Node<P>,
    pub(crate) now: Instant,
    pub(crate) tasks: &'a mut Tasks,
    pub(crate) committee: &'a mut Client,
}

impl<P: Peer> Cx<'_, P> {
    fn time(&self) -> stored::Time {
        let decided_ms = self.committee.committee().decided_time(self.now);
        stored::Time { decided_ms, unix_s: self.node.wall_clock(self.now) / 1000 }
    }
}

/// The permits that this member is asking for.
#[derive(Debug)]
pub(crate) struct Permits {
    asked: BTreeMap<Ticket, Request>,
    /// Requests to repeat, by their time.
    paused: BTreeMap<Instant, Vec<Request>>,
    /// Permits to delete, with their versions, for which the committee could not be asked yet.
    returned: VecDeque<(String, u64)>,
    requests: u64,
    sweep: Sweep,
}

impl Permits {
    pub(crate) fn new(now: Instant, horizons: NonZeroU32) -> Self {
        Self {
            asked: BTreeMap::new(),
            paused: BTreeMap::new(),
            returned: VecDeque::new(),
            requests: 0,
            sweep: Sweep::new(now, horizons),
        }
    }

    /// Asks whether a task may start here, for as long as the task waits for that.
    pub(crate) fn obtain<P: Peer>(&mut self, cx: &mut Cx<'_, P>, id: TaskId, start: u32) {
        self.requests += 1;
        self.ask(cx, Request { id, start, serial: self.requests, refused_for: None });
    }

    fn ask<P: Peer>(&mut self, cx: &mut Cx<'_, P>, request: Request) {
        if cx.tasks.why(request.id) != Some(Why::NoPermit) {
            return;
        }
        let value = Permit::value(&request.holder(cx.node), cx.time());
        let write = Command::Write { key: request.key(), value: Some(value), condition: Condition::Version(0) };
        match cx.committee.ask(cx.node, cx.now, &write) {
            Ok(ticket) => _ = self.asked.insert(ticket, request),
            Err(_) => self.pause(cx.now + RETRY_PAUSE, request),
        }
    }

    fn pause(&mut self, until: Instant, request: Request) {
        self.paused.entry(until).or_default().push(request);
    }

    /// Handles the answer to a command. Returns false if the command was not about a permit. The agreed key tells
    /// the outcome, because an answer can be lost.
    pub(crate) fn handle_answer<P: Peer>(
        &mut self,
        cx: &mut Cx<'_, P>,
        ticket: Ticket,
        answer: Option<&Answer<Reply>>,
    ) -> bool {
        if self.sweep.handle_answer(cx, ticket, answer) {
            return true;
        }
        let Some(request) = self.asked.remove(&ticket) else { return false };
        let permit = cx.committee.committee().machine().and_then(|registry| registry.keys.get(&request.key()));
        match permit.map(|permit| (permit.value.starts_with(request.holder(cx.node).as_bytes()), permit.version)) {
            None => self.pause(cx.now + RETRY_PAUSE, request),
            Some((false, version)) if request.refused_for != Some(version) => {
                self.pause(cx.now + REPORT_TIME, Request { refused_for: Some(version), ..request });
            }
            Some((is_own, version)) => {
                let is_granted = is_own && !self.sweep.may_have_deleted(cx, request.id);
                let is_taken = cx.tasks.permit(cx.node, cx.now, request.id, request.start, is_granted);
                if is_granted && !is_taken {
                    self.returned.push_back((request.key(), version));
                }
                self.give_back(cx);
            }
        }
        true
    }

    /// Gives back the permits that were not used, because another owner of their task may ask for them.
    fn give_back<P: Peer>(&mut self, cx: &mut Cx<'_, P>) {
        while let Some((key, version)) = self.returned.front() {
            if !delete(cx, key.clone(), *version) {
                self.paused.entry(cx.now + RETRY_PAUSE).or_default();
                return;
            }
            self.returned.pop_front();
        }
    }

    pub(crate) fn handle_timeout<P: Peer>(&mut self, cx: &mut Cx<'_, P>) {
        self.sweep.handle_timeout(cx, self.requests > 0);
        while let Some(due) = self.paused.first_entry().filter(|first| *first.key() <= cx.now) {
            let requests = due.remove();
            self.give_back(cx);
            requests.into_iter().for_each(|request| self.ask(cx, request));
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.paused.keys().next().copied().into_iter().chain(self.sweep.poll_timeout()).min()
    }
}

/// Asks the committee to delete a permit. Returns false if it could not be asked.
fn delete<P: Peer>(cx: &mut Cx<'_, P>, key: String, version: u64) -> bool {
    let delete = Command::Write { key, value: None, condition: Condition::Version(version) };
    cx.committee.ask(cx.node, cx.now, &delete).is_ok()
}
