//! Prints the figures in `docs/internals/measurements.md`:
//! `cargo test --release -p gossip-tasks --test tasks table -- --ignored --nocapture`.
//! `GOSSIP_SEEDS=1..3` and `MEMBERS=16` make it faster, `ONLY=partition` prints the lines that contain this word.

use std::time::Duration;

use crate::cluster::{Cluster, Job, MS, S, skill};
use crate::seeds::seeds;
use gossip_core::Instant;
use gossip_sim::internal::world::Application;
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
    fn run(&self, cluster: &mut Cluster, members: usize, disturb: impl FnOnce(&mut Cluster)) {
        let start = cluster.world.now();
        let mut disturb = Some(disturb);
        cluster.world.network.loss = self.loss;
        let mut at = start;
        while at < start + self.time {
            if at >= start + 20 * S {
                disturb.take().into_iter().for_each(|disturb| disturb(cluster));
            }
            cluster.run_until(at);
            let drawn = cluster.world.below(members);
            let member = if self.in_turn { cluster.jobs.len() % members } else { drawn };
            let takes = cluster.random(S);
            if cluster.world.running().contains(&member) {
                cluster.submit(member, takes);
            }
            at += cluster.random(S.div_f64(self.busy * members as f64));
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
fn starts(cluster: &Cluster) -> impl Iterator<Item = f64> + '_ {
    cluster.jobs.iter().filter_map(|job| Some(since(job, job.starts.first()?.1)))
}

/// The same for a queue in front of all workers that needs no time.
fn ideal_starts(cluster: &Cluster, workers: usize) -> impl Iterator<Item = f64> + '_ {
    let mut free = vec![0.0_f64; workers];
    cluster.jobs.iter().map(move |job| {
        let at = job.at.as_micros() as f64 / 1e6;
        let next = free.iter_mut().min_by(|a, b| a.total_cmp(b)).expect("there are workers");
        let start = next.max(at);
        *next = start + job.takes.as_secs_f64();
        start - at
    })
}

fn kept(cluster: &Cluster) -> impl Iterator<Item = f64> + '_ {
    cluster.jobs.iter().filter_map(|job| Some(since(job, job.kept?)))
}

fn twice(cluster: &Cluster) -> f64 {
    cluster.jobs.iter().filter(|job| job.starts.len() > 1).count() as f64
}

fn lost(cluster: &mut Cluster) -> (&'static str, f64) {
    ("lost", cluster.lost().len() as f64)
}

fn idle(seed: u64, members: usize) -> Figures {
    let mut cluster = Cluster::empty(seed);
    for member in 0..members {
        // The submitters do not work.
        cluster.start(member, u16::from(member >= members / 4));
        cluster.run(10 * MS);
    }
    cluster.run(20 * S);
    for _ in 0..200 {
        let member = cluster.world.below(members / 4);
        cluster.submit(member, S / 10);
        cluster.run(S / 2);
    }
    vec![("start p99 s", quantile(starts(&cluster), 0.99)), lost(&mut cluster)]
}

fn loaded(seed: u64, members: usize, load: &Load) -> Figures {
    let mut cluster = Cluster::new(seed, members, 1);
    let sent = |cluster: &Cluster| (0..members).map(|member| cluster.world.bytes(member) as f64).collect::<Vec<_>>();
    let before = sent(&cluster);
    let began = cluster.world.now();
    cluster.run(20 * S);
    let idle: Vec<f64> = sent(&cluster).iter().zip(&before).map(|(after, before)| (after - before) / 20.0).collect();
    let before = sent(&cluster);
    let began = cluster.world.now().max(began);
    load.run(&mut cluster, members, |_| ());
    cluster.finish(60 * S);
    let seconds = cluster.world.now().since(began).as_secs_f64();
    let after = sent(&cluster);
    let cost = |member: usize| after[member] - before[member] - idle[member] * seconds;
    let total: f64 = (0..members).map(cost).sum();
    let busiest = (0..members).map(|member| after[member] - before[member]).fold(0.0, f64::max);
    let mean = after.iter().zip(&before).map(|(after, before)| after - before).sum::<f64>() / members as f64;
    vec![
        ("start p50 s", quantile(starts(&cluster), 0.5)),
        ("start p99 s", quantile(starts(&cluster), 0.99)),
        ("ideal p99 s", quantile(ideal_starts(&cluster, members), 0.99)),
        ("kept p99 s", quantile(kept(&cluster), 0.99)),
        ("bytes/task", total / cluster.jobs.len() as f64),
        ("busiest/mean", busiest / mean),
        ("twice", twice(&cluster)),
        lost(&mut cluster),
    ]
}

