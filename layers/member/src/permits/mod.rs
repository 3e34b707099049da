//! Obtains *permits*, the committee's authorisations to start at-most-once tasks.
//!
//! The committee grants one permit per start, to the first member that requests it. Another member can take over a
//! permit once its holder has withdrawn its claim on the task.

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

/// Delay before retrying a request that the committee did not accept.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time within which another holder of the permit usually reports the task or returns the permit.
const HOLDER_REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long after a response this member trusts its estimate of the committee's clock.
const CLOCK_ESTIMATE_TTL: Duration = Duration::from_secs(600);

/// A request for the permit for one start.
#[derive(Clone, Copy, Debug)]
struct Request {
    id: TaskId,
    start: u32,
    /// Distinguishes this request from an earlier local one for the same start, whose permit may already be used.
    serial: u64,
    /// The version of another member's permit, once that member has been given time to report.
    refused_for: Option<u64>,
    claim: Option<Claim>,
    /// The version of the unused permit or the reservation that it replaces, or 0.
    replaces: u64,
    is_exempt_from_watermarks: bool,
    /// Whether the request was retried because its idempotency key had no holder.
    has_asked_for_key: bool,
}

impl Request {
    fn key(&self) -> String {
        stored::permit_key(self.id, self.start)
    }

    /// Returns the prefix of the permit's value that identifies this request.
    fn holder<P: Peer>(&self, node: &Node<P>) -> String {
        let me = node.identity();
        let claim = self.claim.map(|claim| format!(":{claim}")).unwrap_or_default();
        let exemption = if self.is_exempt_from_watermarks { ":reserved" } else { "" };
        format!("{}.{} {}{claim}{exemption} ", me.id, me.generation, self.serial)
    }

    /// Whether the task still waits for this request.
    fn is_wanted(&self, tasks: &mut Tasks) -> bool {
        tasks.why(self.id) == Some(Why::NoPermit) && tasks.claim(self.id) == self.claim
    }
}

/// The member state that permit handling needs.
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

    /// Returns whether this permit value shows that the task has not started.
    fn is_unused(&self, id: TaskId, value: &[u8]) -> bool {
        is_reservation(value) || stored::claim(value).is_some_and(|claim| self.tasks.is_withdrawn(id, claim))
    }

    fn time(&self) -> stored::Time {
        let decided_ms = self.committee.committee().decided_time(self.now);
        stored::Time { decided_ms, unix_s: self.node.wall_clock(self.now) / 1000 }
    }
}

/// This member's pending permit requests.
#[derive(Debug)]
pub(crate) struct Permits {
    /// The commands in flight. A write of an idempotency key has no request, because the permit's write follows it.
    in_flight: BTreeMap<Ticket, Option<Request>>,
    /// Requests to retry, by due time.
    retries: BTreeMap<Instant, Vec<Request>>,
    /// Unused permits, with their versions, whose deletion has not been submitted yet.
    returned: VecDeque<(String, u64)>,
    requests: u64,
    knows_time_until: Instant,
    sweep: Sweep,
}

impl Permits {
    pub(crate) fn new(now: Instant, horizons: NonZeroU32) -> Self {
        Self {
            in_flight: BTreeMap::new(),
            retries: BTreeMap::new(),
            returned: VecDeque::new(),
            requests: 0,
            knows_time_until: now,
            sweep: Sweep::new(now, horizons),
        }
    }

    /// Requests a permit to start a task on this member, and retries for as long as the task is waiting for it.
    pub(crate) fn acquire<P: Peer>(&mut self, cx: &mut Cx<'_, P>, id: TaskId, start: u32) {
        self.requests += 1;
        let request = Request {
            id,
            start,
            serial: self.requests,
            refused_for: None,
            claim: cx.tasks.claim(id),
            replaces: 0,
            is_exempt_from_watermarks: false,
            has_asked_for_key: false,
        };
        self.ask(cx, request);
    }

    fn ask<P: Peer>(&mut self, cx: &mut Cx<'_, P>, mut request: Request) {
        if !request.is_wanted(cx.tasks) {
            return;
        }
        // Without a quorum, a queued request could be granted after this member has crashed, which would lose the task.
        if cx.committee.committee().mode(cx.node) == Mode::ReadOnly {
            return self.retry_at(cx.now + RETRY_DELAY, request);
        }
        // The key expires by the committee's clock, which a non-voting member only learns from its first response.
        let knows_time = cx.committee.committee().has_vote() || cx.now < self.knows_time_until;
        if let KeyHolder::Vacant { writes } = idempotency::holder(cx, request.id)
            && knows_time
        {
            for write in writes {
                self.in_flight.extend(cx.committee.ask(cx.node, cx.now, &write).map(|ticket| (ticket, None)));
            }
        }

        let (present, version) = cx.get(&request.key()).unwrap_or_default();
        if version == 0 || cx.is_unused(request.id, present) {
            request.replaces = version;
            request.is_exempt_from_watermarks = stored::is_exempt_from_watermarks(present);
        }
        let value = Some(Permit::value(&request.holder(cx.node), cx.time()));
        let write = Command::Write { key: request.key(), value, condition: Condition::Version(request.replaces) };
        match cx.committee.ask(cx.node, cx.now, &write) {
            Ok(ticket) => _ = self.in_flight.insert(ticket, Some(request)),
            Err(_) => self.retry_at(cx.now + RETRY_DELAY, request),
        }
    }

