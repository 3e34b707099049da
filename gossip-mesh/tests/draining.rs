//! A drain hands off every write and message that the member has accepted, and rejects those that come too late.

use gossip_mesh::node::kv::{KvError, Scope};
use gossip_mesh::testing::Network;
use gossip_mesh::{ErrorKind, Mesh};
use tokio::time::{sleep, timeout};

use crate::S;

/// Tries each way of writing and publishing, and checks that all are rejected.
async fn assert_rejects_data(mesh: &Mesh) {
    let map = mesh.map::<u32>("");
    let topic = mesh.topic("news");
    let errors = [
        map.set("late", 1).await.err(),
        map.set_for("late", 1, S).await.err(),
        map.set_many([("late", 1), ("later", 2)]).await.err(),
        map.delete("key").await.err(),
        mesh.counter("count").add(1).await.err(),
        topic.publish("late").await.err(),
        topic.publish_many(gossip_mesh::node::broadcast::SendOptions::new(), ["late", "later"]).await.err(),
    ];
    assert_eq!(errors.map(|error| error.map(|error| error.kind)), [Some(ErrorKind::Stopped); 7]);
    assert_eq!(mesh.handle().set(Scope::Shared, b"late", b"1"), Err(KvError::Leaving));
    assert!(mesh.handle().publish(b"news", b"late").is_err());
}

#[test]
fn a_drain_outlasts_an_outage_and_rejects_new_data_meanwhile() {
    // During the longer outage, the members declare each other down.
    for outage in [4 * S, 8 * S] {
        Network::run(1, async |net| {
            let [a, b, _c] = net.start(["a", "b", "c"]).await?;
            let mut news = b.topic("news").subscribe();
            net.sleep(5 * S).await;
            net.partition(&["a"]);
            a.map::<u32>("").set("key", 1).await?;
            a.topic("news").publish(vec![1; 20_000]).await?;

            let client = async {
                sleep(S).await;
                assert_rejects_data(&a).await;
                sleep(outage - S).await;
                net.heal();
            };
            let (owed, ()) = tokio::join!(a.drain(), client);
            assert_eq!(owed, [], "{outage:?}");
            net.sleep(5 * S).await;
            assert_eq!(b.map::<u32>("").get("key")?, Some(1));
            assert!(timeout(S, news.next()).await?.unwrap().is_ok());
            Ok(())
        });
    }
}

#[test]
fn a_running_request_may_write_during_a_drain() {
    Network::run(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        let orders = a.map::<u32>("orders/");
        a.serve("order", move |_| {
            let orders = orders.clone();
            async move {
                sleep(2 * S).await;
                orders.set("last", 1).await?;
                Ok("done")
            }
        })?;

        let stop = async {
            sleep(S / 2).await;
            a.drain().await
        };
        let (response, owed) = tokio::join!(b.request("a", "order", ""), stop);
        assert_eq!((response?, owed), ("done".into(), vec![]));
        assert_eq!(b.map::<u32>("orders/").get("last")?, Some(1));
        Ok(())
    });
}

#[test]
fn a_drain_waits_for_a_contact_that_has_never_responded() {
    Network::run(1, async |net| {
        let [a] = net.start(["a"]).await?;
        net.partition(&["a"]);
        let script = net.member("script").start().await?;
        script.map::<u32>("").set("key", 1).await?;

        let outage = async {
            sleep(6 * S).await;
            net.heal();
        };
        let (owed, ()) = tokio::join!(script.drain(), outage);
        assert_eq!(owed, []);
        assert_eq!(a.map::<u32>("").get("key")?, Some(1));
        Ok(())
    });
}

#[test]
fn an_isolated_member_without_unconfirmed_data_does_not_wait_for_the_delivery_timeout() {
    Network::run(1, async |net| {
        let [a, _b] = net.start(["a", "b"]).await?;
        a.map::<u32>("").set("key", 1).await?;
        a.topic("news").publish("early").await?;
        net.sleep(5 * S).await;
        net.partition(&["a"]);
        assert_eq!(timeout(3 * S, a.drain()).await?, []);
        Ok(())
    });
}

#[test]
fn the_last_member_does_not_wait_for_those_that_have_left() {
    Network::run(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        net.sleep(5 * S).await;
        a.drain().await;
        b.map::<u32>("").set("key", 1).await?;
        timeout(S / 2, b.drain()).await?;
        Ok(())
    });
}