fn crash(seed: u64, members: usize) -> Figures {
    let mut cluster = Cluster::new(seed, members, 1);
    let mut ran = Vec::new();
    Load::default().run(&mut cluster, members, |cluster| {
        for _ in 0..members / 10 {
            let running = cluster.world.running();
            let member = running[cluster.world.below(running.len())];
            ran.extend(cluster.running_at(member));
            cluster.crash(member);
        }
    });
    cluster.run(90 * S);
    let ended = cluster.jobs.iter().filter_map(|job| Some((job, job.ended?.0)));
    let late = ended.map(|(job, at)| since(job, at) - job.takes.as_secs_f64()).fold(0.0, f64::max);
    let needless = cluster.jobs.iter().enumerate().filter(|(job, what)| what.starts.len() > 1 && !ran.contains(job));
    vec![
        ("tasks", cluster.jobs.len() as f64),
        ("twice", twice(&cluster)),
        ("not on the dead", needless.count() as f64),
        ("longest delay s", late),
        lost(&mut cluster),
    ]
}

fn partition(seed: u64, members: usize) -> Figures {
    let mut cluster = Cluster::new(seed, members, 1);
    let middle = members / 2;
    Load { time: 50 * S, ..Load::default() }.run(&mut cluster, members, |cluster| {
        cluster.world.split_off(0..middle);
    });
    cluster.world.heal();
    cluster.run(90 * S);
    vec![("tasks", cluster.jobs.len() as f64), ("twice", twice(&cluster)), lost(&mut cluster)]
}

fn slow(seed: u64, members: usize) -> Figures {
    let mut cluster = Cluster::new(seed, members, 1);
    cluster.slow.insert(0, 10);
    Load::default().run(&mut cluster, members, |_| ());
    cluster.finish(90 * S);
    vec![("start p99 s", quantile(starts(&cluster), 0.99)), lost(&mut cluster)]
}

/// A tenth of the members is ten times slower. Their owners learn that.
fn choose(seed: u64, members: usize, choose_best: bool) -> Figures {
    let mut cluster = Cluster::new(seed, members, 1);
    (0..members / 10).for_each(|member| _ = cluster.slow.insert(member, 10));
    cluster.choose_best = choose_best;
    Load { time: 300 * S, ..Load::default() }.run(&mut cluster, members, |_| ());
    cluster.finish(90 * S);
    let done = cluster.jobs.iter().filter_map(|job| Some(since(job, job.ended?.0)));
    vec![("done p50 s", quantile(done.clone(), 0.5)), ("done p99 s", quantile(done, 0.99)), lost(&mut cluster)]
}

/// All tasks from one member at once, against a central queue that needs no time.
fn burst(seed: u64, members: usize) -> Figures {
    let mut cluster = Cluster::new(seed, members, 1);
    let start = cluster.world.now();
    for _ in 0..members * 156 {
        let takes = cluster.random(S);
        cluster.submit(0, takes);
    }
    cluster.finish(1000 * S);
    let ideal = central(&cluster, members, &[]);
    vec![
        ("seconds", cluster.world.now().since(start).as_secs_f64()),
        ("times ideal", ratio(&cluster, start, ideal)),
        lost(&mut cluster),
    ]
}

/// Seconds until a first-come queue in front of all workers is done. Workers may join later.
fn central(cluster: &Cluster, members: usize, later: &[f64]) -> f64 {
    let mut free: Vec<f64> = vec![0.0; members];
    free.extend(later);
    for job in &cluster.jobs {
        let next = free.iter_mut().min_by(|a, b| a.total_cmp(b)).expect("there are workers");
        *next += job.takes.as_secs_f64();
    }
    free.into_iter().fold(0.0, f64::max)
}

fn ratio(cluster: &Cluster, start: Instant, ideal: f64) -> f64 {
    let last = cluster.jobs.iter().filter_map(|job| job.ended).map(|(at, _)| at).max();
    last.map_or(f64::NAN, |last| last.since(start).as_secs_f64() / ideal)
}

