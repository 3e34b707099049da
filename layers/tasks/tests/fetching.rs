//! Looking up a task from a member that has no replica of it.

use crate::cluster::{Cluster, S};
use gossip_sim::internal::world::Application;
use gossip_tasks::{TaskId, Tasks, TasksConfig};

/// A member that is no keeper of the task.
fn outsider(cluster: &mut Cluster, id: TaskId) -> usize {
    let keepers = cluster.with(0, |tasks, _, _| tasks.keepers(id.origin.id));
    let is_outside = |member: &usize| keepers.iter().all(|keeper| keeper.id != cluster.world.id(*member));
    cluster.world.running().into_iter().find(is_outside).expect("there are more members than keepers")
}

fn fetch(cluster: &mut Cluster, member: usize, id: TaskId) {
    assert!(cluster.with(member, |tasks, node, now| tasks.fetch(node, now, id)));
    while cluster.with(member, |tasks, _, _| tasks.is_fetching(id)) {
        cluster.run(S / 100);
    }
}

fn has(cluster: &mut Cluster, member: usize, id: TaskId) -> bool {
    cluster.with(member, |tasks, _, _| tasks.get(id).is_some())
}

#[test]
fn each_fetched_task_stays_for_a_minute_and_then_goes() {
    let mut cluster = Cluster::new(1, 5, 0);
    let ids = [cluster.submit(0, S), cluster.submit(0, S)].map(|job| cluster.id(job));
    let member = outsider(&mut cluster, ids[0]);
    fetch(&mut cluster, member, ids[0]);
    cluster.run(59 * S);
    fetch(&mut cluster, member, ids[1]);
    cluster.run(59 * S);
    assert!(has(&mut cluster, member, ids[1]));
    cluster.run(62 * S);
    assert_eq!(cluster.with(member, |tasks, _, _| tasks.bytes()), 0);
}

#[test]
fn a_task_is_found_at_a_keeper_while_its_restarted_owner_lacks_it() {
    let mut cluster = Cluster::new(1, 5, 0);
    let job = cluster.submit(0, S);
    let id = cluster.id(job);
    cluster.run(S);
    cluster.crash(0);
    cluster.drop_copies(0);
    cluster.start(0, 0);
    cluster.run(3 * S);
    let member = outsider(&mut cluster, id);
    fetch(&mut cluster, member, id);
    assert!(has(&mut cluster, member, id));
    cluster.accept_copies(0);
    fetch(&mut cluster, 0, id);
    assert!(has(&mut cluster, 0, id));
    let unknown = TaskId { number: 7, ..id };
    fetch(&mut cluster, member, unknown);
    assert!(!has(&mut cluster, member, unknown));
}

#[test]
fn a_task_is_found_at_a_former_keeper_while_all_new_ones_lack_it() {
    let mut cluster = Cluster::new(1, 2, 0);
    let job = cluster.submit(0, S);
    let id = cluster.id(job);
    cluster.run(S);
    cluster.with(0, |_, node, now| node.leave(now));
    cluster.run(S);
    cluster.crash(0);
    let full = TasksConfig { max_bytes: 0, ..TasksConfig::default() };
    for member in 2..24 {
        cluster.start(member, 0);
        cluster.with(member, |tasks, node, _| *tasks = Tasks::new(node, full.clone()));
    }
    cluster.run(5 * S);
    cluster.start(24, 0);
    cluster.run(5 * S);
    let keepers = cluster.with(24, |tasks, _, _| tasks.keepers(id.origin.id));
    assert!(keepers.iter().all(|keeper| keeper.id != cluster.world.id(1)));
    assert!(!has(&mut cluster, 24, id));
    fetch(&mut cluster, 24, id);
    assert!(has(&mut cluster, 24, id));
}
