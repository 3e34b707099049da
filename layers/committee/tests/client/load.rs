//! Members that are slow to acknowledge.

use gossip_committee::PORT;
use gossip_core::direct::Direct;
use gossip_core::{Event, Layer as _};
use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};

#[test]
fn a_member_that_asks_again_and_again_gets_few_copies_of_the_answer() {
    let mut cluster = Cluster::seated(1, 3, 3);
    cluster.run(5 * SECOND);
    let from = cluster.world.identity(1);
    let copies = cluster.with(0, |client, node, now| {
        // The committee's number, `Need(100)` and `Version`.
        let data = [&client.committee().id().unwrap().to_le_bytes()[..], &[3, 100, 9, 0][..]].concat();
        let before = node.directs().pending();
        for _ in 0..20 {
            client.handle_event(node, now, &Event::Direct(Direct { from, port: PORT, data: data.clone().into() }));
        }
        node.directs().pending() - before
    });
    assert!((1..=3).contains(&copies), "{copies}");
}
