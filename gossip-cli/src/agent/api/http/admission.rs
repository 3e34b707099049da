//! Admission control: which requests to accept under overload, and which connection to evict for a new one. No I/O.
//!
//! A *wait* is a request that holds its connection until an event occurs. Waits may use only some of the connections,
//! and others are reserved for urgent requests, so waiting clients cannot lock out the workers and results that they
//! are waiting for. Limits apply per listener, and to the file descriptors of all listeners combined.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gossip_api::current::{Operation, Route};

use super::guard::Guard;

/// How long a connection may stall while sending a request before it can be evicted.
const REQUEST_GRACE: Duration = Duration::from_millis(250);
/// How long a connection may stall while reading a response before it can be evicted.
const ANSWER_GRACE: Duration = Duration::from_secs(2);

/// The classes of requests, the least urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// Holds its connection until an event occurs.
    Wait,
    /// The stream of a worker.
    Service,
    /// An ordinary request, which completes without waiting for an event.
    Call,
    /// Unblocks waiting requests, or serves operators and health probes.
    Urgent,
}

impl Class {
    pub(crate) fn of(route: &Route, query: &str) -> Self {
        let is_of_worker = route.path == "/v1/tasks/work" || route.path.starts_with("/v1/tasks/work/");
        match route.operation() {
            _ if is_of_worker && route.is_stream() => Self::Service,
            _ if is_of_worker => Self::Urgent,
            Operation::ReserveTask | Operation::StandBy | Operation::ServeQuery => Self::Service,
            Operation::EndTask
            | Operation::EndTasks
            | Operation::AddPart
            | Operation::AcceptTask
            | Operation::ReportProgress
            | Operation::AnswerQuestion
            | Operation::AcknowledgeMessages
            | Operation::GetStatus
            | Operation::GetInfo
            | Operation::GetConfig
            | Operation::GetMetrics
            | Operation::GetLiveness
            | Operation::GetReadiness
            | Operation::Leave
            | Operation::Drain
            | Operation::DrainForGood
            | Operation::Reload => Self::Urgent,
            // The handler requests admission again, as a wait, if the body sets `wait`.
            Operation::SubmitTasks => Self::Call,
            Operation::ListDecisions if query.contains("wait_ms=") => Self::Wait,
            _ if route.is_stream() => Self::Wait,
            _ => Self::Call,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The agent waits for the first request, or for the rest of a long one.
    Receiving,
    /// The client keeps the connection for its next request.
    Idle,
    Serving(Class),
    /// The agent is waiting for the client to read a finite response.
    Sending,
    /// The connection has been evicted, and serves no more requests.
    Evicted,
}

/// The limits of a listener or of all listeners, and their use.
#[derive(Debug)]
struct Budget {
    max_waits: usize,
    /// Maximum number of waits and streams of workers together.
    max_streams: usize,
    /// Extra connections reserved for calls. The same number is also reserved for urgent requests.
    reserve: usize,
    connections: usize,
    /// Requests that are being served, by class.
    serving: [usize; 4],
}

impl Budget {
    fn of_listener(listener: Guard) -> Self {
        let max_waits = listener.max_waits();
        // Leave capacity for as many workers as waiting clients, so that workers can reconnect after a restart.
        Self { max_waits, max_streams: 2 * max_waits, reserve: max_waits / 8, connections: 0, serving: [0; 4] }
    }

    fn of_files(files: usize) -> Self {
        // Other members, handlers and the disk need files too.
        let for_clients = files - (files / 8).max(64).min(files / 2);
        let reserve = (for_clients / 12).clamp(1, 32);
        let max_waits = for_clients.saturating_sub(4 * reserve);
        Self { max_waits, max_streams: max_waits + 2 * reserve, reserve, connections: 0, serving: [0; 4] }
    }

    fn is_full(&self) -> bool {
        self.connections >= self.max_streams + 2 * self.reserve
    }

    fn admits(&self, class: Class) -> bool {
        let [waits, services, calls, _] = self.serving;
        let has_room = waits + services + calls < self.max_streams + self.reserve;
        match class {
            Class::Wait => has_room && waits < self.max_waits && waits + services + self.reserve < self.max_streams,
            Class::Service => has_room && waits + services < self.max_streams,
            Class::Call => has_room,
            Class::Urgent => true,
        }
    }
}

#[derive(Debug)]
struct Connection {
    listener: Guard,
    stage: Stage,
    /// The start of the stage, or the last progress in it.
    since: Instant,
}

/// The limit that refuses a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shortage {
    Connections,
    Files,
}

/// The connections of all listeners, by their numbers.
#[derive(Debug)]
pub(super) struct Admission {
    files: Budget,
    listeners: BTreeMap<Guard, Budget>,
    connections: BTreeMap<u64, Connection>,
    last_id: u64,
}

impl Admission {
    /// `files` is the process's limit of open files.
    pub(super) fn new(files: usize) -> Self {
        Self { files: Budget::of_files(files), listeners: BTreeMap::new(), connections: BTreeMap::new(), last_id: 0 }
    }

    /// The number of waits for which the files suffice.
    pub(super) fn max_waits(&self) -> usize {
        self.files.max_waits
    }

    /// Adds a connection, if there is room.
    pub(super) fn open(&mut self, now: Instant, listener: Guard) -> Option<u64> {
        let budgets = self.budgets(listener);
        if budgets.iter().any(|budget| budget.is_full()) {
            return None;
        }
        budgets.into_iter().for_each(|budget| budget.connections += 1);
        self.last_id += 1;
        self.connections.insert(self.last_id, Connection { listener, stage: Stage::Receiving, since: now });
        Some(self.last_id)
    }

