//! Permits to start tasks that must start once. The committee gives one for each start, to the first member that asks.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossip_committee::Ticket;
use gossip_committee::registry::{Client, Command, Condition};
use gossip_core::reserved::agreed::PERMITS;
use gossip_core::{Instant, Node, Peer};
use gossip_tasks::{TaskId, Tasks, Why};

/// Time for which the committee remembers a permit.
const PERMIT_LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// Maximum number of old permits that are deleted with each new one.
const DELETED_PER_PERMIT: usize = 2;
/// Number of permits that are searched for those.
const SEARCHED_PER_PERMIT: usize = 256;
/// Pause after a request that the committee did not take.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Time in which another member with the permit usually reports the task, or gives the permit back.
const REPORT_TIME: Duration = Duration::from_secs(5);

/// The request for the permit of one start.
#[derive(Clone, Copy, Debug)]
struct Request {
    id: TaskId,
    start: u32,
    /// The version of another member's permit, if that member has had its time to report.
    refused_for: Option<u64>,
}

impl Request {
    fn key(&self) -> String {
        format!("{PERMITS}{}/{}", self.id, self.start)
    }
}

/// The parts of a member that a permit concerns.
pub(crate) struct Cx<'a, P: Peer> {
    pub(crate) node: &'a mut Node<P>,
    pub(crate) now: Instant,
    pub(crate) tasks: &'a mut Tasks,
    pub(crate) committee: &'a mut Client,
}

/// The permits that this member is asking for.
#[derive(Debug, Default)]
pub(crate) struct Permits {
    asked: BTreeMap<Ticket, Request>,
    /// Requests to repeat, by their time.
    paused: BTreeMap<Instant, Vec<Request>>,
    /// Permits to delete, with their versions, for which the committee could not be asked yet.
    returned: VecDeque<(String, u64)>,
    /// The key at which the search for old permits goes on.
    cursor: String,
}

impl Permits {
    /// Asks whether a task may start here, for as long as the task waits for that.
    pub(crate) fn obtain<P: Peer>(&mut self, cx: &mut Cx<'_, P>, id: TaskId, start: u32) {
        self.ask(cx, Request { id, start, refused_for: None });
    }

    fn ask<P: Peer>(&mut self, cx: &mut Cx<'_, P>, request: Request) {
        if cx.tasks.why(request.id) != Some(Why::NoPermit) {
            return;
        }
        let value = format!("{}{}", holder(cx.node), cx.node.wall_clock(cx.now) / 1000).into_bytes();
        let write = Command::Write { key: request.key(), value: Some(value), condition: Condition::Version(0) };
        match cx.committee.ask(cx.node, cx.now, &write) {
            Ok(ticket) => _ = self.asked.insert(ticket, request),
            Err(_) => self.pause(cx.now + RETRY_PAUSE, request),
        }
    }

    fn pause(&mut self, until: Instant, request: Request) {
        self.paused.entry(until).or_default().push(request);
    }

    /// Handles the answer to a command. Returns false if the command was not a request for a permit. The agreed key tells
    /// the outcome, because an answer can be lost.
    pub(crate) fn handle_answer<P: Peer>(&mut self, cx: &mut Cx<'_, P>, ticket: Ticket) -> bool {
        let Some(request) = self.asked.remove(&ticket) else { return false };
        let permit = cx.committee.committee().machine().and_then(|registry| registry.keys.get(&request.key()));
        match permit.map(|permit| (permit.value.starts_with(holder(cx.node).as_bytes()), permit.version)) {
            None => self.pause(cx.now + RETRY_PAUSE, request),
            Some((false, version)) if request.refused_for != Some(version) => {
                self.pause(cx.now + REPORT_TIME, Request { refused_for: Some(version), ..request });
            }
            Some((is_granted, version)) => {
                let is_taken = cx.tasks.permit(cx.node, cx.now, request.id, request.start, is_granted);
                if is_granted && !is_taken {
                    self.returned.push_back((request.key(), version));
                }
                self.give_back(cx);
                forget_old(cx, &mut self.cursor);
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
        while let Some(due) = self.paused.first_entry().filter(|first| *first.key() <= cx.now) {
            let requests = due.remove();
            self.give_back(cx);
            requests.into_iter().for_each(|request| self.ask(cx, request));
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.paused.keys().next().copied()
    }
}

/// The start of a permit's value. The Unix time in seconds follows it.
fn holder<P: Peer>(node: &Node<P>) -> String {
    let me = node.identity();
    format!("{}.{} ", me.id, me.generation)
}

/// Deletes some permits that are older than any task that still waits.
fn forget_old<P: Peer>(cx: &mut Cx<'_, P>, cursor: &mut String) {
    let oldest = (cx.node.wall_clock(cx.now) / 1000).saturating_sub(PERMIT_LIFETIME.as_secs());
    let is_old = |value: &[u8]| {
        let time = std::str::from_utf8(value).ok().and_then(|value| value.rsplit_once(' ')?.1.parse::<u64>().ok());
        time.is_some_and(|time| time < oldest)
    };
    let Some(registry) = cx.committee.committee().machine() else { return };
    let mut keys =
        registry.keys.iter_from(PERMITS.max(cursor.as_str())).take_while(|(key, _)| key.starts_with(PERMITS));
    let old = keys.by_ref().take(SEARCHED_PER_PERMIT).filter(|(_, agreed)| is_old(&agreed.value));
    let old: Vec<_> = old.take(DELETED_PER_PERMIT).map(|(key, agreed)| (key.to_owned(), agreed.version)).collect();
    *cursor = keys.next().map(|(key, _)| key.to_owned()).unwrap_or_default();
    drop(keys);
    for (key, version) in old {
        // A permit that stays is deleted with a later one.
        delete(cx, key, version);
    }
}

/// Asks the committee to delete a permit. Returns false if it could not be asked.
fn delete<P: Peer>(cx: &mut Cx<'_, P>, key: String, version: u64) -> bool {
    let delete = Command::Write { key, value: None, condition: Condition::Version(version) };
    cx.committee.ask(cx.node, cx.now, &delete).is_ok()
}
