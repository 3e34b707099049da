//! A member that lags behind delivers all the ordered messages that its peers still have, even across restarts.

use core::time::Duration;

use gossip_core::Config;
use gossip_core::broadcast::SendOptions;

use super::resume_after;
use crate::cluster::Cluster;
use crate::restarted_sender::{ABSENT, SENDER, delivered, gaps, restart, send};

fn ordered() -> SendOptions<'static> {
    SendOptions::new().ordered()
}

/// Sends this many ordered messages, mixed with others that replace each other, and restarts the sender.
fn send_ordered_and_restart(cluster: &mut Cluster, count: usize) {
    for _ in 0..count {
        send(cluster, ordered(), "old");
        send(cluster, SendOptions::new().key(b"k"), "keyed");
        cluster.run_for(Duration::from_millis(1));
    }
    cluster.run_for(Duration::from_millis(100));
    restart(cluster, SENDER, 2, 2);
    cluster.run_for(Duration::from_millis(100));
}

fn assert_all_in_order(cluster: &Cluster, count: usize, case: &str) {
    let mut payloads = delivered(cluster, ABSENT);
    payloads.retain(|payload| payload != "keyed");
    assert_eq!(gaps(cluster, ABSENT), [], "{case}");
    assert_eq!(payloads, [vec!["old"; count], vec!["new"]].concat(), "{case}");
}

#[test]
fn a_lagging_member_gets_the_ordered_messages_of_both_generations() {
    for (is_paused, count) in [(false, 1), (false, 200), (true, 1), (true, 200)] {
        for lead in [0, 100, 1000] {
            let mut cluster = Cluster::joined(4, &Config::lan());
            cluster.run(10);
            cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
            cluster.paused.extend(is_paused.then_some(ABSENT));
            send_ordered_and_restart(&mut cluster, count);

            cluster.cut = |_, _| false;
            send(&mut cluster, ordered(), "new");
            cluster.run_for(Duration::from_millis(lead));
            cluster.paused.clear();
            cluster.run(10);
            assert_all_in_order(&cluster, count, &format!("paused: {is_paused}, {count} messages, {lead} ms"));
        }
    }
}

#[test]
fn a_member_that_restarts_too_gets_the_ordered_messages_of_both_generations() {
    for (count, delay) in [(1, 0), (1, 100), (200, 0), (200, 100), (500, 0)] {
        let mut cluster = Cluster::joined(4, &Config::lan());
        cluster.run(10);
        resume_after(&mut cluster, |cluster| send_ordered_and_restart(cluster, count));
        cluster.run_for(Duration::from_millis(delay));
        send(&mut cluster, ordered(), "new");
        cluster.run(15);
        assert_all_in_order(&cluster, count, &format!("{count} messages, {delay} ms"));
    }
}

fn send_backlog(cluster: &mut Cluster, text: &str) {
    for _ in 0..1000 {
        send(cluster, ordered(), text);
        cluster.run_for(Duration::from_millis(1));
    }
    // The sender stops retaining them for a member that it has declared down.
    cluster.run(30);
}

#[test]
fn a_member_that_resumes_fetches_its_backlog_at_full_speed() {
    let mut cluster = Cluster::joined(4, &Config::lan());
    cluster.run(10);
    resume_after(&mut cluster, |cluster| send_backlog(cluster, "old"));
    cluster.run(4);
    assert_eq!(delivered(&cluster, ABSENT).len(), 1000);
}

#[test]
fn the_backlog_of_a_restarted_sender_arrives_at_full_speed() {
    for phase in [1, 4] {
        let mut cluster = Cluster::joined(3, &Config::lan());
        cluster.run_for(Duration::from_millis(10_000 + phase * 370));
        cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
        cluster.run(10);
        for _ in 0..12_000 {
            send(&mut cluster, ordered(), "old");
            cluster.run_for(Duration::from_millis(1));
        }
        cluster.run(2);
        restart(&mut cluster, SENDER, 2, 2);
        cluster.run(1);
        send(&mut cluster, ordered(), "new");

        cluster.cut = |_, _| false;
        cluster.run(15);
        assert_eq!(delivered(&cluster, ABSENT).len(), 12_001, "phase {phase}");
    }
}

fn slow_to_catch_up() -> Cluster {
    let mut config = Config::lan();
    config.broadcast.catch_up_bytes_per_second = 8000;
    let mut cluster = Cluster::joined(4, &config);
    cluster.run(10);
    cluster
}

#[test]
fn an_ordered_message_waits_for_an_earlier_generation_that_is_still_being_pulled() {
    let mut cluster = slow_to_catch_up();
    resume_after(&mut cluster, |cluster| {
        send_backlog(cluster, "old");
        restart(cluster, SENDER, 2, 2);
        cluster.run(1);
    });
    cluster.run(6);
    send(&mut cluster, ordered(), "new");
    cluster.run(30);
    assert_all_in_order(&cluster, 1000, "");
}

#[test]
fn an_ordered_message_waits_for_as_long_as_the_backlog_arrives() {
    for restarts in [false, true] {
        let mut cluster = slow_to_catch_up();
        cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
        send_backlog(&mut cluster, "old");
        if restarts {
            restart(&mut cluster, SENDER, 2, 2);
        }
        cluster.cut = |_, _| false;
        cluster.until(60, "the backlog begins", |cluster| !delivered(cluster, ABSENT).is_empty());
        send(&mut cluster, ordered(), "new");
        cluster.run(7);
        assert!(delivered(&cluster, ABSENT).len() < 1000, "the backlog must take longer than `ordered_wait`");
        cluster.run(30);
        assert_all_in_order(&cluster, 1000, &format!("restarts: {restarts}"));
    }
}

