//! Generates a random scenario of full members with a task backlog, operational disruptions and permanent faults.

use super::draw::{FOR_GOOD, Run, names};
use crate::engine::RECOVERY_TIMEOUT;
use crate::random::{Random, Stream};
use crate::weather::conditions::Conditions;
use crate::weather::draw::{Dice, millis};
use crate::weather::thin::{self, Mode};

// The course of a run, in seconds.
const WORK_BEGINS: u64 = 4;
const FAULTS_BEGIN: u64 = 7;
/// Number of seats of the committee.
const SEATS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Theme {
    Outages,
    Return,
    LateNetwork,
    Rollouts,
    EarlyStarter,
    WrongDate,
    CrashLoop,
    LongDelay,
}

/// Each theme with its share of the runs in percent.
const THEMES: [(Theme, usize); 8] = [
    (Theme::Outages, 18),
    (Theme::Return, 20),
    (Theme::LateNetwork, 12),
    (Theme::Rollouts, 22),
    (Theme::EarlyStarter, 12),
    (Theme::WrongDate, 7),
    (Theme::CrashLoop, 7),
    (Theme::LongDelay, 2),
];

/// Generates a scenario of three to six full members with tasks and possibly permanent faults. Task guarantees must
/// hold on all members, and tasks must complete on the healthy ones.
pub fn draw_lasting_members(seed: u64) -> Conditions {
    if let Some(drawn) = thin::draw(seed, Mode::LastingMembers) {
        return drawn;
    }
    let mut dice = Dice(Random::new(seed, Stream::Weather));
    let themes = THEMES.iter().flat_map(|(theme, share)| std::iter::repeat_n(*theme, *share)).collect::<Vec<_>>();
    let theme = dice.one_of(&themes);
    let drawn = cluster(&mut dice, seed);
    let healthy = dice.0.choose((0..drawn.nodes).collect(), drawn.nodes);
    let mut run = Run { dice, drawn, healthy };
    let has_committee = theme == Theme::LongDelay || run.dice.chance(0.5);
    if has_committee {
        run.drawn.member.push(("committee", names(&run.healthy[..SEATS])));
    }

    // Any other theme may have one member without a seat outside its healthy part.
    if !matches!(theme, Theme::Outages | Theme::LongDelay) && run.healthy.len() > SEATS && run.dice.chance(0.25) {
        run.lose_members(1);
    }
    let lasts = match theme {
        Theme::Outages => {
            let count = run.dice.one_of(&[1, 1, 2, run.drawn.nodes - 1]);
            run.lose_members(count)
        }
        Theme::Return => run.absence(),
        Theme::LateNetwork => run.late_network(),
        Theme::Rollouts => run.rollouts(has_committee),
        Theme::EarlyStarter => run.early_starter(),
        Theme::WrongDate => run.wrong_date(),
        Theme::CrashLoop => run.crash_loop(),
        Theme::LongDelay => run.long_delay(),
    };
    if theme != Theme::LongDelay {
        run.tasks(lasts, has_committee);
    }
    run.drawn.events.sort_by_key(|event| event.at);
    run.drawn.seconds = FAULTS_BEGIN + lasts + 5 * RECOVERY_TIMEOUT.as_secs();
    run.drawn
}

fn cluster(dice: &mut Dice, seed: u64) -> Conditions {
    let nodes = dice.one_of(&[3, 3, 3, 4, 4, 5, 5, 6]);
    let far = dice.scale(0.5, 40.0);
    let model = dice.one_of(&["uniform", "per_pair"]);
    let latency = format!("{{ {model} = [{}, {}] }}", millis(far / 8.0), millis(far));
    let mut drawn = Conditions::new(seed, nodes, "lan", latency);
    drawn.is_lasting = true;
    if dice.chance(0.2) {
        drawn.network.push(("loss", format!("{:.3}", dice.scale(0.002, 0.03))));
    }
    drawn.member.push(("disk", millis(dice.scale(0.5, 50.0))));
    drawn.member.push(("drift", dice.one_of(&["0.0", "0.0001", "0.009"]).to_owned()));
    drawn.join.push(("via", names(&(0..nodes).collect::<Vec<_>>())));
    drawn
}

/// The function of a theme returns the seconds for which the work has to go on.
impl Run {
    fn any_healthy(&mut self) -> String {
        names(&[self.dice.one_of(&self.healthy)])
    }

    fn lose_members(&mut self, count: usize) -> u64 {
        let rest = self.healthy.split_off(self.healthy.len() - count);
        let crash = format!("crash = {{ nodes = {} }}", names(&rest));
        let what = if self.dice.chance(0.25) { crash } else { self.outage(&rest, FOR_GOOD) };
        self.drawn.add(FAULTS_BEGIN + self.dice.below(5), what);
        25
    }

    fn absence(&mut self) -> u64 {
        let count = self.dice.one_of(&[1, 1, self.healthy.len() / 2]);
        let nodes = self.dice.0.choose(self.healthy.clone(), count);
        let lasts = self.dice.one_of(&[8, 20, 30, 45]);
        let cut = cut_off(&names(&nodes), lasts);
        let what = if self.dice.chance(0.5) { cut } else { self.outage(&nodes, &format!("\"{lasts}s\"")) };
        self.drawn.add(FAULTS_BEGIN, what);
        lasts + 3
    }

    /// Restarts a member from its disk, after a kill or an orderly stop. Returns a number of seconds after which it is down.
    fn reboot(&mut self, node: &str) -> u64 {
        if self.dice.chance(0.5) {
            self.drawn.add(FAULTS_BEGIN, format!("restart = {{ nodes = {node}, down = \"2s\", state = \"kept\" }}"));
            return 1;
        }
        self.drawn.add(FAULTS_BEGIN, format!("stop = {{ nodes = {node}, down = \"8s\" }}"));
        8
    }

