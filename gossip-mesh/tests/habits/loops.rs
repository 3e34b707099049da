//! Loops whose every `await` is ready immediately.

use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_lite::StreamExt as _;
use gossip_mesh::messages::SendOptions;
use gossip_mesh::node::kv::Scope;
use gossip_mesh::{Bytes, Error, Mesh};

use super::{Host, in_time, member, start_on_own_thread};

/// The time for which the application works on one item.
const WORK: Duration = Duration::from_millis(5);
/// The length of a backlog. It is below tokio's budget, which would otherwise make some of the loops yield.
const ITEMS: usize = 120;

/// Runs a loop on each executor, and checks that its member receives a write in the meantime. `prepare` gets the host's
/// member and its peer, and returns the state of the loop.
macro_rules! expect_progress {
    (|$mesh:ident, $peer:pat_param| $prepare:expr, |$state:pat_param| $next_item:expr) => {
        for host in Host::both() {
            let $mesh = host.start(member("host").inbox());
            let peer = host.start(member("peer").join([$mesh.local_addr()]));
            let $peer = &peer;
            let $state = $prepare;
            let has_received = host.run(async move {
                peer.handle().set(Scope::Shared, b"progress", b"").unwrap();
                for _ in 0..ITEMS {
                    $next_item;
                    std::thread::sleep(WORK);
                    if $mesh.handle().get(Scope::Shared, b"progress").is_some() {
                        return true;
                    }
                }
                false
            });
            assert!(has_received, "the member received nothing");
        }
    };
}

fn publish_backlog(mesh: &Mesh) {
    in_time(mesh.topic("topic").publish_many(SendOptions::new(), vec!["payload"; ITEMS])).unwrap();
}

#[test]
fn a_backlog_of_messages_lets_the_member_run() {
    expect_progress!(|mesh, _| (mesh.topic("topic").subscribe(), publish_backlog(&mesh)).0, |mut messages| {
        messages.next().await.unwrap().unwrap()
    });
}

#[test]
fn a_backlog_of_events_lets_the_member_run() {
    expect_progress!(|mesh, _| (mesh.events(), publish_backlog(&mesh)).0, |mut events| events.next().await.unwrap());
}

#[test]
fn many_subscriptions_in_one_task_let_the_member_run() {
    let prepare = |mesh: &Mesh| {
        let mut subscriptions: Vec<_> = (0..200).map(|_| mesh.topic("idle").subscribe()).collect();
        subscriptions.push(mesh.topic("topic").subscribe());
        publish_backlog(mesh);
        subscriptions
    };
    expect_progress!(|mesh, _| prepare(&mesh), |mut subscriptions| {
        std::future::poll_fn(|cx| {
            let is_ready = subscriptions.iter_mut().any(|messages| messages.poll_next(cx).is_ready());
            if is_ready { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    });
}

#[test]
fn an_ended_subscription_lets_another_member_run() {
    expect_progress!(|mesh, _| stopped_member().topic("topic").subscribe(), |mut messages| messages.next().await);
}

#[test]
fn calls_of_a_stopped_member_let_another_member_run() {
    expect_progress!(|mesh, _| stopped_member(), |old| old.stopped().await.unwrap());
    expect_progress!(|mesh, _| stopped_member(), |old| old.agreed().set("key", "value").await.unwrap_err());
}

fn stopped_member() -> Mesh {
    let mesh = start_on_own_thread(member("old"));
    in_time(mesh.leave());
    mesh
}

#[test]
fn a_watch_of_many_keys_lets_the_member_run() {
    let prepare = |mesh: &Mesh| {
        let keys = mesh.keys("key/");
        in_time(keys.set_many((0..ITEMS).map(|index| (index.to_string(), Bytes::new())))).unwrap();
        keys.watch()
    };
    expect_progress!(|mesh, _| prepare(&mesh), |mut changes| changes.next().await.unwrap().unwrap());
}

#[test]
fn a_full_inbox_lets_the_member_run() {
    let prepare = |mesh: &Mesh, peer: &Mesh| {
        for _ in 0..ITEMS {
            in_time(peer.handle().send_to(mesh.id(), gossip_mesh::inbox::PORT, b"payload").unwrap()).unwrap();
        }
        mesh.inbox().unwrap()
    };
    expect_progress!(|mesh, peer| prepare(&mesh, peer), |inbox| inbox.take().await.unwrap());
}

#[test]
fn a_loop_of_low_level_writes_lets_the_member_run() {
    let write = |mesh: &Mesh| {
        mesh.write(|node, now| Ok::<_, Error>(node.kv_mut(now).set(Scope::Shared, b"key", b"value").unwrap())).unwrap()
    };
    expect_progress!(|mesh, _| (), |()| write(&mesh).saved().await.unwrap());
}

#[test]
fn a_loop_of_readiness_checks_lets_the_member_run() {
    expect_progress!(|mesh, _| (), |()| mesh.ready().await.unwrap());
}

#[test]
fn a_loop_of_leader_lookups_lets_the_member_run() {
    expect_progress!(|mesh, _| in_time(mesh.found_committee(["host"])).unwrap(), |()| {
        mesh.leader("role").await.unwrap()
    });
}

#[test]
fn a_loop_over_finished_tasks_lets_the_member_run() {
    let prepare = |mesh: &Mesh| {
        mesh.work("echo", 1, |job| async move { Ok(job.input) }).unwrap();
        let task = in_time(mesh.submit("echo", "")).unwrap();
        in_time(task.result()).unwrap();
        task
    };
    expect_progress!(|mesh, _| prepare(&mesh), |task| task.result().await.unwrap());
}

/// The opposite fault: a program that polls without waiting must not mistake a yield for an empty queue.
#[test]
fn polling_without_waiting_drains_a_backlog_while_the_member_is_starved() {
    for host in Host::both() {
        let mesh = host.start(member("host"));
        let mut messages = mesh.topic("topic").subscribe();
        publish_backlog(&mesh);

        let drained = host.run(async move {
            let has_next = |_: &usize| {
                std::thread::sleep(WORK);
                std::pin::pin!(messages.next()).poll(&mut Context::from_waker(Waker::noop())).is_ready()
            };
            (0..40).take_while(has_next).count()
        });
        assert_eq!(drained, 40);
    }
}

#[test]
fn a_plain_thread_can_work_through_a_backlog() {
    let mesh = start_on_own_thread(member("host"));
    let mut messages = mesh.topic("topic").subscribe();
    publish_backlog(&mesh);
    for _ in 0..ITEMS {
        assert_eq!(in_time(messages.next()).unwrap().unwrap().payload, "payload");
    }
}

/// The backlog exceeds tokio's budget.
#[test]
fn polling_without_waiting_drains_a_topic_inside_a_task() {
    for host in Host::both() {
        let mesh = host.start(member("host"));
        let mut messages = mesh.topic("topic").subscribe();
        (0..3).for_each(|_| publish_backlog(&mesh));
        let count = host.run(async move {
            let mut cx = Context::from_waker(Waker::noop());
            (0..).take_while(|_| std::pin::pin!(messages.next()).poll(&mut cx).is_ready()).count()
        });
        assert_eq!(count, 3 * ITEMS);
    }
}