#[test]
fn a_new_member_gets_the_history_before_a_new_ordered_message() {
    let mut cluster = Cluster::joined(4, &Config::lan());
    cluster.crash(ABSENT);
    send_backlog(&mut cluster, "old");
    restart(&mut cluster, ABSENT, 2, 2);
    cluster.run_for(Duration::from_millis(100));
    send(&mut cluster, ordered(), "new");
    cluster.run(4);
    assert_all_in_order(&cluster, 1000, "");
}

#[test]
fn a_backlog_whose_start_has_expired_arrives_although_new_messages_crowd_the_buffer() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    send_backlog(&mut cluster, "expired");
    cluster.run(70);
    send_backlog(&mut cluster, "old");
    cluster.run(25);

    restart(&mut cluster, ABSENT, 1, SENDER);
    cluster.until(10, "it has a link", |cluster| cluster.nodes[&ABSENT].neighbours().count() > 0);
    for _ in 0..50 {
        (0..10).for_each(|_| send(&mut cluster, ordered(), &"new".repeat(300)));
        cluster.run_for(Duration::from_millis(1));
    }
    cluster.run(20);
    assert_eq!(delivered(&cluster, ABSENT).len(), 1500);
}

/// Sends ordered messages of which every member misses "lost", and stops the sender.
pub(super) fn leave_a_hole(cluster: &mut Cluster) {
    send(cluster, ordered(), "before");
    cluster.run(1);
    cluster.cut = |a, _| a == SENDER;
    send(cluster, ordered(), "lost");
    cluster.step();
    cluster.cut = |_, _| false;
    send(cluster, ordered(), "after");
    cluster.step();
    cluster.crash(SENDER);
}

#[test]
fn a_message_that_no_peer_has_does_not_hold_up_the_next_generation() {
    let mut cluster = Cluster::joined(4, &Config::lan());
    cluster.run(10);
    leave_a_hole(&mut cluster);
    cluster.run(1);
    restart(&mut cluster, SENDER, 2, 2);
    cluster.run(1);
    send(&mut cluster, ordered(), "new");
    cluster.run(8);
    assert_eq!(delivered(&cluster, ABSENT), ["before", "after", "new"]);
}

#[test]
fn the_first_message_of_a_restarted_sender_waits_for_peers_that_are_still_unreachable() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    cluster.run(10);
    cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
    cluster.run(20);
    send(&mut cluster, ordered(), "old");
    cluster.run(1);
    // The sender cannot fetch its previous run either, so only node 2 has it.
    cluster.cut = |a, b| a == 2 || b == 2;
    restart(&mut cluster, SENDER, 2, ABSENT);
    cluster.until(10, "it has a link", |cluster| cluster.nodes[&ABSENT].neighbours().count() > 0);
    send(&mut cluster, ordered(), "new");
    cluster.run_for(Duration::from_millis(50));

    cluster.cut = |_, _| true;
    cluster.run(2);
    assert_eq!(delivered(&cluster, ABSENT), [""; 0]);
    cluster.cut = |_, _| false;
    cluster.with(ABSENT, |node, now| node.join(now, 2)).unwrap();
    cluster.run(15);
    assert_all_in_order(&cluster, 1, "");
}

#[test]
fn the_first_message_of_a_restarted_sender_is_delivered_although_nobody_answers() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    cluster.crash(ABSENT);
    cluster.run(20);
    restart(&mut cluster, SENDER, 2, 2);
    cluster.run(3);
    send(&mut cluster, ordered(), "new");
    cluster.run(7);
    assert_eq!(delivered(&cluster, 2), ["new"]);
}

#[test]
fn the_only_survivor_stops_waiting_when_the_history_expires() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    cluster.run(10);
    leave_a_hole(&mut cluster);
    cluster.run(160);
    assert_eq!(delivered(&cluster, 2), ["before", "after"]);
}

#[test]
fn a_lagging_member_gets_the_messages_of_a_sender_that_keeps_restarting() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    cluster.run(10);
    cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
    let texts: Vec<String> = (2..32).map(|generation| generation.to_string()).collect();
    for (generation, text) in (2..).zip(&texts) {
        restart(&mut cluster, SENDER, generation, 2);
        cluster.run(1);
        send(&mut cluster, ordered(), text);
        cluster.run(1);
    }
    cluster.cut = |_, _| false;
    cluster.run(30);
    assert_eq!(delivered(&cluster, ABSENT), texts);
}

#[test]
fn only_the_first_ordered_message_after_a_restart_waits_and_only_briefly() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    let mut assert_arrives = |generation: Option<u64>, options: SendOptions<'_>, text: &str, within: u64| {
        generation.inspect(|generation| restart(&mut cluster, SENDER, *generation, 2));
        cluster.run(3);
        send(&mut cluster, options, text);
        cluster.run_for(Duration::from_millis(within));
        assert_eq!(delivered(&cluster, 2).last().unwrap(), text);
    };
    assert_arrives(None, ordered(), "before any restart", 100);
    assert_arrives(Some(2), ordered(), "first", 1200);
    assert_arrives(None, ordered(), "second", 100);
    assert_arrives(Some(3), ordered().expires(Duration::from_millis(500)), "would expire", 100);
}
