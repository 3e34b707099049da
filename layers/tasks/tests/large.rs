//! Large inputs and results, which are transferred in chunks.

use std::collections::BTreeMap;

use gossip_core::{Instant, Node};
use gossip_member::Output;
use gossip_sim::internal::world::{Application, World};
use gossip_tasks::{News, Outcome, State, SubmitError, Task, TaskId, Tasks};

use crate::cluster::{MS, S, skill};

const LEN: usize = 100_000;

/// Members whose workers repeat their input, by default twice.
struct Cluster {
    world: World,
    /// The results that the origins had when they were told of the end.
    ends: BTreeMap<TaskId, State>,
    most_bytes: usize,
    /// How often a result repeats the input.
    repeats: usize,
}

impl Cluster {
    fn new(seed: u64, stream: Option<usize>, max_bytes: &[usize]) -> Self {
        let mut cluster = Self { world: World::new(seed), ends: BTreeMap::new(), most_bytes: 0, repeats: 2 };
        for (member, &max_bytes) in max_bytes.iter().enumerate() {
            let mut settings = cluster.world.settings(member);
            settings.config.transport.stream = stream;
            settings.tasks.max_bytes = max_bytes;
            cluster.world.start(member, settings, (member > 0).then_some(0));
        }
        cluster.run(10 * S);
        cluster
    }

    fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut Tasks, &mut Node<u64>, Instant) -> R) -> R {
        self.world.with_member(member, |services, node, now| f(services.tasks(), node, now))
    }

    fn work(&mut self, member: usize) {
        self.with(member, |tasks, node, now| tasks.work(node, now, &[skill()], 2)).unwrap();
    }

    fn submit(&mut self, member: usize, number: u8) -> Result<TaskId, SubmitError> {
        self.with(member, |tasks, node, now| {
            tasks.submit(node, now, Task { retries: 2, ..Task::new(skill(), &input(number)) })
        })
    }

    fn state(&mut self, member: usize, id: TaskId) -> Option<State> {
        self.with(member, |tasks, _, _| tasks.get(id).map(|record| record.state.clone()))
    }
}

impl Application for Cluster {
    fn world(&mut self) -> &mut World {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        while let Some(output) = self.world.poll(member) {
            match output {
                Output::Task(News::Run { id, task, .. }) => {
                    let result = task.payload.repeat(self.repeats);
                    self.with(member, |tasks, node, now| tasks.end(node, now, id, Ok(&result)));
                }
                Output::Task(News::Ended(id)) => {
                    let state = self.state(member, id).unwrap();
                    self.ends.insert(id, state);
                }
                _ => {}
            }
        }
        let bytes = self.with(member, |tasks, _, _| tasks.bytes());
        self.most_bytes = self.most_bytes.max(bytes);
    }
}

fn input(number: u8) -> Vec<u8> {
    (0..251).map(|at: u8| at ^ number).collect::<Vec<_>>().repeat(LEN / 251)
}

fn is_right(state: Option<&State>, number: u8) -> bool {
    matches!(state, Some(State::Ended { outcome: Outcome::Done, result, .. }) if **result == input(number).repeat(2))
}

#[test]
fn a_large_task_outlives_its_origin_with_and_without_a_stream_lane() {
    for (seed, stream) in [(1, None), (2, Some(1 << 16))] {
        let mut cluster = Cluster::new(seed, stream, &[256 << 20; 4]);
        (cluster.world.network.loss, cluster.world.network.repeated) = (0.03, 0.03);
        let id = cluster.submit(0, 1).unwrap();
        cluster.run(15 * S);
        assert_eq!(cluster.with(0, |tasks, node, _| tasks.copies(node, id).unwrap().held), 2);
        cluster.world.crash(0);
        (1..4).for_each(|member| cluster.work(member));
        cluster.run(90 * S);
        assert!((1..4).all(|member| is_right(cluster.state(member, id).as_ref(), 1)), "with {stream:?}");
    }
}

#[test]
fn a_worker_that_keeps_a_copy_gets_the_input_once() {
    let mut cluster = Cluster::new(1, Some(1 << 16), &[256 << 20; 2]);
    cluster.work(1);
    let id = cluster.submit(0, 1).unwrap();
    cluster.run(10 * S);
    assert!(is_right(cluster.ends.get(&id), 1));
    // The input, the copy of the result, and a probe.
    assert!(cluster.world.bytes(0) < 3 * LEN as u64 + 70_000, "{}", cluster.world.bytes(0));
}