    fn late_network(&mut self) -> u64 {
        let node = self.any_healthy();
        let down = self.reboot(&node);
        let lasts = self.dice.one_of(&[12, 22, 35]);
        self.drawn.add(FAULTS_BEGIN + down, cut_off(&node, lasts));
        down + lasts + 3
    }

    fn rollouts(&mut self, has_committee: bool) -> u64 {
        let count = self.dice.one_of(&[1, 2, 2]);
        for _ in 0..count {
            let down = self.time(10.0, 2000.0);
            self.drawn.add(FAULTS_BEGIN, format!("rollout = {{ down = {down} }}"));
        }
        if has_committee && self.dice.chance(0.6) {
            // Owners compete for the slots, so some permits stay unused.
            let backlog = "task = { on = \"all\", times = 12, once = true, lasts = \"3s\", fails = 0.0 }";
            self.drawn.add(FAULTS_BEGIN - 1, backlog.to_owned());
        } else if self.dice.chance(0.8) {
            let times = self.healthy.len();
            self.drawn.add(WORK_BEGINS, format!("task = {{ times = {times}, lasts = \"60s\", fails = 0.0 }}"));
        }
        5 * count * self.healthy.len() as u64
    }

    /// All members stop. One of them misses the last seconds of work, and is alone after its start.
    fn early_starter(&mut self) -> u64 {
        let order = self.dice.0.choose(self.healthy.clone(), usize::MAX);
        let missed = self.dice.one_of(&[0, 8, 12]);
        let alone = self.dice.one_of(&[5, 20, 30]);
        let stop = |nodes: &[usize], down: u64| format!("stop = {{ nodes = {}, down = \"{down}s\" }}", names(nodes));
        self.drawn.add(FAULTS_BEGIN, stop(&order[..1], missed + 10));
        self.drawn.add(FAULTS_BEGIN + missed, stop(&order[1..], 10 + alone));
        self.drawn.add(FAULTS_BEGIN - 1, "task = { times = 6, delay = \"16s\", cancels = 1.0 }".to_owned());
        missed + 10 + alone
    }

    fn wrong_date(&mut self) -> u64 {
        let node = self.any_healthy();
        let jump = self.dice.one_of(&["+2h", "+2h", "+48h", "-2h"]);
        self.drawn.add(FAULTS_BEGIN, format!("clock = {{ nodes = {node}, wall = \"{jump}\" }}"));
        self.drawn.add(FAULTS_BEGIN, format!("restart = {{ nodes = {node}, down = \"2s\", state = \"kept\" }}"));
        self.drawn.add(WORK_BEGINS, "task = { on = \"all\", times = 2, delay = \"30s\", varies = true }".to_owned());
        15
    }

    fn crash_loop(&mut self) -> u64 {
        let node = names(&self.healthy.split_off(self.healthy.len() - 1));
        let times = format!("up = {}, down = {}", self.time(1000.0, 10_000.0), self.time(500.0, 10_000.0));
        let state = self.dice.one_of(&["kept", "kept", "lost"]);
        self.drawn.add(FAULTS_BEGIN, format!("restart = {{ nodes = {node}, {times}, state = \"{state}\" }}"));
        30
    }

    /// A task waits for longer than the committee keeps the permits of later ones. A second stands for an hour.
    fn long_delay(&mut self) -> u64 {
        let node = self.any_healthy();
        self.drawn.member.push(("horizons", "3600".to_owned()));
        self.drawn.add(WORK_BEGINS, format!("task = {{ on = {node}, once = true, delay = \"280s\" }}"));
        self.drawn.add(WORK_BEGINS, format!("task = {{ on = {node}, once = true, times = 10, every = \"25s\" }}"));
        280
    }

    /// Draws a backlog of some kinds of tasks, and a trickle that goes on through the faults.
    fn tasks(&mut self, lasts: u64, has_committee: bool) {
        let on = if self.dice.chance(0.5) { self.any_healthy() } else { "\"random\"".to_owned() };
        let common =
            format!("needs_network = {}, fails = {}", self.dice.chance(0.7), self.dice.one_of(&["0.0", "0.1"]));
        let mut kinds = vec!["retries = 2", "retries = 0", "cancels = 0.5", "varies = true"];
        kinds.extend(has_committee.then_some("once = true"));
        let count = 1 + self.dice.0.below(3);
        for kind in self.dice.0.choose((0..kinds.len()).collect(), count) {
            let options = format!("{}, {common}", kinds[kind]);
            let wait = match self.dice.below(4) {
                0 => format!("delay = \"{}s\", lasts = \"1s\"", 2 + self.dice.below(lasts)),
                1 => "lasts = \"1s\"".to_owned(),
                _ => format!("lasts = \"{}s\"", self.dice.one_of(&[4, 12])),
            };
            let times = self.dice.scale(12.0, 48.0) as usize / count;
            let backlog = format!("task = {{ on = {on}, times = {times}, every = \"20ms\", {wait}, {options} }}");
            self.drawn.add(FAULTS_BEGIN - 1, backlog);

            let times = 12 / count as u64;
            let every = (FAULTS_BEGIN - WORK_BEGINS + lasts) * 1000 / (times - 1);
            self.drawn.add(WORK_BEGINS, format!("task = {{ times = {times}, every = \"{every}ms\", {options} }}"));
        }
    }
}

fn cut_off(nodes: &str, seconds: u64) -> String {
    format!("partition = {{ groups = [{nodes}], lasts = \"{seconds}s\" }}")
}
