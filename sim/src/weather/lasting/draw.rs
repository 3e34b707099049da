//! Generates a random scenario with permanent faults, a subset of nodes that stays healthy, and a workload.

use crate::random::{Random, Stream};
use crate::weather::conditions::{Conditions, Event};
use crate::weather::draw::{Dice, millis};
use crate::weather::thin::{self, Mode};

// The course of a run, in seconds with the presets `local` and `lan`.
const WORK_BEGINS: u64 = 15;
const FAULTS_BEGIN: u64 = 25;
const WORK_ENDS: u64 = 55;
const RUN_ENDS: u64 = 140;
/// A sender has to wait for a member that lags but makes progress, or that member would lose messages. A flood has up
/// to three windows, and each may wait for `broadcast.history`. A full socket is also shared with each start of a
/// crash loop, which fetches the messages again.
const SLOW_FLOOD_ENDS: u64 = RUN_ENDS + 3 * 150;
/// A duration beyond the end of every run.
pub(super) const FOR_GOOD: &str = "\"24h\"";

/// The additional fault of a run, on top of the permanent outages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Theme {
    Outages,
    Return,
    Turns,
    FullSocket,
    Limits,
    Nat,
    Flood,
}

/// Each theme with its share of the runs in percent, and its smallest and largest cluster.
const THEMES: [(Theme, usize, f64, f64); 7] = [
    (Theme::Outages, 34, 2.0, 100.0),
    (Theme::Return, 12, 3.0, 50.0),
    (Theme::Turns, 18, 2.0, 40.0),
    (Theme::FullSocket, 5, 4.5, 6.0),
    (Theme::Limits, 14, 3.0, 30.0),
    (Theme::Nat, 13, 4.0, 50.0),
    (Theme::Flood, 4, 3.0, 5.0),
];

/// Generates a scenario of plain nodes with permanent faults. Only the healthy nodes are checked.
pub fn draw_lasting(seed: u64) -> Conditions {
    if let Some(drawn) = thin::draw(seed, Mode::LastingNodes) {
        return drawn;
    }
    let mut dice = Dice(Random::new(seed, Stream::Weather));
    let themes = THEMES.iter().flat_map(|theme| std::iter::repeat_n(*theme, theme.1)).collect::<Vec<_>>();
    let (theme, _, fewest, most) = dice.one_of(&themes);
    let most = if dice.chance(0.85) { most.min(11.0) } else { most };
    let nodes = dice.scale(fewest, most).round() as usize;
    let drawn = network(&mut dice, seed, nodes, theme);
    let healthy = dice.0.choose((0..nodes).collect(), nodes);
    let mut run = Run { dice, drawn, healthy };

    match theme {
        Theme::Nat => run.nat(),
        Theme::Outages => run.outages(1),
        Theme::Turns if run.dice.chance(0.8) => run.outages(1),
        _ if run.dice.chance(0.4) => run.outages(2),
        _ => {}
    }
    match theme {
        Theme::Return => run.passing_outage(),
        Theme::Turns => run.turns(),
        Theme::FullSocket => run.full_socket(),
        Theme::Limits => run.limits(),
        Theme::Flood => run.flood(),
        Theme::Outages | Theme::Nat => {}
    }
    if run.dice.chance(0.1) {
        run.unread();
    }
    run.steady_work();
    let has = |fault| run.drawn.events.iter().any(|event| event.what.starts_with(fault));
    let is_slow_flood = match theme {
        Theme::Flood => has("lag"),
        Theme::FullSocket => has("lag") || has("restart"),
        _ => false,
    };
    run.drawn.seconds = (RUN_ENDS * run.pace()).max(if is_slow_flood { SLOW_FLOOD_ENDS } else { 0 });
    run.drawn
}

/// Draws a network on which the preset is meant to work.
fn network(dice: &mut Dice, seed: u64, nodes: usize, theme: Theme) -> Conditions {
    let (preset, farthest_ms) = match dice.0.below(10) {
        _ if theme == Theme::Flood => ("lan", 5.0),
        0 => ("local", 1.0),
        1 | 2 => ("wan", 200.0),
        _ => ("lan", 50.0),
    };
    let far = dice.scale(farthest_ms / 50.0, farthest_ms);
    let near = far / dice.scale(1.0, 10.0);
    let model = dice.one_of(&["uniform", "per_pair", "plane"]);
    let latency = format!("{{ {model} = [{}, {}] }}", millis(near), millis(far));
    let mut drawn = Conditions::new(seed, nodes, preset, latency);
    drawn.is_lasting = true;
    if dice.chance(0.35) {
        drawn.network.push(("loss", format!("{:.3}", dice.scale(0.001, 0.05))));
    }
    if dice.chance(0.3) {
        drawn.network.push(("stream", "true".to_owned()));
    }
    drawn
}