    pub(super) fn close(&mut self, now: Instant, id: u64) {
        self.set_stage(now, id, Stage::Evicted);
        if let Some(connection) = self.connections.remove(&id) {
            self.budgets(connection.listener).into_iter().for_each(|budget| budget.connections -= 1);
        }
    }

    /// Admits or rejects a fully received request.
    pub(super) fn admit(&mut self, now: Instant, id: u64, class: Class) -> Result<(), Shortage> {
        let connection = self.connections.get(&id).filter(|it| it.stage != Stage::Evicted);
        let listener = connection.ok_or(Shortage::Connections)?.listener;
        match self.budgets(listener).map(|budget| budget.admits(class)) {
            [false, _] => return Err(Shortage::Connections),
            [_, false] => return Err(Shortage::Files),
            _ => self.set_stage(now, id, Stage::Serving(class)),
        }
        Ok(())
    }

    pub(super) fn set_stage(&mut self, now: Instant, id: u64, stage: Stage) {
        let Some(connection) = self.connections.get_mut(&id).filter(|it| it.stage != Stage::Evicted) else { return };
        let former = std::mem::replace(&mut connection.stage, stage);
        connection.since = now;

        let listener = connection.listener;
        for budget in self.budgets(listener) {
            if let Stage::Serving(class) = former {
                budget.serving[class as usize] -= 1;
            }
            if let Stage::Serving(class) = stage {
                budget.serving[class as usize] += 1;
            }
        }
    }

    pub(super) fn note_progress(&mut self, now: Instant, id: u64) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.since = now;
            if connection.stage == Stage::Idle {
                connection.stage = Stage::Receiving;
            }
        }
    }

    /// Chooses a connection to evict: the one silent for longest, or else one that is not reading its response.
    pub(super) fn evict(&mut self, now: Instant, listener: Guard) -> Option<u64> {
        let [own, _] = self.budgets(listener);
        let needs_own = own.is_full();
        let stands_still = |connection: &Connection| match connection.stage {
            // Otherwise polling clients would occupy every connection slot.
            Stage::Idle => true,
            Stage::Receiving => now >= connection.since + REQUEST_GRACE,
            Stage::Sending => now >= connection.since + ANSWER_GRACE,
            Stage::Serving(_) | Stage::Evicted => false,
        };
        let candidates =
            self.connections.iter().filter(|(_, it)| (!needs_own || it.listener == listener) && stands_still(it));
        let (&id, _) = candidates.min_by_key(|(_, it)| (it.stage == Stage::Sending, it.since))?;
        self.set_stage(now, id, Stage::Evicted);
        Some(id)
    }

    fn budgets(&mut self, listener: Guard) -> [&mut Budget; 2] {
        [self.listeners.entry(listener).or_insert_with(|| Budget::of_listener(listener)), &mut self.files]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes requests until one is refused, and returns the number of the others.
    fn fill(admission: &mut Admission, now: Instant, listener: Guard, class: Class) -> usize {
        let mut count = 0;
        while let Some(id) = admission.open(now, listener) {
            if admission.admit(now, id, class).is_err() {
                admission.close(now, id);
                break;
            }
            count += 1;
        }
        count
    }

    #[test]
    fn each_class_leaves_room_for_the_more_urgent_ones() {
        let now = Instant::now();
        for (files, listener, expected) in [
            (8192, Guard::Owner, [1024, 1024, 128, 128]),
            (8192, Guard::Loopback, [64, 64, 8, 8]),
            (256, Guard::Owner, [128, 32, 16, 16]),
        ] {
            let mut admission = Admission::new(files);
            let classes = [Class::Wait, Class::Service, Class::Call, Class::Urgent];
            assert_eq!(classes.map(|class| fill(&mut admission, now, listener, class)), expected);
            assert_eq!(admission.evict(now + ANSWER_GRACE, listener), None);
        }
    }

    #[test]
    fn slow_calls_that_come_first_leave_the_last_reserve_too() {
        let now = Instant::now();
        let mut admission = Admission::new(256);
        for class in [Class::Call, Class::Wait, Class::Service] {
            fill(&mut admission, now, Guard::Application, class);
        }
        assert_eq!(fill(&mut admission, now, Guard::Owner, Class::Urgent), 16);
    }

    #[test]
    fn clients_that_await_results_take_no_place_of_a_worker() {
        let mut routes = gossip_api::current::ROUTES.iter();
        let route = routes.find(|route| route.operation() == Operation::WatchResults).unwrap();
        let now = Instant::now();
        let mut admission = Admission::new(8192);
        fill(&mut admission, now, Guard::Loopback, Class::of(route, ""));
        assert_eq!(fill(&mut admission, now, Guard::Loopback, Class::Service), 64);

        let polling = admission.open(now, Guard::Loopback).unwrap();
        admission.set_stage(now, polling, Stage::Idle);
        assert_eq!(admission.evict(now, Guard::Loopback), Some(polling));
    }

    #[test]
    fn only_connections_that_stand_still_make_room() {
        let start = Instant::now();
        let mut admission = Admission::new(256);
        let [deaf, uploading, silent] = [(); 3].map(|()| admission.open(start, Guard::Owner).unwrap());
        admission.set_stage(start, deaf, Stage::Sending);
        assert_eq!(admission.evict(start, Guard::Owner), None);

        let now = start + ANSWER_GRACE;
        admission.note_progress(now, uploading);
        assert_eq!([(); 3].map(|()| admission.evict(now, Guard::Owner)), [Some(silent), Some(deaf), None]);
        assert_eq!(admission.admit(now, silent, Class::Urgent), Err(Shortage::Connections));
    }
}
