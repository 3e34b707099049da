//! Prints the figures in `docs/tasks.md`:
//! `cargo test --release -p gossip-tasks --test tasks table -- --ignored --nocapture`.
//! `SEEDS=3` and `MEMBERS=16` make it faster, `ONLY=partition` prints the lines that contain this word.

use std::time::Duration;

use crate::world::{Job, MS, S, World, skill};
use gossip_core::Instant;
use gossip_tasks::{Outcome, Task};

/// A figure in a row: its name and its value.
type Figures = Vec<(&'static str, f64)>;

struct Load {
    /// Share of the time for which the workers are busy.
    busy: f64,
    loss: f64,
    time: Duration,
    /// Whether members submit in turn, so that all submit equally. Otherwise they are drawn.
    in_turn: bool,
}

impl Default for Load {
    fn default() -> Self {
        Self { busy: 0.5, loss: 0.0, time: 60 * S, in_turn: false }
    }
}

impl Load {
    /// Submits tasks of one second on average, at random members and times. `disturb` is called once, after 20 s.
    fn run(&self, world: &mut World, members: usize, disturb: impl FnOnce(&mut World)) {
        let (start, mut disturb) = (world.lab.now(), Some(disturb));
        world.lab.network.loss = self.loss;
        let mut at = start;
        while at < start + self.time {
            if at >= start + 20 * S {
                disturb.take().into_iter().for_each(|disturb| disturb(world));
            }
            world.run_until(at);
            let drawn = world.lab.below(members);
            let member = if self.in_turn { world.jobs.len() % members } else { drawn };
            let takes = world.random(S);
            if world.lab.running().contains(&member) {
                world.submit(member, takes);
            }
            at = at + world.random(S.div_f64(self.busy * members as f64));
        }
    }
}

fn quantile(values: impl Iterator<Item = f64>, share: f64) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let at = (values.len() as f64 * share).ceil() as usize;
    values.get(at.saturating_sub(1)).copied().unwrap_or(f64::NAN)
}

fn since(job: &Job, at: Instant) -> f64 {
    at.since(job.at).as_secs_f64()
}

/// Seconds until tasks started, for those that did.
fn starts(world: &World) -> impl Iterator<Item = f64> + '_ {
    world.jobs.iter().filter_map(|job| Some(since(job, job.starts.first()?.1)))
}

/// The same for a queue in front of all workers that needs no time.
fn ideal_starts(world: &World, workers: usize) -> impl Iterator<Item = f64> + '_ {
    let mut free = vec![0.0_f64; workers];
    world.jobs.iter().map(move |job| {
        let at = job.at.as_micros() as f64 / 1e6;
        let next = free.iter_mut().min_by(|a, b| a.total_cmp(b)).expect("there are workers");
        let start = next.max(at);
        *next = start + job.takes.as_secs_f64();
        start - at
    })
}

fn kept(world: &World) -> impl Iterator<Item = f64> + '_ {
    world.jobs.iter().filter_map(|job| Some(since(job, job.kept?)))
}

fn twice(world: &World) -> f64 {
    world.jobs.iter().filter(|job| job.starts.len() > 1).count() as f64
}

fn lost(world: &mut World) -> (&'static str, f64) {
    ("lost", world.lost().len() as f64)
}

fn idle(seed: u64, members: usize) -> Figures {
    let mut world = World::empty(seed);
    for member in 0..members {
        // The submitters do not work.
        world.start(member, u16::from(member >= members / 4));
        world.run(10 * MS);
    }
    world.run(20 * S);
    for _ in 0..200 {
        let member = world.lab.below(members / 4);
        world.submit(member, S / 10);
        world.run(S / 2);
    }
    vec![("start p99 s", quantile(starts(&world), 0.99)), lost(&mut world)]
}

fn loaded(seed: u64, members: usize, load: &Load) -> Figures {
    let mut world = World::new(seed, members, 1);
    let sent = |world: &World| (0..members).map(|member| world.lab.bytes(member) as f64).collect::<Vec<_>>();
    let (before, began) = (sent(&world), world.lab.now());
    world.run(20 * S);
    let idle: Vec<f64> = sent(&world).iter().zip(&before).map(|(after, before)| (after - before) / 20.0).collect();
    let (before, began) = (sent(&world), world.lab.now().max(began));
    load.run(&mut world, members, |_| ());
    world.finish(60 * S);
    let seconds = world.lab.now().since(began).as_secs_f64();
    let after = sent(&world);
    let cost = |member: usize| after[member] - before[member] - idle[member] * seconds;
    let total: f64 = (0..members).map(cost).sum();
    let busiest = (0..members).map(|member| after[member] - before[member]).fold(0.0, f64::max);
    let mean = after.iter().zip(&before).map(|(after, before)| after - before).sum::<f64>() / members as f64;
    vec![
        ("start p50 s", quantile(starts(&world), 0.5)),
        ("start p99 s", quantile(starts(&world), 0.99)),
        ("ideal p99 s", quantile(ideal_starts(&world, members), 0.99)),
        ("kept p99 s", quantile(kept(&world), 0.99)),
        ("bytes/task", total / world.jobs.len() as f64),
        ("busiest/mean", busiest / mean),
        ("twice", twice(&world)),
        lost(&mut world),
    ]
}