/// A scenario that is being drawn.
pub(super) struct Run {
    pub(super) dice: Dice,
    pub(super) drawn: Conditions,
    /// The nodes without an outage that stays, in random order.
    pub(super) healthy: Vec<usize>,
}

impl Run {
    /// The factor by which the preset stretches the run.
    fn pace(&self) -> u64 {
        if self.drawn.preset == "wan" { 3 } else { 1 }
    }

    fn add(&mut self, at: u64, what: String) {
        self.drawn.events.push(Event { at: at * self.pace(), what });
    }

    pub(super) fn time(&mut self, from_ms: f64, to_ms: f64) -> String {
        format!("\"{}ms\"", self.dice.scale(from_ms, to_ms).round())
    }

    /// Takes any share of the nodes out of the healthy part, and leaves at least `fewest`.
    fn outages(&mut self, fewest: usize) {
        let most = self.healthy.len() - 1;
        let fewest = fewest.min(most);
        let survivors = match self.dice.0.below(4) {
            0 => most,
            1 => most.min(fewest + self.dice.0.below(3)),
            _ => fewest + self.dice.0.below(most - fewest + 1),
        };
        let mut rest = self.healthy.split_off(survivors);
        if rest.len() > 1 && self.dice.chance(0.25) {
            let second = rest.split_off(1 + self.dice.0.below(rest.len() - 1));
            let at = FAULTS_BEGIN + self.dice.0.below(10) as u64;
            self.lasting_outage(at, &second);
        }
        self.lasting_outage(FAULTS_BEGIN, &rest);
    }

    fn lasting_outage(&mut self, at: u64, nodes: &[usize]) {
        let what = match self.dice.0.below(10) {
            0..4 => format!("crash = {{ nodes = {} }}", names(nodes)),
            // Many more joins would take most of the time of all runs.
            4 if nodes.len() * self.drawn.nodes <= 60 => {
                let up = self.time(1000.0, 10_000.0);
                let down = self.time(1000.0, 10_000.0);
                let state = self.dice.one_of(&["lost", "kept"]);
                let nodes = names(nodes);
                let times = format!("up = {up}, down = {down}, spread = {up}");
                format!("restart = {{ nodes = {nodes}, {times}, state = \"{state}\"{} }}", self.drawn.restart_clock())
            }
            _ => self.outage(nodes, FOR_GOOD),
        };
        self.add(at, what);
    }

    /// Draws an outage that the processes survive.
    pub(super) fn outage(&mut self, nodes: &[usize], lasts: &str) -> String {
        let nodes = names(nodes);
        match self.dice.0.below(9) {
            0 | 1 => format!("link = {{ nodes = {nodes}, ingress_loss = 1.0, lasts = {lasts} }}"),
            2 | 3 => format!("link = {{ nodes = {nodes}, egress_loss = 1.0, lasts = {lasts} }}"),
            4 | 5 => format!("lag = {{ nodes = {nodes}, delay = {}, lasts = {lasts} }}", self.time(1000.0, 20_000.0)),
            6 | 7 => format!("partition = {{ groups = [{nodes}], lasts = {lasts} }}"),
            _ => standstill(&nodes, lasts),
        }
    }

    /// Gives up to half of the healthy nodes a temporary outage. The longer outages last until even a sole survivor has
    /// declared them down.
    fn passing_outage(&mut self) {
        let count = if self.dice.chance(0.5) { 1 } else { 1 + self.dice.0.below(self.healthy.len() / 2) };
        let nodes = self.healthy[..count].to_vec();
        let lasts = format!("\"{}s\"", self.dice.one_of(&[3, 8, 20, 40, 65]) * self.pace());
        let what = self.outage(&nodes, &lasts);
        self.add(WORK_BEGINS, what);
    }

    /// The first healthy member, or all nodes.
    fn one_or_all(&mut self) -> Vec<usize> {
        if self.dice.chance(0.5) { vec![self.healthy[0]] } else { (0..self.drawn.nodes).collect() }
    }

    fn turns(&mut self) {
        let nodes = self.one_or_all();
        // With the preset `local`, a silence of one second is a failure.
        let slowest = if self.drawn.preset == "local" { 800.0 } else { 2000.0 };
        let fastest = self.dice.one_of(&[16.0, slowest / 5.0, slowest]);
        let every = self.time(fastest, slowest);
        self.add(WORK_BEGINS, format!("turns = {{ nodes = {}, every = {every} }}", names(&nodes)));
    }

