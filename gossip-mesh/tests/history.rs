//! Messages from before a member has joined.

use gossip_mesh::Event;
use gossip_mesh::testing::Network;

use crate::S;

#[test]
fn a_new_member_fetches_old_payloads_only_for_a_reader_of_the_history() {
    Network::run(1, async |net| {
        let [a, _b] = net.start(["a", "b"]).await?;
        for len in [1, 100_000, 2] {
            a.topic("t").publish(vec![7; len]).await?;
            net.sleep(2 * S).await;
        }
        let c = net.member("c").start().await?;
        net.sleep(20 * S).await;
        assert_eq!(c.handle().inspect(|node, _| node.stats().bulk_parts), 0);

        let mut events = c.events_with_history();
        let mut lengths = Vec::new();
        while let Ok(Some(event)) = tokio::time::timeout(2 * S, events.next()).await {
            if let Event::Message(message) = event {
                lengths.push(message.payload.len());
            }
        }
        assert_eq!(lengths, [1, 100_000, 2]);
        Ok(())
    });
}
