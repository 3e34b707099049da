//! Fuzz target for tasks: two honest members and a Byzantine one (the *liar*), which sends well-formed messages that no
//! honest member would send.

mod calls;
mod lies;
mod pools;

use std::num::NonZeroU32;
use std::time::Duration;

use gossip_core::reserved::port::TASKS;
use gossip_core::{Instant, Layer, Node};
use gossip_tasks::{LARGE, News, Outcome, Task, TaskId, Tasks, TasksConfig, Ticket};

pub(crate) use self::calls::{any_task, skill};
use crate::input::Input;
use crate::network::{self, DELAY, Host, Network, START};

const LIAR: usize = 2;
const STEPS: usize = 32;
/// The limits of memory that an input chooses from. Only the second one admits long messages.
const MAX_BYTES: [usize; 2] = [20_000, 1_200_000];
/// The divisor applied to the retention periods of tasks. A result expires after 3.6 s.
const HASTE: NonZeroU32 = NonZeroU32::new(1000).expect("it is not zero");
/// Time after which an owner has asked whether its tasks still run.
const LONG_RUN: Duration = Duration::from_secs(35);
/// Time in which an honest task must be done after the last lie.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Inputs name the tasks below this number, and some that no honest member reaches.
const NAMED: u64 = 4;
/// The skill of that task. The liar never names it.
const LAST: &str = "last";

struct Member {
    node: Node<u64>,
    /// The liar has none.
    tasks: Option<Tasks>,
    config: TasksConfig,
    /// The tasks that run here, and those that wait for a permit.
    runs: Vec<TaskId>,
    permits: Vec<(TaskId, u32)>,
    /// The pools that were opened since the last start, and the tickets of the runs of all starts.
    pools: Vec<u64>,
    tickets: Vec<Ticket>,
    /// The outcome of the honest task after the last lie.
    outcome: Option<Outcome>,
}

/// Takes the input as calls of two honest members, disturbances, and lies.
///
/// # Panics
/// If an honest member panics, exceeds its memory, has indexes that differ from its records, cannot read what it has
/// saved, or never comes to rest. Also if a task that is accepted after the last lie is not done.
pub fn tasks(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let config = TasksConfig { max_bytes: MAX_BYTES[input.below(2)], ..TasksConfig::default() };
    let mut network = Network::new((0..=LIAR).map(|at| Member::new(at, config.clone())).collect());
    network.run(DELAY * 100);

    for _ in 0..STEPS {
        if input.is_empty() {
            break;
        }
        let choice = input.byte();
        match choice % 8 {
            0 if choice == 248 => network.run(LONG_RUN),
            0 => network.disturb(&mut input),
            1..4 if input.escape() => pools::call(&mut network.hosts[input.below(LIAR)], network.now, &mut input),
            1..4 => calls::call(&mut network.hosts[input.below(LIAR)], network.now, &mut input),
            _ => lies::tell(&mut network, &mut input),
        }
        network.run(DELAY * 2);
        network.hosts.iter().for_each(Member::check);
    }
    do_last_task(&mut network);
}

fn do_last_task(network: &mut Network<Member>) {
    network.isolated = None;
    let is_whole = |members: &[Member]| members.iter().all(|member| member.node.members().live() == members.len());
    assert!(network.run_until(TIMEOUT, is_whole), "the members do not find each other again");

    let now = network.now;
    let [origin, worker, _] = &mut network.hosts[..] else { unreachable!("there are three members") };
    let (Some(origins), Some(workers)) = (&mut origin.tasks, &mut worker.tasks) else {
        unreachable!("both are honest")
    };
    workers.work(&mut worker.node, now, &[skill(LAST)], 1).expect("the store has room");
    // Any member can end a task by referring to its id, so the last task gets a number that no input has used.
    let mut submit = |name| origins.submit(&mut origin.node, now, Task::new(skill(name), b"input"));
    while submit("u").is_ok_and(|id| id.number + 1 < NAMED) {}
    // Waiting tasks may fill the memory. An honest member can cause that, too.
    let Some(id) = submit(LAST).ok().filter(|id| id.number >= NAMED) else { return };
    network.run_until(TIMEOUT, |members| members[0].outcome.is_some());
    let Member { tasks: Some(tasks), outcome, .. } = &mut network.hosts[0] else { unreachable!("it is honest") };
    assert!(*outcome == Some(Outcome::Done), "the last task is {outcome:?}: {:?}, {:?}", tasks.why(id), tasks.get(id));
}

impl Member {
    fn new(at: usize, config: TasksConfig) -> Self {
        let mut node = network::node(at, network::config());
        node.set_inbox_room(TASKS, usize::MAX);
        let mut member = Self {
            node,
            tasks: None,
            config,
            runs: Vec::new(),
            permits: Vec::new(),
            pools: Vec::new(),
            tickets: Vec::new(),
            outcome: None,
        };
        if at != LIAR {
            member.start(START);
        }
        member
    }

    /// Replaces the tasks by empty ones with a worker.
    fn start(&mut self, now: Instant) {
        self.node.set_inbox_room(TASKS, usize::MAX);
        let tasks = self.tasks.insert(Tasks::new(&self.node, self.config.clone()));
        tasks.shorten_horizons(HASTE);
        tasks.work(&mut self.node, now, &[skill("s"), skill("t")], 2).expect("the store has room");
        self.runs.clear();
        self.permits.clear();
        self.pools.clear();
    }

    fn check(&self) {
        let Some(tasks) = &self.tasks else { return };
        assert!(tasks.indexes_agree(), "the indexes differ from the records");
        // A result may exceed the limit for a moment, so that two full members do not wait for each other.
        let allowed = 2 * self.config.max_bytes + 4 * LARGE;
        assert!(tasks.bytes() <= allowed, "tasks take {} bytes", tasks.bytes());
    }
}

impl Host for Member {
    fn node(&mut self) -> &mut Node<u64> {
        &mut self.node
    }

    fn deadline(&self) -> Option<Instant> {
        let own = self.tasks.as_ref().and_then(Layer::<u64>::poll_timeout);
        self.node.poll_timeout().into_iter().chain(own).min()
    }

    fn turn(&mut self, now: Instant) {
        let Self { node, tasks, runs, permits, tickets, outcome, .. } = self;
        if node.poll_timeout().is_some_and(|due| due <= now) {
            node.handle_timeout(now);
        }
        while let Some(event) = node.poll_event() {
            tasks.iter_mut().for_each(|tasks| _ = tasks.handle_event(node, now, &event));
        }
        let Some(tasks) = tasks else { return };
        if Layer::<u64>::poll_timeout(tasks).is_some_and(|due| due <= now) {
            tasks.handle_timeout(node, now);
        }
        while let Some(news) = tasks.poll_news() {
            match news {
                News::Run { id, task, .. } if &*task.skill == LAST => tasks.end(node, now, id, Ok(b"result")),
                News::Run { id, start, task, .. } => {
                    runs.push(id);
                    tickets.push(Ticket::new(id, start, &task));
                }
                News::MayStart { id, start } => permits.push((id, start)),
                News::Ended(id) => {
                    let last = tasks.get(id).filter(|record| &*record.task.skill == LAST);
                    *outcome = outcome.or(last.and_then(|record| record.outcome()));
                }
                _ => {}
            }
        }
    }
}
