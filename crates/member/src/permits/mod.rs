//! Permits to start tasks that must start once. The committee gives one for each start, to the first member that asks.
//! Another member may take a permit over once its holder has withdrawn its claim on the task.

mod idempotency;
mod reservations;
mod stored;
mod sweep;

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU32;
use std::time::Duration;

use gossip_committee::registry::{Client, Command, Condition, Reply};
use gossip_committee::{Answer, Mode, Ticket};
use gossip_core::{Instant, Node, Peer};
use gossip_tasks::{Claim, TaskId, Tasks, Why};

use self::idempotency::KeyHolder;
use self::stored::Permit;
pub(crate) use self::stored::is_reservation;
use self::sweep::Sweep;

/// Pause after a request that the committee did not take.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Time in which another member with the permit usually reports the task, or gives the permit back.
const REPORT_TIME: Duration = Duration::from_secs(5);
/// Time for which the decided time of an answer counts as known.
const TIME_VALIDITY: Duration = Duration::from_secs(600);

/// The request for the permit of one start.
#[derive(Clone, Copy, Debug)]
struct Request {
    id: TaskId,
    start: u32,
    /// Tells it apart from an earlier request of this member for the same start, whose permit may be used.
    serial: u64,
    /// The version of another member's permit, if that member has had its time to report.
    refused_for: Option<u64>,
    claim: Option<Claim>,
    /// The version of the unused permit or the reservation that it replaces, or 0.
    replaces: u64,
    is_exempt_from_marks: bool,
    /// Whether it was repeated because its idempotency key had no holder.
    has_asked_for_key: bool,
}

impl Request {
    fn key(&self) -> String {
        stored::permit_key(self.id, self.start)
    }

    /// The beginning of the permit's value.
    fn holder<P: Peer>(&self, node: &Node<P>) -> String {
        let me = node.identity();
        let claim = self.claim.map(|claim| format!(":{claim}")).unwrap_or_default();
        let exemption = if self.is_exempt_from_marks { ":reserved" } else { "" };
        format!("{}.{} {}{claim}{exemption} ", me.id, me.generation, self.serial)
    }

    /// Whether the task still waits for this request.
    fn is_wanted(&self, tasks: &mut Tasks) -> bool {
        tasks.why(self.id) == Some(Why::NoPermit) && tasks.claim(self.id) == self.claim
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
    /// Returns the value and the version of an agreed key.
    fn get(&self, key: &str) -> Option<(&[u8], u64)> {
        let agreed = self.committee.committee().machine()?.keys.get(key)?;
        Some((&agreed.value, agreed.version))
    }

    /// Whether this value of a task's permit shows that the task has not started.
    fn is_unused(&self, id: TaskId, value: &[u8]) -> bool {
        is_reservation(value) || stored::claim(value).is_some_and(|claim| self.tasks.is_withdrawn(id, claim))
    }

    fn time(&self) -> stored::Time {
        let decided_ms = self.committee.committee().decided_time(self.now);
        stored::Time { decided_ms, unix_s: self.node.wall_clock(self.now) / 1000 }
    }
}

/// The permits that this member is asking for.
#[derive(Debug)]
pub(crate) struct Permits {
    /// The commands in flight. That for an idempotency key has no request: the one for the permit follows it.
    asked: BTreeMap<Ticket, Option<Request>>,
    /// Requests to repeat, by their time.
    paused: BTreeMap<Instant, Vec<Request>>,
    /// Permits to delete, with their versions, for which the committee could not be asked yet.
    returned: VecDeque<(String, u64)>,
    requests: u64,
    knows_time_until: Instant,
    sweep: Sweep,
}

impl Permits {
    pub(crate) fn new(now: Instant, horizons: NonZeroU32) -> Self {
        Self {
            asked: BTreeMap::new(),
            paused: BTreeMap::new(),
            returned: VecDeque::new(),
            requests: 0,
            knows_time_until: now,
            sweep: Sweep::new(now, horizons),
        }
    }

