//! Members that are slow to acknowledge.

use gossip_committee::PORT;
use gossip_core::direct::Direct;
use gossip_core::{Event, Identity, Layer as _};

use super::world::{SECOND, World};

#[test]
fn a_member_that_asks_again_and_again_gets_few_copies_of_the_answer() {
    let mut world = World::seated(1, 3, 3);
    world.run(5 * SECOND);
    let from = Identity::new(world.lab.id(1), 2);
    let copies = world.with(0, |client, node, now| {
        // The committee's number, and `Need(100)`.
        let data = [&client.committee().id().unwrap().to_le_bytes()[..], &[3, 100][..]].concat();
        let before = node.directs().pending();
        for _ in 0..20 {
            client.handle_event(node, now, &Event::Direct(Direct { from, port: PORT, data: data.clone().into() }));
        }
        node.directs().pending() - before
    });
    assert!((1..=3).contains(&copies), "{copies}");
}
