//! All replicas of a task are offline while its machine is reinstalled with a new invite and the key changes again.

use gossip_core::access::Change;

use super::checks::Fate;
use super::{OUTCASTS, Run, S};

const MACHINE: usize = OUTCASTS.start;

/// Revokes the machine's first invite with the change that `revoke` returns, and checks the fate of its old task.
fn check(seed: u64, revoke: fn(&Run) -> Change, fate: Fate) {
    let mut run = Run::new(seed);
    run.submit(MACHINE);
    run.pass(S);
    let holders = run.holders_of_last_task();
    assert!(holders.iter().any(|holder| *holder != MACHINE), "seed {seed}");
    holders.iter().chain(&[MACHINE]).for_each(|member| run.machines.crash(*member));

    let admin = run.pick_admin().unwrap();
    run.change(admin, revoke(&run));
    run.reassess_tasks(MACHINE, fate);
    run.machines.wipe(MACHINE);
    assert!(run.renew_invite(MACHINE));
    run.machines.start(MACHINE);
    run.pass(10 * S);
    run.change(admin, Change::Rotate);
    run.pass(3 * S);
    run.submit(MACHINE);

    run.heal();
    run.check_open_tasks();
    assert_eq!(run.findings.violations().collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn the_old_task_of_an_expelled_machine_is_cancelled_and_its_new_one_is_not() {
    for seed in 0..crate::sized(1, 6) {
        check(seed, |run| Change::Expel { member: run.machines.all[MACHINE].id, all: false }, Fate::Cancelled);
    }
}

#[test]
fn the_old_task_stays_if_only_the_invite_was_revoked() {
    let revoke = |run: &Run| {
        let invite = run.machines.all[MACHINE].invite.ticket.as_ref().unwrap().id();
        Change::Revoke { invite, all: false }
    };
    for seed in 0..crate::sized(1, 6) {
        check(seed, revoke, Fate::Open);
    }
}
