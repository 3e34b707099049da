//! A member that lags far behind fetches its backlog before the history expires.

use core::time::Duration;

use gossip_core::Config;
use gossip_core::broadcast::SendOptions;

use crate::cluster::Cluster;
use crate::restarted_sender::{SENDER, delivered, gaps, restart, send};

const NEWCOMER: u64 = 3;

fn send_many(cluster: &mut Cluster, count: usize, text: &str) {
    for _ in 0..count / 10 {
        (0..10).for_each(|_| send(cluster, SendOptions::new(), text));
        cluster.run_for(Duration::from_millis(1));
    }
}

fn count_delivered(cluster: &Cluster, at: u64, text: &str) -> usize {
    delivered(cluster, at).iter().filter(|payload| *payload == text).count()
}

#[test]
fn the_history_does_not_delay_what_a_new_member_has_missed_since_it_joined() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    cluster.run(3);
    send_many(&mut cluster, 3000, "old");
    cluster.run(10);

    // The newcomer has no link yet, and its first neighbour announces only the latest 64 messages.
    restart(&mut cluster, NEWCOMER, 1, 2);
    cluster.until(10, "it joins", |cluster| cluster.nodes[&NEWCOMER].members().live() > 1);
    (0..200).for_each(|_| send(&mut cluster, SendOptions::new(), "new"));
    cluster.run(4);

    assert_eq!(count_delivered(&cluster, NEWCOMER, "new"), 200);
    assert_eq!(count_delivered(&cluster, NEWCOMER, "old"), 3000);
    assert_eq!(gaps(&cluster, NEWCOMER), []);
}

/// The two members start to compare their digests at the same probe, because both have just received a message.
#[test]
fn the_comparison_of_a_peer_does_not_interrupt_the_catch_up() {
    for generation in 1..=4 {
        let mut cluster = Cluster::joined(1, &Config::lan());
        send_many(&mut cluster, 3000, "old");
        cluster.run(10);

        restart(&mut cluster, NEWCOMER, generation, SENDER);
        for _ in 0..40 {
            cluster.run_for(Duration::from_millis(100));
            send(&mut cluster, SendOptions::new(), "new");
        }
        assert_eq!(count_delivered(&cluster, NEWCOMER, "old"), 3000, "generation {generation}");
        assert!(cluster.nodes[&NEWCOMER].stats().broadcast_duplicates < 64, "no batch is pulled twice");
    }
}
