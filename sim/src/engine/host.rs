//! A simulated machine, and the loop that drives the node and the layer of its process.

mod turns;

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_core::{Config, Identity, Instant, Keyring, Lane, Layer, Node, NodeId};

use super::clock::Clock;
use super::inbox::Inbox;
use super::keys::Keys;
use super::members::Above;
use super::network::Leg;
use super::obstacles::node_of;
use super::process::{Process, last_changes, live_writes};
use super::stage::{Due, Input, Stage, Trace};
use crate::scenario::Spec;
use crate::trace::{Cause, Memory, Observation};

/// Maximum number of timer calls at one instant. A node that wants more would never stop.
const SPINS: u32 = 1000;

pub(crate) struct Host<L = Above> {
    number: usize,
    process: Option<Box<Process<L>>>,
    /// Number of processes that have started here.
    pub(super) starts: usize,
    pub(super) clock: Clock,
    inbox: Inbox,
    /// The process is suspended.
    halted: bool,
    buffer: Vec<u8>,
    /// Topics that its processes subscribe to. `None` for all topics.
    topics: Option<BTreeSet<Vec<u8>>>,
    keys: Keys,
    /// Packets and bytes that all its processes have sent.
    pub(crate) sent: (u64, u64),
    /// Number of times that a timer of its processes was due.
    pub(super) wakeups: u64,
    /// The driver runs only at intervals.
    pub(super) takes_turns: bool,
    /// Whether the driver polls the node's events.
    pub(super) reads_events: bool,
}

/// Parameters of a new process.
pub(super) struct Start<'a> {
    pub(super) generation: u64,
    pub(super) memory: Memory,
    pub(super) snapshot: Option<&'a [u8]>,
    pub(super) contact: Option<usize>,
    /// Number of nodes, from n0 on, that start with the same generation and are known from the beginning.
    pub(super) peers: usize,
    pub(super) metadata: &'a [u8],
    pub(super) seed: [u8; 32],
}

impl Host {
    pub(super) fn start(&mut self, stage: &mut Stage, config: &Config, start: &Start<'_>) -> Result<(), String> {
        let (now, number) = (self.clock.now(stage.now), self.number);
        let me = Identity::new(stage.id(number), start.generation);
        let mut node = Node::new(me, number as u64, config.clone(), start.seed, now).map_err(|e| e.to_string())?;
        node.set_relay_limit(gossip_core::DEFAULT_RELAY_LIMIT);
        if let Some(keyring) = self.keyring()? {
            node.set_keyring(now, keyring);
        }
        node.handle_wall_clock(now, self.clock.wall(stage.wall_clock()));
        if let Some(snapshot) = start.snapshot {
            node.restore(now, snapshot).map_err(|error| format!("refused its own snapshot: {error}"))?;
        }
        let generation = node.identity().generation;
        stage.observe(&Observation::Started { node: number, generation, memory: start.memory });
        let is_traced = stage.trace == Trace::All;
        if is_traced {
            for write in live_writes(node.kv(), stage)?.into_iter().chain(last_changes(node.kv(), stage)?) {
                stage.observe(&Observation::Applied { write, node: number });
            }
        }
        if !start.metadata.is_empty() {
            node.set_metadata(now, start.metadata).map_err(|error| format!("refused its metadata: {error}"))?;
        }
        if let Some(topics) = &self.topics {
            restrict(&mut node, now, topics)?;
        }
        if let Some(contact) = start.contact {
            node.join(now, contact as u64).map_err(|error| format!("refused to join: {error}"))?;
        }
        let peer = |peer: usize| (Identity::new(stage.id(peer), start.generation), peer as u64);
        node.assume(now, (0..start.peers).map(peer));
        let above = Above { has_reader: !is_traced, ..Above::default() };
        self.launch(stage, Process::new(node, above, generation))
    }
}

impl<L: Layer<u64>> Host<L> {
    pub(crate) fn new(number: usize, spec: &Spec) -> Self {
        Self {
            number,
            process: None,
            starts: 0,
            clock: Clock::default(),
            inbox: Inbox::new(spec.receive_buffer, spec.processing),
            halted: false,
            buffer: Vec::new(),
            topics: None,
            keys: Keys(spec.keyring.clone()),
            sent: (0, 0),
            wakeups: 0,
            takes_turns: false,
            reads_events: true,
        }
    }

