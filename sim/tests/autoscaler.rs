//! Tasks and locks keep working while machines are added and killed.

use std::time::Duration;

use gossip_sim::internal::autoscaler::Autoscaler;

#[test]
fn tasks_and_locks_make_progress_during_autoscaling() {
    for seed in 0..crate::size(crate::sized(1, 2), 4) {
        let step = Duration::from_secs(70);
        let (steps, rollouts) = crate::sized((4, 1), (3, 2));
        let autoscaler = Autoscaler { max_passing: 5, have_disks: seed % 2 == 0, step, steps, rollouts };
        let figures = autoscaler.run(seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
        assert!(figures.killed > 0 && figures.ended > 100, "seed {seed}: {figures:?}");
    }
}

#[test]
#[ignore = "takes many minutes"]
fn figures_for_a_week_beside_an_autoscaler() {
    let step = Duration::from_secs(1800);
    let figures = Autoscaler { max_passing: 20, have_disks: true, step, steps: 48, rollouts: 7 }.run(1).unwrap();
    println!("{figures:?}");
    assert_eq!(figures.still_held, 0);
}
