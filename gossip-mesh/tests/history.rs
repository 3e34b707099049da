//! Messages from before a member has joined.

use gossip_mesh::Event;
use gossip_mesh::testing::Network;

use crate::S;

#[test]
fn a_large_payload_outlasts_the_members_that_received_it() {
    Network::run(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        for len in [1, 100_000, 2] {
            a.topic("t").publish(vec![7; len]).await?;
            net.sleep(2 * S).await;
        }
        let c = net.member("c").start().await?;
        net.sleep(20 * S).await;
        a.leave().await;
        b.leave().await;

        let mut events = c.events_with_history();
        let mut lengths = Vec::new();
        while let Ok(Some(event)) = tokio::time::timeout(2 * S, events.next()).await {
            if let Event::Message(message) = event {
                lengths.push(message.payload.len());
            }
        }
        lengths.sort_unstable();
        assert_eq!(lengths, [1, 2, 100_000]);
        Ok(())
    });
}