    /// Starts a process with a node that the caller has made, and a layer above it.
    pub(crate) fn run(&mut self, stage: &mut Stage, node: Node<u64>, layer: L) -> Result<(), String> {
        let generation = node.identity().generation;
        self.launch(stage, Process::new(node, layer, generation))
    }

    fn launch(&mut self, stage: &mut Stage, process: Process<L>) -> Result<(), String> {
        let transport = &process.node.config().transport;
        self.buffer.resize(transport.stream.unwrap_or(0).max(transport.datagram_mtu), 0);
        self.halted = false;
        self.starts += 1;
        if stage.trace == Trace::All {
            process.rescan(self.number, stage);
        }
        self.process = Some(Box::new(process));
        self.drain(stage)
    }

    /// Handles an input that is due.
    pub(crate) fn handle(&mut self, stage: &mut Stage, input: Input) -> Result<(), String> {
        let number = self.number;
        let handled = match input {
            Input::Wake => self.wake(stage),
            Input::Read => self.read(stage),
            Input::Pump { to } => {
                stage.pump(number, to);
                Ok(())
            }
            Input::NoStream { to } => {
                self.command(stage, |node, now| node.handle_no_stream(now, &to));
                self.drain(stage)
            }
            Input::Packet { from, to, bytes, leg: Leg::Arrived, lane } => self.reach(stage, (from, to), lane, bytes),
            Input::Packet { from, to, bytes, leg, lane } => {
                match stage.network.forward(stage.now, (node_of(from), number), (bytes.len(), lane), leg) {
                    Some((at, leg)) => {
                        // Frames that arrive at the same instant keep their order.
                        let rank = if lane == Lane::Stream { 1 } else { stage.rank(true) };
                        stage.queue.push(at, rank, Due::At(number, Input::Packet { from, to, bytes, leg, lane }));
                    }
                    None => stage.recycle(bytes),
                }
                Ok(())
            }
        };
        handled.map_err(|what| format!("n{number} {what}"))
    }

    /// Handles a packet at the end of its way. A partition also stops packets that are already in flight.
    fn reach(
        &mut self,
        stage: &mut Stage,
        (source, address): (u64, u64),
        lane: Lane,
        packet: Vec<u8>,
    ) -> Result<(), String> {
        let (from, to) = (node_of(source), self.number);
        let connects = stage.network.connects(from, to)
            && (lane == Lane::Stream || stage.network.obstacles.admits(stage.now, source, address));
        if lane == Lane::Stream && !(connects && self.process.is_some()) {
            stage.break_stream(from, to, Duration::ZERO);
        }
        if !connects {
            stage.recycle(packet);
            return Ok(());
        }
        if self.process.is_some() && stage.network.reunites(from, to) {
            stage.observe(&Observation::Reunited);
        }
        self.arrive(stage, source, lane, packet)
    }

    /// Restricts this and all later processes to messages of these topics.
    pub(super) fn subscribe(&mut self, stage: &mut Stage, topics: &[String]) -> Result<(), String> {
        let topics = topics.iter().map(|topic| topic.as_bytes().to_vec()).collect::<BTreeSet<_>>();
        let restricted = self.command(stage, |node, now| restrict(node, now, &topics));
        self.topics = Some(topics);
        restricted.transpose()?;
        self.drain(stage)
    }

    /// Replaces the keyring of this and all later processes.
    pub(super) fn set_keyring(&mut self, stage: &mut Stage, lines: &[u8]) -> Result<(), String> {
        self.keys = Keys(lines.to_vec());
        let keyring = self.keys.keyring()?;
        self.command(stage, |node, now| node.set_keyring(now, keyring));
        self.drain(stage)
    }

    /// The keyring that a new process gets.
    pub(super) fn keyring(&self) -> Result<Option<Keyring>, String> {
        (!self.keys.0.is_empty()).then(|| self.keys.keyring()).transpose()
    }

    pub(super) fn wants(&self, topic: &[u8]) -> bool {
        self.topics.as_ref().is_none_or(|topics| topics.contains(topic))
    }

    /// Kills the process, if one is running, without announcing a leave. Returns its layer.
    pub(crate) fn stop(&mut self, stage: &mut Stage, cause: Cause) -> Option<L> {
        self.inbox.clear();
        self.halted = false;
        let process = self.process.take()?;
        stage.observe(&Observation::Queues(process.node.queues()));
        stage.observe(&Observation::Stopped { node: self.number, cause });
        stage.close_streams(self.number);
        Some(process.layer)
    }

