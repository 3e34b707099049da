//! Simulates a cluster that is resized by an autoscaler. This module is not part of the stable interface.
//!
//! Three long-lived (*lasting*) members have disks and reboot in turn. Ephemeral (*passing*) members join under new
//! names and are killed in groups. All have the same configuration, and no operator intervenes. `users` submits tasks,
//! acquires locks and checks the results.

mod users;

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_member::{Declared, Growth, Stored};

pub use self::users::Figures;
use self::users::Users;
use crate::world::World;

const LASTING: usize = 3;
/// Maximum time of a reboot, in seconds. It is longer than the grace time of a seat.
const MAX_REBOOT_SECONDS: usize = 60;
/// Time for the tasks to end, after the last change.
const END_TIME: Duration = Duration::from_secs(300);

/// The shape of a run.
// Exhaustive: no field has a default, so each run states all of them.
#[derive(Clone, Copy, Debug)]
pub struct Autoscaler {
    /// Maximum number of passing members.
    pub max_passing: usize,
    /// Whether the passing members have disks too.
    pub have_disks: bool,
    /// Time between two changes of their number.
    pub step: Duration,
    /// Number of such changes after each rollout.
    pub steps: usize,
    /// Number of rollouts.
    pub rollouts: usize,
}

impl Autoscaler {
    /// Runs the simulation. The error describes the first violated guarantee.
    pub fn run(self, seed: u64) -> Result<Figures, String> {
        let mut users = Users::new(World::new(seed));
        for member in 0..LASTING {
            users.world.replace_disk(member, Some(Stored::default()));
            start(&mut users, member);
        }
        users.work_for(self.step)?;
        self.scale_to(&mut users, self.max_passing);
        users.work_for(self.step)?;

        for _ in 0..self.rollouts {
            roll_out(&mut users)?;
            for _ in 0..self.steps {
                let passing = users.world.below(self.max_passing + 1);
                self.scale_to(&mut users, passing);
                users.work_for(self.step)?;
            }
        }
        self.scale_to(&mut users, self.max_passing);
        users.finish(END_TIME)
    }

    fn scale_to(self, users: &mut Users, wanted: usize) {
        let mut passing = users.world.running().split_off(LASTING);
        while passing.len() > wanted {
            let victim = passing.swap_remove(users.world.below(passing.len()));
            users.kill(victim);
        }
        for _ in passing.len()..wanted {
            let member = users.world.size();
            users.world.replace_disk(member, self.have_disks.then(Stored::default));
            start(users, member);
        }
    }
}

fn roll_out(users: &mut Users) -> Result<(), String> {
    for member in 0..LASTING {
        users.stop(member)?;
        let reboot = users.world.below(MAX_REBOOT_SECONDS) as u64;
        users.work_for(Duration::from_secs(reboot))?;
        start(users, member);
        users.work_for(Duration::from_secs(10))?;
    }
    Ok(())
}

fn start(users: &mut Users, member: usize) {
    let mut settings = users.world.settings(member);
    settings.generation = settings.unix_ms.max(settings.generation);
    settings.committee = Some(Declared::Size(Growth { size: LASTING, tags: BTreeMap::new() }));
    let contacts = users.world.running().into_iter().filter(|other| *other < LASTING);
    users.world.start(member, settings, contacts);
    users.add_worker(member);
}