fn join(seed: u64, _: usize) -> Figures {
    let mut cluster = Cluster::new(seed, 16, 1);
    let start = cluster.world.now();
    for job in 0..1000 {
        let takes = cluster.random(S);
        cluster.submit(job % 16, takes);
    }
    cluster.run(20 * S);
    let joined = cluster.world.now();
    for member in 16..32 {
        cluster.start(member, 1);
    }
    cluster.finish(1000 * S);
    let ideal = central(&cluster, 16, &[joined.since(start).as_secs_f64(); 16]);
    vec![("seconds", ratio(&cluster, start, ideal) * ideal), ("ideal", ideal), lost(&mut cluster)]
}

fn poison(seed: u64, members: usize) -> Figures {
    let mut cluster = Cluster::new(seed, members, 1);
    let job = cluster.submit(0, S);
    cluster.jobs[job].is_poison = true;
    cluster.run(90 * S);
    vec![("workers", cluster.jobs[job].starts.len() as f64)]
}

/// All are busy for long, and all have a task waiting. One idle member joins.
fn herd(seed: u64, members: usize) -> Figures {
    let mut cluster = Cluster::new(seed, members, 1);
    (0..members).for_each(|member| _ = cluster.submit(member, 1000 * S));
    cluster.run(5 * S);
    (0..100).for_each(|job| _ = cluster.submit(job % members, S / 10));
    cluster.start(members, 1);
    cluster.run(60 * S);
    let done = cluster.jobs.iter().filter(|job| matches!(job.ended, Some((_, Outcome::Done)))).count();
    vec![("at once", cluster.most_at_once[&members] as f64), ("done", done as f64), ("twice", twice(&cluster))]
}

/// A member that fails all tasks at once, and so is always free.
fn broken(seed: u64, members: usize) -> Figures {
    let mut cluster = Cluster::new(seed, members, 1);
    cluster.broken.insert(1);
    Load { busy: 0.9, ..Load::default() }.run(&mut cluster, members, |_| ());
    cluster.finish(90 * S);
    let wasted = cluster.jobs.iter().flat_map(|job| &job.starts).filter(|(member, _)| *member == 1).count();
    vec![("wasted starts", wasted as f64), lost(&mut cluster)]
}

/// Costs while no task waits or runs, with and without adverts.
fn quiet(seed: u64, members: usize, slots: u16) -> Figures {
    let mut cluster = Cluster::new(seed, members, slots);
    // New keys are in the history of broadcast messages for 150 s, which members compare.
    cluster.run(300 * S);
    let sent = |cluster: &Cluster| (0..members).map(|member| cluster.world.bytes(member)).sum::<u64>() as f64;
    let before = sent(&cluster);
    cluster.run(120 * S);
    let bytes = (sent(&cluster) - before) / 120.0 / members as f64;
    let mut messages = 0;
    for member in 0..members {
        messages += cluster.with(member, |_, node, _| node.stats().direct_sent);
    }
    vec![("B/s a member", bytes), ("messages", messages as f64)]
}

/// Tasks larger than a datagram need a stream lane, which simulated members do not have.
fn large(seed: u64, members: usize) -> Figures {
    let mut cluster = Cluster::new(seed, members, 1);
    let job = cluster.submit_task(0, S, Task::new(skill(), &[0; 5000]));
    cluster.run(10 * S);
    vec![("local starts", cluster.jobs[job].starts.len() as f64)]
}

#[test]
#[ignore = "prints figures, and takes minutes"]
fn print() {
    let members = std::env::var("MEMBERS").ok().and_then(|text| text.parse().ok()).unwrap_or(64);
    let seeds = seeds(1..=10);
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
    println!("{members} members, seeds {seeds:?}: worst (mean)");
    for (name, run) in rows.into_iter().filter(|(name, _)| name.contains(&only)) {
        let runs: Vec<Figures> = seeds.clone().map(run).collect();
        let figures = runs[0].iter().enumerate().map(|(at, (figure, _))| {
            let values = runs.iter().map(|run| run[at].1);
            let worst = values.clone().fold(f64::MIN, f64::max);
            let mean = values.sum::<f64>() / runs.len() as f64;
            format!("{figure} {worst:.3} ({mean:.3})")
        });
        println!("{name}: {}", figures.collect::<Vec<_>>().join(", "));
    }
}
