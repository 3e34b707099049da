//! The engine: many nodes on one virtual clock.

mod bursts;
mod churn;
mod clock;
mod distances;
mod faults;
mod flood;
mod forge;
pub(crate) mod host;
mod inbox;
mod inspect;
mod keys;
pub(crate) mod lasting;
pub(crate) mod latency;
mod ledger;
mod links;
mod load;
mod members;
pub(crate) mod network;
mod obstacles;
mod pipe;
mod process;
mod queue;
mod rounds;
mod slow;
pub(crate) mod stage;
mod streams;
pub(crate) mod thin;
mod typed;
mod workloads;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use faults::Memories;
use gossip_core::Instant;
use host::{Host, Start};
use lasting::Lasting;
use ledger::Ledger;
use members::Members;
pub(crate) use members::{Disk, PARTS, PAUSE, PROBE, REACHED, RECOVERY_TIMEOUT};
use stage::{Due, Input, Stage, Step, Trace};

use crate::random::{Random, Stream, mix};
use crate::report::SeedReport;
use crate::scenario::spec::{Action, Event, State};
use crate::scenario::{Scenario, Spec};
use crate::trace::{Fault, Memory, Observation};

/// Progress of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The seed of the run.
    pub seed: u64,
    /// The virtual time that has passed.
    pub at: Duration,
    /// The virtual duration of the run.
    pub of: Duration,
}

/// A failed run, in which a node violated an invariant that applies to every scenario.
///
/// For example, its events did not match its member table, it delivered a message that nobody sent, or its timer fired
/// endlessly. With full members, a run also fails if a workload check fails, or if a subsystem does not recover after
/// the last event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunError {
    /// The scenario's name.
    pub scenario: String,
    /// The seed that reproduces the failure.
    pub seed: u64,
    /// The virtual time of the failure.
    pub at: Duration,
    /// Description of the failure.
    pub what: String,
}

impl fmt::Display for RunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { scenario, seed, at, what } = self;
        write!(f, "{scenario}, seed {seed}, at {:.6} s: {what}", at.as_secs_f64())
    }
}

impl std::error::Error for RunError {}

/// Runs a scenario once. The same scenario and seed give the same report, bit for bit.
///
/// `progress` is called about a hundred times.
///
/// # Errors
/// Fails if a node violates an invariant that applies to every scenario. See [`RunError`].
///
/// # Panics
/// Panics only if a node does. The seed is then printed to standard error.
pub fn run(scenario: &Scenario, seed: u64, progress: &mut dyn FnMut(Progress)) -> Result<SeedReport, RunError> {
    run_with_waits(scenario, seed, progress, None).map(|(report, _)| report)
}

/// Takes the lines of a trace, each with its virtual time.
pub(crate) type Tracer<'a> = &'a mut dyn FnMut(Duration, &str);

/// Like [`run`], but also returns, by metric, what each subsystem of the full members last waited for. With permanent
/// faults, it returns where each finding occurred instead, and `trace` receives the membership events.
pub(crate) fn run_with_waits(
    scenario: &Scenario,
    seed: u64,
    progress: &mut dyn FnMut(Progress),
    mut trace: Option<Tracer<'_>>,
) -> Result<(SeedReport, BTreeMap<&'static str, String>), RunError> {
    let spec = &scenario.spec;
    let _named = SeedOnPanic { scenario: &spec.name, seed };
    let mut world = World::new(spec, seed);
    world.log = trace.is_some().then(Vec::new);
    let error = |at: Instant, what: String| {
        let at = at.since(Instant::ZERO);
        RunError { scenario: spec.name.clone(), seed, at, what }
    };
    let end = Instant::ZERO + spec.duration;
    let mut percent = 0;
    while !world.members.recovery.is_over
        && let Some((at, due)) = world.stage.queue.pop_until(end)
    {
        let passed = at.as_micros() / (end.as_micros() / 100).max(1);
        if passed > percent {
            percent = passed;
            progress(Progress { seed, at: at.since(Instant::ZERO), of: spec.duration });
        }
        world.handle_at(at, due).map_err(|what| error(at, what))?;
        if let Some((trace, log)) = trace.as_mut().zip(world.log.as_mut()) {
            log.drain(..).for_each(|line| trace(at.since(Instant::ZERO), &line));
        }
    }
    world.stage.now = end;
    let first_event = spec.events.iter().map(|event| event.at).min().unwrap_or_default();
    let thin_link = world.stage.network.thin.as_ref().map(|link| link.metrics(first_event));
    let report = |mut metrics: BTreeMap<_, _>| {
        metrics.extend(thin_link.into_iter().flatten());
        SeedReport { seed, metrics }
    };
    if spec.member.is_some() {
        progress(Progress { seed, at: spec.duration, of: spec.duration });
        return Ok((report(world.member_metrics()), world.members.recovery.waits));
    }
    if let Some(lasting) = world.lasting.take() {
        let findings = world.conclude(lasting).map_err(|what| error(end, what))?;
        return Ok((report(findings.metrics), findings.places));
    }
    world.audit().map_err(|what| error(end, what))?;
    world.estimate();
    progress(Progress { seed, at: spec.duration, of: spec.duration });
    Ok((report(world.stage.into_metrics().finish(end)), [].into()))
}