    pub(super) fn leave(&mut self, stage: &mut Stage) -> Result<(), String> {
        let (now, halted) = (self.clock.now(stage.now), self.halted);
        if let Some(process) = &mut self.process {
            process.leaving = true;
            stage.observe(&Observation::Leaving { node: self.number });
            // A suspended process leaves as soon as it runs again.
            process.leaves_later = halted;
            if !halted {
                process.node.leave(now);
            }
        }
        self.drain(stage)
    }

    /// Notes that a whole member has begun to stop. Its driver ends the process.
    pub(super) fn set_leaving(&mut self) {
        if let Some(process) = &mut self.process {
            process.leaving = true;
        }
    }

    /// Handles a packet that arrives at the node's socket: it is read now or queued.
    fn arrive(&mut self, stage: &mut Stage, from: u64, lane: Lane, mut packet: Vec<u8>) -> Result<(), String> {
        if self.process.is_none() || (self.is_prompt() && self.inbox.is_prompt(stage.now)) {
            let result = self.receive(stage, from, lane, &mut packet);
            stage.recycle(packet);
            return result;
        }
        match self.inbox.push(stage.now, from, lane, packet) {
            Ok(readable) => stage.schedule_read(readable, self.number),
            Err(dropped) => stage.recycle(dropped),
        }
        Ok(())
    }

    /// Reads all queued packets that may be read by now.
    fn read(&mut self, stage: &mut Stage) -> Result<(), String> {
        while self.is_prompt()
            && let Some(mut packet) = self.inbox.pop(stage.now)
        {
            self.receive(stage, packet.from, packet.lane, &mut packet.bytes)?;
            stage.recycle(packet.bytes);
            if let Some(next) = self.inbox.next() {
                stage.schedule_read(next, self.number);
            }
        }
        Ok(())
    }

    fn receive(&mut self, stage: &mut Stage, from: u64, lane: Lane, packet: &mut [u8]) -> Result<(), String> {
        let now = self.clock.now(stage.now);
        let Some(process) = &mut self.process else { return Ok(()) };
        self.inbox.handle(stage.now);
        // The node itself counts invalid packets.
        let _ = process.node.handle_packet(now, lane, &from, packet);
        self.drain(stage)
    }

    /// Suspends the process: it reads, sends and decides nothing.
    pub(super) fn halt(&mut self, stage: &mut Stage) {
        if self.process.is_some() && !self.halted {
            self.halted = true;
            stage.observe(&Observation::Halted { node: self.number });
        }
    }

    /// Resumes a suspended process: it reads queued packets and handles expired timers, in the driver's order.
    pub(super) fn resume(&mut self, stage: &mut Stage) -> Result<(), String> {
        if !std::mem::take(&mut self.halted) {
            return Ok(());
        }
        stage.observe(&Observation::Woke { node: self.number });
        let now = self.clock.now(stage.now);
        if let Some(process) = &mut self.process
            && std::mem::take(&mut process.leaves_later)
        {
            process.node.leave(now);
        }
        if stage.reads_first() {
            self.read(stage)?;
            self.expire(stage)
        } else {
            self.expire(stage)?;
            self.read(stage)
        }
    }

    /// Makes the node read packets later, by this delay.
    pub(super) fn slow_down(&mut self, delay: Duration) {
        self.inbox.slow_down(delay);
    }

    /// Ends such a delay.
    pub(super) fn speed_up(&mut self, stage: &mut Stage, delay: Duration) -> Result<(), String> {
        self.inbox.speed_up(delay, stage.now);
        self.read(stage)
    }

    /// Reports the time on the wall clock to the process.
    pub(super) fn update_wall_clock(&mut self, stage: &mut Stage) -> Result<(), String> {
        let (now, wall) = (self.clock.now(stage.now), self.clock.wall(stage.wall_clock()));
        if let Some(process) = &mut self.process {
            process.node.handle_wall_clock(now, wall);
        }
        self.drain(stage)
    }

    /// Handles a wake-up. One that was replaced, or belongs to an earlier process, is ignored.
    fn wake(&mut self, stage: &mut Stage) -> Result<(), String> {
        let Some(process) = self.process.as_mut().filter(|process| process.wake == Some(stage.now)) else {
            return Ok(());
        };
        process.wake = None;
        self.expire(stage)
    }

