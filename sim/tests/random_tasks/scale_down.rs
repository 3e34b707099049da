//! Random histories in which an autoscaler kills all its machines, which have data directories like its servers.
//!
//! The two opposite faults are lost tasks, and copies that pile up on a few members.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_member::{Output, Stored};
use gossip_sim::internal::world::{Application, World};
use gossip_tasks::{News, Task, TaskId};

use super::{SECOND, skill};

/// The oldest members, which survive.
const SERVERS: usize = 3;

pub(super) struct Figures {
    pub(super) tasks: usize,
    pub(super) lost: usize,
    /// The records on all members before the scale-down, and on the member that has the most.
    pub(super) copies: usize,
    pub(super) most_copies: usize,
}

struct Cluster {
    world: World<()>,
    started: BTreeSet<TaskId>,
}

pub(super) fn run(seed: u64) -> Figures {
    let mut cluster = Cluster { world: World::new(seed), started: BTreeSet::new() };
    let size = SERVERS + 3 + seed as usize % 18;
    for member in 0..size {
        let world = &mut cluster.world;
        let mut settings = world.settings(member);
        // An agent's generation is its start time.
        settings.generation += 1000 * member as u64;
        world.replace_disk(member, Some(Stored::default()));
        world.start(member, settings, world.first_other(member));
    }
    cluster.run(10 * SECOND);

    for member in 0..size {
        let task = Task::new(skill(), b"");
        cluster
            .world
            .with_member(member, |it, node, now| it.tasks().submit(node, now, task))
            .expect("there is capacity");
    }
    cluster.run(SECOND);
    let copies: Vec<_> =
        (0..size).map(|member| cluster.world.with_member(member, |it, _, _| it.tasks().iter().count())).collect();

    (SERVERS..size).for_each(|member| _ = cluster.world.crash(member));
    cluster.world.with_member(0, |it, node, now| it.tasks().work(node, now, &[skill()], 4)).expect("there is capacity");
    for _ in 0..90 {
        if cluster.started.len() < size {
            cluster.run(SECOND);
        }
    }
    let most_copies = copies.iter().copied().max().unwrap_or_default();
    Figures { tasks: size, lost: size - cluster.started.len(), copies: copies.iter().sum(), most_copies }
}

impl Application<()> for Cluster {
    const WAIT_STEP: Duration = SECOND;

    fn world(&mut self) -> &mut World<()> {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        while let Some(output) = self.world.poll(member) {
            if let Output::Task(News::Run { id, .. }) = output {
                self.started.insert(id);
                self.world.with_member(member, |it, node, now| it.tasks().end(node, now, id, Ok(b"")));
            }
        }
    }

    fn handle_alarm(&mut self, _: usize, (): ()) {}
}