/// Prints scenario and seed if a node panics.
struct SeedOnPanic<'a> {
    scenario: &'a str,
    seed: u64,
}

impl Drop for SeedOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the panic above happened in scenario {}, seed {}", self.scenario, self.seed);
        }
    }
}

/// How a starting process finds the cluster.
#[derive(Clone, Copy)]
enum Meets<'a> {
    /// It joins through a random one of these nodes, other than itself.
    Contacts(&'a [usize]),
    /// It knows all initial nodes, which start at the same moment.
    All,
}

/// The whole state of a run.
struct World<'a> {
    spec: &'a Spec,
    seed: u64,
    stage: Stage,
    hosts: Vec<Host>,
    members: Members,
    lasting: Option<Lasting>,
    /// New lines of the trace, if one is wanted.
    log: Option<Vec<String>>,
    /// By event: the source of its random choices.
    randoms: Vec<Random>,
    /// By event: saved state of the nodes that it restarts.
    memories: Vec<Memories>,
    /// By event with a duration: the nodes that it affects.
    targets: Vec<Vec<usize>>,
    /// By node: whether a fault of its own has ever affected it.
    touched: Vec<bool>,
}

impl<'a> World<'a> {
    fn new(spec: &'a Spec, seed: u64) -> Self {
        let mut randoms =
            (0..spec.events.len()).map(|event| Random::new(seed, Stream::Event(event))).collect::<Vec<_>>();
        let is_watched = spec.member.is_some() || spec.is_lasting;
        let mut stage = Stage::new(spec, seed, if is_watched { Trace::Floods } else { Trace::All });
        // Obstacles that start at time zero must be in place before the first packet.
        let is_first = |event: &usize| {
            let Event { at, action } = &spec.events[*event];
            at.is_zero() && matches!(action, Action::Obstacle(_))
        };
        (0..spec.events.len()).filter(is_first).for_each(|event| stage.schedule(Duration::ZERO, Step::Begin { event }));
        let mut after = Duration::ZERO;
        for node in 0..spec.nodes {
            stage.schedule(after, Step::Join(node));
            after += if spec.join.warm { Duration::ZERO } else { spec.join.every };
        }
        let mut memories = Vec::new();
        for (event, random) in randoms.iter_mut().enumerate() {
            if !is_first(&event) {
                stage.schedule(spec.events[event].at, Step::Begin { event });
            }
            memories.push(Memories::plan(&mut stage, spec, event, random));
        }
        if is_watched {
            stage.schedule(Duration::ZERO, Step::Watch);
        }
        let hosts = (0..spec.slots()).map(|node| Host::new(node, spec)).collect();
        let (targets, touched) = (vec![Vec::new(); spec.events.len()], vec![false; spec.slots()]);
        let members = Members::new(spec, seed);
        let lasting = spec.has_lasting_nodes().then(|| Lasting::new(spec, seed));
        Self { spec, seed, stage, hosts, members, lasting, log: None, randoms, memories, targets, touched }
    }

    /// Moves the time forward, and handles the thing that is due then.
    fn handle_at(&mut self, at: Instant, due: Due) -> Result<(), String> {
        self.stage.advance(at, matches!(due, Due::At(_, Input::Wake)));
        self.handle(due)
    }

    fn handle(&mut self, due: Due) -> Result<(), String> {
        match due {
            Due::Step(step) => self.step(step),
            Due::At(node, input) => {
                self.hosts[node].handle(&mut self.stage, input)?;
                self.take_news(node)
            }
        }
    }

    /// Lets the application of a process take its events.
    fn take_news(&mut self, node: usize) -> Result<(), String> {
        if !self.hosts[node].has_news() {
            return Ok(());
        }
        if self.lasting.is_some() { self.read_events(node) } else { self.serve(node) }
    }

    fn step(&mut self, step: Step) -> Result<(), String> {
        match step {
            Step::Join(node) if self.spec.member.is_some() => self.open(node, State::Kept),
            Step::Join(node) if self.spec.join.warm => self.start(node, Memory::Lost, None, Meets::All),
            Step::Join(node) => self.start(node, Memory::Lost, None, Meets::Contacts(&self.spec.join.via)),
            Step::Alarm(number) => self.ring(number),
            Step::Turn { event, node } => self.turn(event, node),
            Step::Retry { node } => self.submit(node),
            Step::Watch if self.lasting.is_some() => self.watch_lasting(),
            Step::Watch => self.watch(),
            Step::Roll => self.roll(),
            Step::Begin { event } => self.begin(event),
            Step::Snapshot { event, node } => {
                self.remember(event, node);
                Ok(())
            }
            Step::Stop { event, node } => {
                self.stop(event, node);
                Ok(())
            }
            Step::Start { event, node, state } => self.restart(event, node, state),
            Step::Halt { event, node } => {
                self.halt(event, node);
                Ok(())
            }
            Step::Resume { event, node } => self.resume(event, node),
            Step::Rekey { event, node } => self.rekey(event, node),
            Step::End { event } => self.end_event(event),
            Step::Round { event, round } => self.round(event, round),
            Step::Race { event, round, index, node, op } => self.race_on(event, round, index, node, op),
        }
    }

