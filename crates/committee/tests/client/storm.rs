//! Locks under random restarts, splits, and full or damaged disks. `COMMITTEE_SEEDS` chooses the seeds.

use gossip_committee::registry::Held;

use super::world::{SECOND, World};
use crate::faults::cluster::seeds;

const MEMBERS: usize = 5;

#[test]
fn locks_have_one_holder_and_no_waiter_is_forgotten() {
    for seed in seeds(3) {
        println!("seed {seed}");
        let mut world = World::seated(seed, MEMBERS, 3);
        for _ in 0..400 {
            let member = world.lab.below(MEMBERS);
            match world.lab.below(30) {
                0..=7 if world.claims.len() < 12 => {
                    let lock = ["door", "gate"][world.lab.below(2)];
                    // A member that has just started may not know the committee yet.
                    _ = world.ask_for_lock(member, lock);
                }
                8..=17 => release(&mut world, |holder| holder == member),
                18 | 19 => fault(&mut world, member),
                _ => {}
            }
            world.run(SECOND / 10);
        }
        heal(&mut world);
        world.wait(90 * SECOND, |world| {
            release(world, |_| true);
            world.claims.is_empty()
        });
        world.wait_for_health(30 * SECOND);
    }
}

/// Releases the claims of some members that do not wait any more.
fn release(world: &mut World, is_chosen: impl Fn(usize) -> bool) {
    for (member, number) in world.claims.keys().copied().collect::<Vec<_>>() {
        if is_chosen(member) && world.held(member, number) != Held::Waiting {
            world.release(member, number);
        }
    }
}

fn fault(world: &mut World, member: usize) {
    match world.lab.below(8) {
        0 | 1 => world.start(member),
        2 => _ = world.apart.borrow_mut().insert(member),
        3 => _ = world.full.insert(member),
        4 => world.lab.network.loss = 0.1,
        // Only member 0 ever loses its log, so a majority keeps theirs.
        5 => {
            world.crash(0);
            let bit = world.lab.below(8 * world.logs[&0].len());
            world.logs.get_mut(&0).expect("it has a log")[bit / 8] ^= 1 << (bit % 8);
            world.start(0);
        }
        _ => heal(world),
    }
}

fn heal(world: &mut World) {
    world.apart.borrow_mut().clear();
    world.full.clear();
    world.lab.network.loss = 0.0;
}