    /// Asks whether a task may start here, for as long as the task waits for that.
    pub(crate) fn obtain<P: Peer>(&mut self, cx: &mut Cx<'_, P>, id: TaskId, start: u32) {
        self.requests += 1;
        let request = Request {
            id,
            start,
            serial: self.requests,
            refused_for: None,
            claim: cx.tasks.claim(id),
            replaces: 0,
            is_exempt_from_marks: false,
            has_asked_for_key: false,
        };
        self.ask(cx, request);
    }

    fn ask<P: Peer>(&mut self, cx: &mut Cx<'_, P>, mut request: Request) {
        if !request.is_wanted(cx.tasks) {
            return;
        }
        // A request that lies with the committee may be granted after a crash of this member, which would lose the task.
        if cx.committee.committee().mode(cx.node) == Mode::ReadOnly {
            return self.pause(cx.now + RETRY_PAUSE, request);
        }
        // The key ages by the decided time. A member without a vote learns that time from its first answer.
        let knows_time = cx.committee.committee().has_vote() || cx.now < self.knows_time_until;
        if let KeyHolder::Nobody { writes } = idempotency::holder(cx, request.id)
            && knows_time
        {
            for write in writes {
                self.asked.extend(cx.committee.ask(cx.node, cx.now, &write).map(|ticket| (ticket, None)));
            }
        }

        let (present, version) = cx.get(&request.key()).unwrap_or_default();
        if version == 0 || cx.is_unused(request.id, present) {
            request.replaces = version;
            request.is_exempt_from_marks = stored::is_exempt_from_marks(present);
        }
        let value = Some(Permit::value(&request.holder(cx.node), cx.time()));
        let write = Command::Write { key: request.key(), value, condition: Condition::Version(request.replaces) };
        match cx.committee.ask(cx.node, cx.now, &write) {
            Ok(ticket) => _ = self.asked.insert(ticket, Some(request)),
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
        let Some(request) = request else { return true };
        if answer.is_some() {
            self.knows_time_until = cx.now + TIME_VALIDITY;
        }
        let (value, version) = cx.get(&request.key()).unwrap_or_default();
        if value.starts_with(request.holder(cx.node).as_bytes()) {
            self.use_permit(cx, request, version);
        } else if version == 0 || cx.is_unused(request.id, value) {
            let pause = if version == request.replaces { RETRY_PAUSE } else { Duration::ZERO };
            self.pause(cx.now + pause, request);
        } else if request.refused_for != Some(version) {
            self.pause(cx.now + REPORT_TIME, Request { refused_for: Some(version), ..request });
        } else if request.is_wanted(cx.tasks) {
            cx.tasks.permit(cx.node, cx.now, request.id, request.start, false);
        }
        true
    }

    /// Handles a permit that the committee has given to this request.
    fn use_permit<P: Peer>(&mut self, cx: &mut Cx<'_, P>, request: Request, version: u64) {
        let Request { id, start, .. } = request;
        let is_granted = request.is_exempt_from_marks || !self.sweep.may_have_deleted(cx, id);
        let is_taken = match idempotency::holder(cx, id) {
            _ if cx.tasks.claim(id) != request.claim => false,
            KeyHolder::ThisTask => cx.tasks.permit(cx.node, cx.now, id, start, is_granted),
            KeyHolder::Nobody { .. } if !request.has_asked_for_key => {
                return self.ask(cx, Request { has_asked_for_key: true, ..request });
            }
            KeyHolder::Nobody { .. } => return self.pause(cx.now + RETRY_PAUSE, request),
            KeyHolder::Other(first) => {
                let reason = format!("it has not started, because the task {first} has the same idempotency key");
                return cx.tasks.refuse_start(cx.node, cx.now, id, &reason);
            }
        };
        // An exemption would be lost with the permit.
        if is_granted && !is_taken && !request.is_exempt_from_marks {
            self.returned.push_back((request.key(), version));
        }
        self.give_back(cx);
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