    /// Handles the timers that are due.
    fn expire(&mut self, stage: &mut Stage) -> Result<(), String> {
        let now = self.clock.now(stage.now);
        if !self.is_prompt() {
            return Ok(());
        }
        let Some(process) = &mut self.process else { return Ok(()) };
        let is_due = |deadline: Option<Instant>| deadline.is_some_and(|deadline| deadline <= now);
        if is_due(process.deadline()) {
            self.wakeups += 1;
            process.spins =
                if process.spins.0 == stage.now { (stage.now, process.spins.1 + 1) } else { (stage.now, 0) };
            if process.spins.1 > SPINS {
                let (node, layer) = (process.node.poll_timeout(), process.layer.poll_timeout());
                return Err(format!("keeps requesting a timer for the same instant: node {node:?}, layer {layer:?}"));
            }
            if is_due(process.node.poll_timeout()) {
                process.node.handle_timeout(now);
            }
            if is_due(process.layer.poll_timeout()) {
                process.layer.handle_timeout(&mut process.node, now);
            }
        }
        self.drain(stage)
    }

    /// Runs a command of the application on the node.
    pub(super) fn command<T>(
        &mut self,
        stage: &Stage,
        command: impl FnOnce(&mut Node<u64>, Instant) -> T,
    ) -> Option<T> {
        let now = self.clock.now(stage.now);
        self.process.as_mut().map(|process| command(&mut process.node, now))
    }

    /// Runs a command of the application on the layer and the node.
    pub(crate) fn with<T>(
        &mut self,
        stage: &Stage,
        command: impl FnOnce(&mut L, &mut Node<u64>, Instant) -> T,
    ) -> Option<T> {
        let now = self.clock.now(stage.now);
        self.process.as_mut().map(|process| command(&mut process.layer, &mut process.node, now))
    }

    /// Whether a process runs, and its layer has news for the application.
    pub(crate) fn has_news(&self) -> bool {
        !self.halted && self.process.as_ref().is_some_and(|process| process.layer.has_news())
    }

    /// Polls the node for all events and packets, and for its next deadline.
    pub(crate) fn drain(&mut self, stage: &mut Stage) -> Result<(), String> {
        if self.takes_turns { Ok(()) } else { self.flush(stage, usize::MAX) }
    }

    /// As [`Self::drain`], with a socket that has room for this many packets.
    pub(super) fn flush(&mut self, stage: &mut Stage, mut room: usize) -> Result<(), String> {
        let now = self.clock.now(stage.now);
        let Some(process) = self.process.as_mut().filter(|_| !self.halted) else { return Ok(()) };
        if self.reads_events {
            process.take_events(self.number, stage, now)?;
        }
        loop {
            for lane in [Lane::Datagram, Lane::Stream] {
                while room > 0
                    && let Some(transmit) = process.node.poll_transmit(now, lane, &mut self.buffer)
                {
                    room -= 1;
                    let packet = self.buffer.get(..transmit.len).ok_or("wrote past the end of its buffer")?;
                    let open = |cluster| {
                        let to = process.node.members().at(&transmit.to)?;
                        self.keys.open(cluster, lane, Identity::new(to.id, to.generation), packet)
                    };
                    let plain = stage.reads_packets().filter(|_| !self.keys.0.is_empty()).and_then(open);
                    self.sent = (self.sent.0 + 1, self.sent.1 + packet.len() as u64);
                    stage.transmit(self.number, transmit.to, lane, packet, plain.as_deref().unwrap_or(packet))?;
                }
            }
            // Sending may cause events, and a layer may answer them with further packets.
            if stage.trace == Trace::All || !self.reads_events || !process.take_events(self.number, stage, now)? {
                break;
            }
        }
        if process.left {
            self.stop(stage, Cause::Left);
            return Ok(());
        }
        if let Some(deadline) = process.deadline().filter(|_| !self.takes_turns) {
            let deadline = stage.wakes_at(self.clock.shared(deadline));
            if process.wake.is_none_or(|wake| wake > deadline) {
                process.wake = Some(deadline);
                stage.schedule_wake(deadline, self.number);
            }
        }
        Ok(())
    }

