//! Conformance tests for large clusters.

use gossip_core::kv::Scope;
use gossip_core::{Config, Event};

use crate::adapter::Adapter;
use crate::lab::run_alone;
use crate::timeouts::relaxed;

/// 64 nodes in one process join through one and know each other. A message and a key reach each of them.
/// [`Adapter::largest_cluster`] may name fewer.
pub fn sixty_four_nodes_live_in_one_process<A: Adapter>(adapter: &A) {
    run_alone(adapter, "64 nodes run in one process", async |lab| {
        // With the timers of `local`, so many nodes overload one thread of a busy machine.
        lab.config = relaxed(Config { cluster: lab.config.cluster.clone(), ..Config::lan() });

        let names: Vec<String> = (0..adapter.largest_cluster()).map(|number| format!("node-{number}")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let members = lab.cluster(&names).await;
        let mut streams: Vec<_> = members[1..].iter().map(|member| lab.handle(member).events()).collect();
        let sender = lab.handle(&members[0]);
        assert!(sender.publish(b"topic", b"to all").is_ok(), "{}", lab.title());
        assert!(sender.set(Scope::Shared, b"key", b"value").is_ok(), "{}", lab.title());
        for (member, events) in members[1..].iter().zip(&mut streams) {
            let what = format!("{} receives the message", member.name);
            lab.within(&what, async {
                while !matches!(events.recv().await, Some(Event::Broadcast(message)) if message.payload() == b"to all")
                {
                }
            })
            .await;
        }
        lab.until_all(&members, "the node holds the key", |handle| handle.get(Scope::Shared, b"key").is_some()).await;
    });
}