fn crash(seed: u64, members: usize) -> Figures {
    let mut world = World::new(seed, members, 1);
    let mut ran = Vec::new();
    Load::default().run(&mut world, members, |world| {
        for _ in 0..members / 10 {
            let running = world.lab.running();
            let member = running[world.lab.below(running.len())];
            ran.extend(world.running_at(member));
            world.crash(member);
        }
    });
    world.run(90 * S);
    let ended = world.jobs.iter().filter_map(|job| Some((job, job.ended?.0)));
    let late = ended.map(|(job, at)| since(job, at) - job.takes.as_secs_f64()).fold(0.0, f64::max);
    let needless = world.jobs.iter().enumerate().filter(|(job, what)| what.starts.len() > 1 && !ran.contains(job));
    vec![
        ("tasks", world.jobs.len() as f64),
        ("twice", twice(&world)),
        ("not on the dead", needless.count() as f64),
        ("longest delay s", late),
        lost(&mut world),
    ]
}

fn partition(seed: u64, members: usize) -> Figures {
    let mut world = World::new(seed, members, 1);
    let middle = members / 2;
    Load { time: 50 * S, ..Load::default() }.run(&mut world, members, |world| {
        world.lab.network.reaches = Box::new(move |from, to| (from < middle) == (to < middle));
    });
    world.lab.network.reaches = Box::new(|_, _| true);
    world.run(90 * S);
    vec![("tasks", world.jobs.len() as f64), ("twice", twice(&world)), lost(&mut world)]
}

fn slow(seed: u64, members: usize) -> Figures {
    let mut world = World::new(seed, members, 1);
    world.slow.insert(0, 10);
    Load::default().run(&mut world, members, |_| ());
    world.finish(90 * S);
    vec![("start p99 s", quantile(starts(&world), 0.99)), lost(&mut world)]
}

/// A tenth of the members is ten times slower. Their owners learn that.
fn choose(seed: u64, members: usize, choose_best: bool) -> Figures {
    let mut world = World::new(seed, members, 1);
    (0..members / 10).for_each(|member| _ = world.slow.insert(member, 10));
    world.choose_best = choose_best;
    Load { time: 300 * S, ..Load::default() }.run(&mut world, members, |_| ());
    world.finish(90 * S);
    let done = world.jobs.iter().filter_map(|job| Some(since(job, job.ended?.0)));
    vec![("done p50 s", quantile(done.clone(), 0.5)), ("done p99 s", quantile(done, 0.99)), lost(&mut world)]
}

/// All tasks from one member at once, against a central queue that needs no time.
fn burst(seed: u64, members: usize) -> Figures {
    let mut world = World::new(seed, members, 1);
    let start = world.lab.now();
    for _ in 0..members * 156 {
        let takes = world.random(S);
        world.submit(0, takes);
    }
    world.finish(1000 * S);
    let ideal = central(&world, members, &[]);
    vec![
        ("seconds", world.lab.now().since(start).as_secs_f64()),
        ("times ideal", ratio(&world, start, ideal)),
        lost(&mut world),
    ]
}

/// Seconds until a first-come queue in front of all workers is done. Workers may join later.
fn central(world: &World, members: usize, later: &[f64]) -> f64 {
    let mut free: Vec<f64> = vec![0.0; members];
    free.extend(later);
    for job in &world.jobs {
        let next = free.iter_mut().min_by(|a, b| a.total_cmp(b)).expect("there are workers");
        *next += job.takes.as_secs_f64();
    }
    free.into_iter().fold(0.0, f64::max)
}

fn ratio(world: &World, start: Instant, ideal: f64) -> f64 {
    let last = world.jobs.iter().filter_map(|job| job.ended).map(|(at, _)| at).max();
    last.map_or(f64::NAN, |last| last.since(start).as_secs_f64() / ideal)
}

fn join(seed: u64, _: usize) -> Figures {
    let mut world = World::new(seed, 16, 1);
    let start = world.lab.now();
    for job in 0..1000 {
        let takes = world.random(S);
        world.submit(job % 16, takes);
    }
    world.run(20 * S);
    let joined = world.lab.now();
    for member in 16..32 {
        world.start(member, 1);
    }
    world.finish(1000 * S);
    let ideal = central(&world, 16, &[joined.since(start).as_secs_f64(); 16]);
    vec![("seconds", ratio(&world, start, ideal) * ideal), ("ideal", ideal), lost(&mut world)]
}

fn poison(seed: u64, members: usize) -> Figures {
    let mut world = World::new(seed, members, 1);
    let job = world.submit(0, S);
    world.jobs[job].is_poison = true;
    world.run(90 * S);
    vec![("workers", world.jobs[job].starts.len() as f64)]
}

