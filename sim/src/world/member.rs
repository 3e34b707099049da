//! The state of the full members in a `World`: each process's services, and the disks and records that survive
//! restarts.

use std::collections::BTreeMap;

use gossip_core::{Event, Instant, Layer, Node};
use gossip_member::{Output, Services, Write};

use crate::engine::Disk;
use crate::random::{Random, Stream};

/// Selects events of a node.
pub type EventFilter = fn(&Event<u64>) -> bool;

/// An output of a member.
#[derive(Debug)]
pub struct Recorded {
    /// The number of the member.
    pub member: usize,
    /// The time of the output.
    pub at: Instant,
    /// The output.
    pub output: Output<u64>,
}

/// The successful writes to the committee's log, at all members together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogWrites {
    /// Number of writes.
    pub count: usize,
    /// Their total length.
    pub bytes: usize,
}

/// The state that outlasts the processes of whole members.
pub(super) struct Machines {
    pub(super) disks: BTreeMap<usize, Disk>,
    /// The members whose disks hang, each with the writes that wait.
    pub(super) hung_writes: BTreeMap<usize, Vec<Write>>,
    /// Randomness of the disks.
    pub(super) random: Random,
    pub(super) log_writes: LogWrites,
    /// Selects the events that a member drops before its services see them.
    pub(super) dropped_events: BTreeMap<usize, EventFilter>,
    /// Selects the events that all members record.
    pub(super) recorded_events: EventFilter,
    pub(super) outputs: Vec<Recorded>,
}

impl Machines {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            disks: BTreeMap::new(),
            hung_writes: BTreeMap::new(),
            random: Random::new(seed, Stream::Members),
            log_writes: LogWrites::default(),
            dropped_events: BTreeMap::new(),
            recorded_events: |_| false,
            outputs: Vec::new(),
        }
    }
}

/// The progress of an orderly stop.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    NotBegun,
    /// The member hands its work over, and then its node leaves.
    Leaving,
    /// The node has left, and the last writes follow.
    Closed,
}

/// The services of a running member, as the layer above its node.
pub struct WholeMember {
    pub(super) services: Services<u64>,
    pub(super) stop: Stop,
    pub(super) dropped_events: EventFilter,
    pub(super) recorded_events: EventFilter,
    pub(super) events: Vec<(Instant, Event<u64>)>,
}

impl WholeMember {
    /// The events of this generation that the services have left to the application, with their times.
    /// [`World::record_events`](super::World::record_events) selects them.
    pub fn events(&self) -> &[(Instant, Event<u64>)] {
        &self.events
    }
}

impl Layer<u64> for WholeMember {
    fn port(&self) -> u8 {
        self.services.port()
    }

    fn handle_event(&mut self, node: &mut Node<u64>, now: Instant, event: &Event<u64>) -> bool {
        if (self.dropped_events)(event) {
            return true;
        }
        let is_taken = self.services.handle_event(node, now, event);
        if !is_taken && (self.recorded_events)(event) {
            self.events.push((now, event.clone()));
        }
        if self.stop == Stop::Leaving && matches!(event, Event::Left) {
            self.services.close();
            self.stop = Stop::Closed;
        }
        true
    }

    fn handle_timeout(&mut self, node: &mut Node<u64>, now: Instant) {
        self.services.handle_timeout(node, now);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.services.poll_timeout()
    }

    fn has_news(&self) -> bool {
        self.stop == Stop::Closed || self.services.has_news()
    }
}