    fn retry_at(&mut self, until: Instant, request: Request) {
        self.retries.entry(until).or_default().push(request);
    }

    /// Handles a command's result. Returns false if the command was not about a permit. The outcome is read from the
    /// agreed key, because the result can be lost.
    pub(crate) fn handle_answer<P: Peer>(
        &mut self,
        cx: &mut Cx<'_, P>,
        ticket: Ticket,
        answer: Option<&Answer<Reply>>,
    ) -> bool {
        if self.sweep.handle_answer(cx, ticket, answer) {
            return true;
        }
        let Some(request) = self.in_flight.remove(&ticket) else { return false };
        let Some(request) = request else { return true };
        if answer.is_some() {
            self.knows_time_until = cx.now + CLOCK_ESTIMATE_TTL;
        }
        let (value, version) = cx.get(&request.key()).unwrap_or_default();
        if value.starts_with(request.holder(cx.node).as_bytes()) {
            self.use_permit(cx, request, version);
        } else if version == 0 || cx.is_unused(request.id, value) {
            let pause = if version == request.replaces { RETRY_DELAY } else { Duration::ZERO };
            self.retry_at(cx.now + pause, request);
        } else if request.refused_for != Some(version) {
            self.retry_at(cx.now + HOLDER_REPORT_TIMEOUT, Request { refused_for: Some(version), ..request });
        } else if request.is_wanted(cx.tasks) {
            cx.tasks.permit(cx.node, cx.now, request.id, request.start, false);
        }
        true
    }

    /// Handles a permit that the committee granted to this request.
    fn use_permit<P: Peer>(&mut self, cx: &mut Cx<'_, P>, request: Request, version: u64) {
        let Request { id, start, .. } = request;
        let is_granted = request.is_exempt_from_watermarks || !self.sweep.may_have_deleted(cx, id);
        let is_taken = match idempotency::holder(cx, id) {
            _ if cx.tasks.claim(id) != request.claim => false,
            KeyHolder::ThisTask => cx.tasks.permit(cx.node, cx.now, id, start, is_granted),
            KeyHolder::Vacant { .. } if !request.has_asked_for_key => {
                return self.ask(cx, Request { has_asked_for_key: true, ..request });
            }
            KeyHolder::Vacant { .. } => return self.retry_at(cx.now + RETRY_DELAY, request),
            KeyHolder::Other(first) => {
                let reason = format!("it was not started, because the task {first} has the same idempotency key");
                return cx.tasks.refuse_start(cx.node, cx.now, id, &reason);
            }
        };
        // Returning the permit would lose its exemption from the watermarks.
        if is_granted && !is_taken && !request.is_exempt_from_watermarks {
            self.returned.push_back((request.key(), version));
        }
        self.release_unused(cx);
    }

    /// Returns unused permits, because another owner of the task may request them.
    fn release_unused<P: Peer>(&mut self, cx: &mut Cx<'_, P>) {
        while let Some((key, version)) = self.returned.front() {
            if !delete(cx, key.clone(), *version) {
                self.retries.entry(cx.now + RETRY_DELAY).or_default();
                return;
            }
            self.returned.pop_front();
        }
    }

    pub(crate) fn handle_timeout<P: Peer>(&mut self, cx: &mut Cx<'_, P>) {
        self.sweep.handle_timeout(cx, self.requests > 0);
        while let Some(due) = self.retries.first_entry().filter(|first| *first.key() <= cx.now) {
            let requests = due.remove();
            self.release_unused(cx);
            requests.into_iter().for_each(|request| self.ask(cx, request));
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.retries.keys().next().copied().into_iter().chain(self.sweep.poll_timeout()).min()
    }
}

/// Submits the deletion of a permit. Returns false if it could not be submitted.
fn delete<P: Peer>(cx: &mut Cx<'_, P>, key: String, version: u64) -> bool {
    let delete = Command::Write { key, value: None, condition: Condition::Version(version) };
    cx.committee.ask(cx.node, cx.now, &delete).is_ok()
}