#[test]
fn the_input_of_a_finished_task_is_not_copied_and_every_replica_has_the_outcome() {
    const LONG: usize = 20 * LEN;
    for seed in 0..12 {
        let worker = seed as usize % 3;
        let mut cluster = Cluster::new(seed, Some(1 << 16), &[256 << 20; 3]);
        cluster.repeats = 0;
        cluster.work(worker);
        cluster.run(S);
        let task = Task::new(skill(), &input(1).repeat(20));
        let id = cluster.with(0, |tasks, node, now| tasks.submit(node, now, task)).unwrap();
        let sent = |cluster: &Cluster| (0..3).map(|member| cluster.world.bytes(member)).sum::<u64>();
        while !cluster.ends.contains_key(&id) {
            cluster.run(10 * MS);
        }

        let before = sent(&cluster);
        cluster.run(10 * S);
        assert!(sent(&cluster) - before < LONG as u64 / 4, "seed {seed}");
        for member in 0..3 {
            assert!(matches!(cluster.state(member, id), Some(State::Ended { outcome: Outcome::Done, .. })));
            assert!(cluster.with(member, |tasks, _, _| tasks.bytes()) < LEN, "{member} still reserves the input");
        }
    }
}

#[test]
fn full_members_slow_their_submitters_and_all_tasks_end() {
    let max_bytes = 30 * LEN;
    let mut cluster = Cluster::new(1, Some(1 << 16), &[max_bytes; 3]);
    cluster.world.network.latency = (MS, 2 * MS);
    (0..3).for_each(|member| cluster.work(member));
    let (mut ids, mut refusals) = (Vec::new(), 0);
    while ids.len() < 40 {
        match cluster.submit(ids.len() % 3, ids.len() as u8) {
            Ok(id) => ids.push(id),
            Err(error) => {
                refusals += 1;
                assert!(error == SubmitError::Full { max: max_bytes } && refusals < 2000, "{error} after {ids:?}");
                cluster.run(50 * MS);
            }
        }
        cluster.run(MS);
    }
    cluster.run(60 * S);
    assert!(refusals > 0 && (0..).zip(&ids).all(|(number, id)| is_right(cluster.ends.get(id), number)));
    // These workers do not wait for room, so the results of their two slots come on top.
    assert!(cluster.most_bytes <= max_bytes + 12 * LEN, "{}", cluster.most_bytes);
    for member in 0..3 {
        assert!(cluster.with(member, |tasks, _, _| tasks.iter().all(|(_, it)| it.has_ended())));
    }
}

#[test]
fn a_member_with_too_little_memory_is_named_as_the_reason() {
    let mut cluster = Cluster::new(1, None, &[256 << 20, 200_000]);
    cluster.work(1);
    let id = cluster.submit(0, 1).unwrap();
    cluster.run(20 * S);
    assert_eq!(cluster.with(0, |tasks, node, _| tasks.copies(node, id).unwrap().held), 0);
    let Some(State::Ended { outcome: Outcome::Failed, result, .. }) = cluster.ends.get(&id) else {
        panic!("it is open")
    };
    assert_eq!(**result, *b"its input is too large for the tasks.max_bytes of the worker");
}

#[test]
fn a_large_input_is_saved_once() {
    let mut cluster = Cluster::new(1, None, &[256 << 20]);
    cluster.with(0, |tasks, _, _| tasks.track_changes());
    let id = cluster.submit(0, 1).unwrap();
    let saved = cluster.with(0, |tasks, node, now| {
        let first = tasks.save_changes(now).unwrap();
        tasks.cancel(node, now, id);
        [first, tasks.save_changes(now).unwrap()]
    });
    assert!(saved[1].len() < 100);
    let record = Cluster::new(1, None, &[256 << 20]).with(0, |tasks, node, now| {
        saved.iter().for_each(|bytes| tasks.restore(node, now, S, bytes).unwrap());
        tasks.get(id).cloned().unwrap()
    });
    assert!(record.outcome() == Some(Outcome::Cancelled) && *record.task.payload == input(1));
}