    fn full_socket(&mut self) {
        let nodes = names(&self.one_or_all());
        self.add(WORK_BEGINS, format!("turns = {{ nodes = {nodes}, every = \"16ms\", packets = 1 }}"));
        let times = 300 + self.dice.0.below(500);
        let at = WORK_BEGINS + self.dice.0.below(15) as u64;
        self.add(at, format!("message = {{ on = \"n{}\", times = {times}, bytes = 900 }}", self.healthy[0]));
    }

    /// One member has a low limit, and the cluster exceeds it. The contact n0 keeps room for all members.
    fn limits(&mut self) {
        let small = self.healthy[0].max(self.healthy[1]);
        let writer = self.healthy[0].min(self.healthy[1]);
        let (key, limit, times, bytes) = match self.dice.0.below(3) {
            0 => ("kv.max_value", 256, self.dice.scale(1.0, 8.0), self.dice.scale(500.0, 30_000.0)),
            1 => ("kv.max_entries", 16, self.dice.scale(20.0, 200.0), 32.0),
            _ => ("membership.max_members", (self.drawn.nodes / 2).max(2), 1.0, 32.0),
        };
        self.add(0, format!("limits = {{ nodes = [\"n{small}\"], config = {{ \"{key}\" = {limit} }} }}"));
        self.add(FAULTS_BEGIN, format!("write = {{ on = \"n{writer}\", times = {times:.0}, bytes = {bytes:.0} }}"));
    }

    /// Up to half of the members are behind strict NAT. The contact crashes together with any share of the possible
    /// relays, of which one survives at least.
    fn nat(&mut self) {
        // Encryption makes a run several times slower.
        self.drawn.is_sealed = self.drawn.nodes <= 8 && self.dice.chance(0.2);
        self.healthy.retain(|node| *node != 0);
        let half = self.drawn.nodes / 2;
        let count = if self.dice.chance(0.5) { half } else { 1 + self.dice.0.below(half) };
        let hidden = names(&self.healthy[..count]);
        self.add(0, format!("nat = {{ nodes = {hidden}, kind = \"strict\" }}"));

        let relays = 1 + self.dice.0.below(self.healthy.len() - count);
        let mut dead = self.healthy.split_off(count + relays);
        dead.extend(self.healthy.drain(..self.dice.0.below(count / 2 + 1)));
        dead.push(0);
        self.add(FAULTS_BEGIN, format!("crash = {{ nodes = {} }}", names(&dead)));
    }

    /// One member sends more than the history holds, while a receiver may stand still.
    fn flood(&mut self) {
        let at = FAULTS_BEGIN + self.dice.0.below(15) as u64;
        let times = 6000 + self.dice.0.below(3000);
        let sender = self.healthy[0];
        let receiver = names(&self.healthy[1..2]);
        self.drawn.driver.push(("receive_buffer", "212992".to_owned()));
        self.add(at, format!("message = {{ on = \"n{sender}\", times = {times}, every = \"150us\", bytes = 900 }}"));
        // A receiver that stands still for longer may be declared down, and is not waited for then.
        let pause = self.time(1000.0, 2400.0);
        match self.dice.0.below(5) {
            0 => {}
            1 => self.add(at, standstill(&receiver, FOR_GOOD)),
            _ => self.add(at, standstill(&receiver, &pause)),
        }
    }

    fn unread(&mut self) {
        let node = names(&[self.dice.one_of(&self.healthy)]);
        self.add(0, format!("unread = {{ nodes = {node} }}"));
        // A short queue is full even without a flood.
        self.add(0, format!("limits = {{ nodes = {node}, config = {{ max_events = 16 }} }}"));
    }

    /// Calls of each kind, from before the faults until after their detection.
    fn steady_work(&mut self) {
        for (kind, longest) in [("write", 3000.0), ("message", 3000.0), ("send", 900.0)] {
            let on = if self.dice.chance(0.3) { "\"random\"".to_owned() } else { names(&self.healthy) };
            let times = self.dice.scale(4.0, 16.0) as u64;
            let every = (WORK_ENDS - WORK_BEGINS) * self.pace() * 1000 / times;
            let bytes = self.dice.scale(16.0, longest).round();
            let what = format!("{kind} = {{ on = {on}, times = {times}, every = \"{every}ms\", bytes = {bytes} }}");
            self.add(WORK_BEGINS, what);
        }
    }
}

/// A single continuous pause.
fn standstill(nodes: &str, lasts: &str) -> String {
    format!("pause = {{ nodes = {nodes}, stop = {FOR_GOOD}, run = \"1us\", lasts = {lasts} }}")
}

pub(super) fn names(nodes: &[usize]) -> String {
    let mut nodes = nodes.to_vec();
    nodes.sort_unstable();
    format!("{:?}", nodes.iter().map(|node| format!("n{node}")).collect::<Vec<_>>())
}
