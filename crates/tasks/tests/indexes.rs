//! Health checks and metrics read indexes instead of scanning the records, so the two must always agree.

use gossip_sim::internal::world::Application;
use gossip_tasks::{Extras, Needs, Task, Trouble};

use crate::cluster::{Cluster, S, skill};

fn run_checked(cluster: &mut Cluster, members: &[usize], seconds: u32) {
    for step in 0..10 * seconds {
        cluster.run(S / 10);
        for member in members {
            assert!(cluster.with(*member, |tasks, _, _| tasks.indexes_agree()), "member {member}, step {step}");
        }
    }
}

#[test]
fn the_indexes_follow_delays_lost_copies_and_a_takeover() {
    let mut cluster = Cluster::new(1, 4, 1);
    cluster.world.network.loss = 0.1;
    for delay in 0..12_u32 {
        let mut extras = Extras::default();
        extras.set_delay(3 * delay * S);
        cluster.submit_with(0, 2 * S, Task::new(skill(), b"x"), extras);
        run_checked(&mut cluster, &[0, 1, 2, 3], 1);
    }
    cluster.crash(1);
    run_checked(&mut cluster, &[0, 2, 3], 15);
    cluster.crash(0);
    run_checked(&mut cluster, &[2, 3], 40);

    let done = cluster.with(2, |tasks, _, _| tasks.counts_by_skill().map(|(_, _, counts)| counts.done).sum::<usize>());
    assert_eq!(done, 12);
}

#[test]
fn a_task_whose_needs_no_worker_meets_is_reported_among_others() {
    let mut cluster = Cluster::new(1, 3, 1);
    for zone in [None, Some("mars")] {
        let mut needs = Needs::default();
        needs.key = Some("k".into());
        needs.tags.extend(zone.map(|zone| (String::from("zone"), String::from(zone))));
        let mut extras = Extras::default();
        extras.set_needs(&needs).unwrap();
        for _ in 0..3 {
            cluster.submit_with(0, 100 * S, Task::new(skill(), b"x"), extras.clone());
        }
    }
    cluster.run(12 * S);

    let trouble = cluster.with(0, |tasks, _, now| tasks.lack_of_workers(now));
    assert!(matches!(trouble, Some(Trouble::NoWorker { tasks: 3, .. })), "{trouble:?}");
}

#[test]
fn a_list_has_unfinished_tasks_first_and_then_the_latest_ends() {
    let mut cluster = Cluster::new(1, 1, 4);
    let jobs = [S, 100 * S, 3 * S, 100 * S].map(|takes| cluster.submit(0, takes));
    cluster.submit_task(0, S, Task::new("other".parse().unwrap(), b"x"));
    cluster.run(10 * S);

    let listed: Vec<_> =
        cluster.with(0, |tasks, _, _| tasks.list(3, |_, of| *of == skill()).into_iter().map(|(id, _)| id).collect());
    assert_eq!(listed, [1, 3, 2].map(|place| cluster.id(jobs[place])));
}