    /// Compares the whole member table with the reported events, and reports the contents of the key-value store.
    pub(super) fn audit(&mut self, stage: &mut Stage) -> Result<(), String> {
        let number = self.number;
        let Some(process) = self.process.as_mut().filter(|process| !process.leaving) else { return Ok(()) };
        let changed = process.rescan(number, stage);
        if changed > 0 {
            return Err(format!("changed {changed} rows of its member table without an event"));
        }
        let mut writes = live_writes(process.node.kv(), stage)?;
        writes.sort_unstable();
        stage.observe(&Observation::Contents { node: number, writes: &writes });
        stage.observe(&Observation::Queues(process.node.queues()));
        Ok(())
    }

    /// Whether the process runs and is not leaving.
    pub(crate) fn is_live(&self) -> bool {
        self.process.as_ref().is_some_and(|process| !process.leaving)
    }

    /// Whether the process is suspended.
    pub(super) fn is_halted(&self) -> bool {
        self.halted
    }

    /// The node of the running process.
    pub(super) fn node(&self) -> Option<&Node<u64>> {
        self.process.as_ref().map(|process| &process.node)
    }

    /// Identity of the running process.
    pub(super) fn identity(&self) -> Option<Identity> {
        self.process.as_ref().map(|process| process.node.identity())
    }

    /// The running process's estimate of the round trip between two nodes.
    pub(super) fn rtt(&self, a: NodeId, b: NodeId) -> Option<Duration> {
        self.process.as_ref()?.node.members().rtt(a, b)
    }

    /// Generation and snapshot of the running process.
    pub(super) fn snapshot(&self) -> Option<(u64, Vec<u8>)> {
        self.process.as_ref().map(|process| (process.generation, process.node.snapshot().to_vec()))
    }
}

/// Restricts a node to messages of these topics.
fn restrict(node: &mut Node<u64>, now: Instant, topics: &BTreeSet<Vec<u8>>) -> Result<(), String> {
    let former = node.broadcasts().topics().map(|all| all.map(<[u8]>::to_vec).collect::<Vec<_>>()).unwrap_or_default();
    let mut broadcasts = node.broadcasts_mut(now);
    // The first subscription ends the delivery of all topics. The empty topic is removed again below.
    broadcasts.subscribe(b"").map_err(|error| format!("refused to restrict its topics: {error}"))?;
    for topic in former.iter().chain([&Vec::new()]).filter(|topic| !topics.contains(*topic)) {
        broadcasts.unsubscribe(topic);
    }
    for topic in topics {
        broadcasts.subscribe(topic).map_err(|error| format!("refused to subscribe to a topic: {error}"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Scenario;

    fn alone() -> (Stage, Host) {
        let text = "name = \"t\"\nnodes = 2\nduration = \"60s\"\n[network]\nlatency = { fixed = \"10ms\" }";
        let spec = Scenario::parse(text, "t.toml").unwrap().spec;
        let (mut stage, mut host) = (Stage::new(&spec, 1, Trace::All), Host::new(0, &spec));
        let start = Start {
            generation: 1,
            memory: Memory::Lost,
            snapshot: None,
            contact: None,
            peers: 0,
            metadata: b"m",
            seed: [0; 32],
        };
        host.start(&mut stage, &spec.config, &start).unwrap();
        (stage, host)
    }

    #[test]
    fn a_halted_process_that_is_told_to_leave_leaves_when_it_runs_again() {
        let (mut stage, mut host) = alone();
        host.halt(&mut stage);
        host.leave(&mut stage).unwrap();
        assert!(!host.is_live() && host.identity().is_some(), "it runs, and is about to leave");
        host.resume(&mut stage).unwrap();
        for _ in 0..100 {
            stage.now += Duration::from_millis(100);
            host.expire(&mut stage).unwrap();
        }
        assert_eq!(host.identity(), None);
    }

    #[test]
    fn a_halted_process_lets_packets_wait_and_its_timers_pass() {
        let (mut stage, mut host) = alone();
        host.halt(&mut stage);
        host.arrive(&mut stage, 1, Lane::Datagram, vec![0; 40]).unwrap();
        stage.now += Duration::from_secs(10);
        host.expire(&mut stage).unwrap();
        assert_eq!(host.command(&stage, |node, _| node.stats().packets_received), Some(0));
        host.resume(&mut stage).unwrap();
        assert_eq!(host.command(&stage, |node, _| node.stats().packets_received), Some(1));
    }
}