    fn begin(&mut self, event: usize) -> Result<(), String> {
        match &self.spec.events[event].action {
            Action::Crash(who) => self.crash(event, who),
            Action::Leave(who) => self.leave(event, who)?,
            Action::Restart(restart) => self.begin_restart(event, restart),
            Action::Partition(partition) => self.separate(event, partition),
            Action::Pause(pause) => self.begin_pause(event, pause),
            Action::Lag(lag) => self.begin_lag(event, lag),
            Action::Link(link) => self.begin_link(event, link),
            Action::Obstacle(obstacle) => self.begin_obstacle(event, obstacle),
            Action::Handicap(handicap) => self.begin_handicap(event, handicap),
            Action::Clock(clock) => self.jump(event, clock)?,
            Action::Byzantine(byzantine) => self.begin_forgery(event, byzantine)?,
            Action::Churn(_) => self.begin_churn(event)?,
            Action::Loss(share) => {
                self.stage.network.lose(*share);
                self.stage.observe(&Observation::LossChanged);
            }
            Action::Subscribe(subscribe) => self.subscribe(event, subscribe)?,
            Action::Keyring(rekey) => self.begin_rekey(event, rekey),
            Action::Operation(operation) => self.operate(event, operation)?,
            Action::Full { who, lasts } => self.fill_disks(event, who, *lasts),
            Action::SlowDisk { who, takes, lasts } => self.slow_disks(event, who, *takes, *lasts),
            Action::Broadcast(_) | Action::Kv(_) | Action::Work(_) => self.round(event, 0)?,
        }
        if self.spec.member.is_some() {
            self.note_outages(event);
        }
        Ok(())
    }

    /// Ends an event that has a duration.
    fn end_event(&mut self, event: usize) -> Result<(), String> {
        match &self.spec.events[event].action {
            Action::Partition(_) => self.unite(event),
            Action::Pause(_) => self.end_pause(event)?,
            Action::Lag(lag) => self.end_lag(event, lag)?,
            Action::Link(_) => self.end_link(event),
            Action::Obstacle(obstacle) => self.end_obstacle(event, obstacle),
            Action::Byzantine(_) => self.release(event, Fault::Byzantine),
            _ => {}
        }
        Ok(())
    }

    /// Starts a process. `former` is the generation and snapshot of its previous life.
    fn start(
        &mut self,
        node: usize,
        memory: Memory,
        former: Option<(Option<u64>, &[u8])>,
        meets: Meets<'_>,
    ) -> Result<(), String> {
        let (via, peers) = match meets {
            Meets::Contacts(via) => (via, 0),
            Meets::All => (&[][..], self.spec.nodes),
        };
        let host = &mut self.hosts[node];
        let mut random = Random::new(self.seed, Stream::Process { node, starts: host.starts });
        let seed = random.seed();
        let contacts = via.iter().copied().filter(|contact| *contact != node).collect::<Vec<_>>();
        let contact = (!contacts.is_empty()).then(|| contacts[random.below(contacts.len())]);
        let generation =
            former.and_then(|(generation, _)| generation).unwrap_or_else(|| host.clock.wall(self.stage.wall_clock()));
        let snapshot = former.map(|(_, snapshot)| snapshot);
        let metadata = Ledger::content(self.spec.join.metadata, mix(node as u64));
        let start = Start { generation, memory, snapshot, contact, peers, metadata: &metadata, seed };
        let mut config = self.spec.config_of(node)?;
        if let Some(zone) = self.stage.network.zone(node) {
            config.membership.zone = zone;
        }
        host.start(&mut self.stage, &config, &start).map_err(|what| format!("n{node} {what}"))
    }

    /// Live nodes, ascending. Scripts are left out: they make their own calls, and no event chooses them.
    fn live(&self) -> Vec<usize> {
        (0..self.hosts.len()).filter(|node| self.hosts[*node].is_live() && !self.members.is_script(*node)).collect()
    }

    fn audit(&mut self) -> Result<(), String> {
        for (node, host) in self.hosts.iter_mut().enumerate() {
            host.audit(&mut self.stage).map_err(|what| format!("n{node} {what}"))?;
        }
        if let Some(uplinks) = self.stage.network.uplinks() {
            self.stage.observe(&Observation::Uplinks(uplinks));
        }
        Ok(())
    }
}

/// Converts the state of a restart to the term that the trace uses.
fn memory_of(state: State) -> Memory {
    match state {
        State::Lost => Memory::Lost,
        State::Kept | State::Damaged => Memory::Kept,
        State::Old(_) => Memory::Old,
    }
}