/// All are busy for long, and all have a task waiting. One idle member joins.
fn herd(seed: u64, members: usize) -> Figures {
    let mut world = World::new(seed, members, 1);
    (0..members).for_each(|member| _ = world.submit(member, 1000 * S));
    world.run(5 * S);
    (0..100).for_each(|job| _ = world.submit(job % members, S / 10));
    world.start(members, 1);
    world.run(60 * S);
    let done = world.jobs.iter().filter(|job| matches!(job.ended, Some((_, Outcome::Done)))).count();
    vec![("at once", world.most_at_once[&members] as f64), ("done", done as f64), ("twice", twice(&world))]
}

/// A member that fails all tasks at once, and so is always free.
fn broken(seed: u64, members: usize) -> Figures {
    let mut world = World::new(seed, members, 1);
    world.broken.insert(1);
    Load { busy: 0.9, ..Load::default() }.run(&mut world, members, |_| ());
    world.finish(90 * S);
    let wasted = world.jobs.iter().flat_map(|job| &job.starts).filter(|(member, _)| *member == 1).count();
    vec![("wasted starts", wasted as f64), lost(&mut world)]
}

/// Costs while no task waits or runs, with and without adverts.
fn quiet(seed: u64, members: usize, slots: u16) -> Figures {
    let mut world = World::new(seed, members, slots);
    // New keys are in the history of broadcast messages for 150 s, which members compare.
    world.run(300 * S);
    let sent = |world: &World| (0..members).map(|member| world.lab.bytes(member)).sum::<u64>() as f64;
    let before = sent(&world);
    world.run(120 * S);
    let bytes = (sent(&world) - before) / 120.0 / members as f64;
    let mut messages = 0;
    for member in 0..members {
        messages += world.with(member, |_, node, _| node.stats().direct_sent);
    }
    vec![("B/s a member", bytes), ("messages", messages as f64)]
}

/// Tasks larger than a datagram need a stream lane, which simulated members do not have.
fn large(seed: u64, members: usize) -> Figures {
    let mut world = World::new(seed, members, 1);
    let job = world.submit_task(0, S, Task::new(skill(), &[0; 5000]));
    world.run(10 * S);
    vec![("local starts", world.jobs[job].starts.len() as f64)]
}

#[test]
#[ignore = "prints figures, and takes minutes"]
fn print() {
    let variable = |name, default| std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default);
    let (members, seeds) = (variable("MEMBERS", 64), variable("SEEDS", 10));
    let only = std::env::var("ONLY").unwrap_or_default();
    type Row = (&'static str, Box<dyn Fn(u64) -> Figures>);
    let load = move |busy, loss| move |seed| loaded(seed, members, &Load { busy, loss, ..Load::default() });
    let rows: Vec<Row> = vec![
        ("idle cluster, remote worker", Box::new(move |seed| idle(seed, members))),
        ("load 0.5", Box::new(load(0.5, 0.0))),
        (
            "load 0.5, submitted in turn",
            Box::new(move |seed| loaded(seed, members, &Load { in_turn: true, ..Load::default() })),
        ),
        ("load 0.9", Box::new(load(0.9, 0.0))),
        ("load 0.9, 10 % loss", Box::new(load(0.9, 0.1))),
        ("10 % of the members crash", Box::new(move |seed| crash(seed, members))),
        ("partition in halves for 30 s", Box::new(move |seed| partition(seed, members))),
        ("one member ten times slower", Box::new(move |seed| slow(seed, members))),
        ("a tenth slower, first worker", Box::new(move |seed| choose(seed, members, false))),
        ("a tenth slower, best worker", Box::new(move |seed| choose(seed, members, true))),
        ("all from one member", Box::new(move |seed| burst(seed, members))),
        ("16 join 16", Box::new(move |seed| join(seed, members))),
        ("a task kills its workers", Box::new(move |seed| poison(seed, members))),
        ("100 tasks, one idle worker", Box::new(move |seed| herd(seed, members))),
        ("one member fails everything", Box::new(move |seed| broken(seed, members))),
        ("quiet, no workers", Box::new(move |seed| quiet(seed, members, 0))),
        ("quiet, all are workers", Box::new(move |seed| quiet(seed, members, 1))),
        ("input without a stream lane", Box::new(move |seed| large(seed, members))),
    ];
    println!("{members} members, {seeds} seeds: worst (mean)");
    for (name, run) in rows.into_iter().filter(|(name, _)| name.contains(&only)) {
        let runs: Vec<Figures> = (1..=seeds as u64).map(run).collect();
        let figures = runs[0].iter().enumerate().map(|(at, (figure, _))| {
            let values = runs.iter().map(|run| run[at].1);
            let worst = values.clone().fold(f64::MIN, f64::max);
            let mean = values.sum::<f64>() / runs.len() as f64;
            format!("{figure} {worst:.3} ({mean:.3})")
        });
        println!("{name}: {}", figures.collect::<Vec<_>>().join(", "));
    }
}
