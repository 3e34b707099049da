//! The faults and the checks of the simulated network.

use std::panic::catch_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use gossip_mesh::BoxError;
use gossip_mesh::blocking::Wait as _;
use gossip_mesh::testing::Network;

use crate::S;

#[test]
fn a_failed_assertion_in_a_worker_fails_the_test() {
    async fn test(net: Network) -> Result<(), BoxError> {
        let [a] = net.start(["a"]).await?;
        a.work("job", 1, |job| async move {
            assert!(job.attempt > 1, "too early");
            Ok("")
        })?;
        a.submit("job", "").await?.result().await?;
        Ok(())
    }
    let panic = catch_unwind(|| Network::check(7, test)).unwrap_err();
    assert_eq!(
        panic.downcast_ref::<String>().unwrap(),
        "the test failed with seed 7: a handler of a panicked: too early"
    );
    Network::run(7, test);
}

#[test]
fn a_pause_halts_handlers_and_uses_the_lease_up() {
    Network::check(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        a.found_committee(["a"]).await?;
        let beats = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&beats);
        b.work("beat", 1, move |_| {
            let counted = Arc::clone(&counted);
            async move {
                while counted.fetch_add(1, Relaxed) < 1000 {
                    tokio::time::sleep(S / 10).await;
                }
                Ok("")
            }
        })?;
        b.submit("beat", "").await?;
        let mut lock = b.lock("job").await?;
        net.until(|| beats.load(Relaxed) > 0).await;

        net.pause(&b, 20 * S);
        let began = net.elapsed();
        let before = beats.load(Relaxed);
        lock.ending().await;
        assert!(lock.is_held());
        lock.lost().await;
        assert!(net.elapsed() - began < 10 * S && !lock.is_held());
        let _next = a.lock("job").await?;
        assert_eq!(beats.load(Relaxed), before);
        assert!(a.members().get("b").is_none());

        a.members().wait_for("b").await?;
        assert!(net.elapsed() - began >= 20 * S);
        Ok(())
    });
}

#[test]
fn a_cut_works_in_one_direction() {
    Network::check(1, async |net| {
        let [a, b] = net.start(["a", "b"]).await?;
        net.sleep(10 * S).await;
        net.cut("a", "b");
        a.counter("a").add(1).await?;
        b.counter("b").add(1).await?;
        net.sleep(S).await;
        assert_eq!((a.counter("b").get()?, b.counter("a").get()?), (1, 0));
        net.heal();
        net.until(|| b.counter("a").get() == Ok(1)).await;
        Ok(())
    });
}

#[test]
fn jitter_reorders_messages_and_follows_the_seed() {
    let order = |seed| {
        let mut order = Vec::new();
        Network::check(seed, async |net| {
            let [a, b] = net.start(["a", "b"]).await?;
            net.sleep(10 * S).await;
            net.set_jitter(S / 10);
            let mut messages = b.topic("n").subscribe();
            for number in 0..20_u8 {
                a.topic("n").publish(vec![number]).await?;
                net.sleep(S / 100).await;
            }
            while order.len() < 20 {
                order.push(messages.next().await.unwrap()?.payload[0]);
            }
            Ok(())
        });
        order
    };
    assert!(!order(1).is_sorted());
    assert_eq!(order(1), order(1));
    assert_ne!(order(1), order(2));
}

#[test]
#[should_panic(expected = "a blocking handler cannot wait")]
fn a_blocking_handler_that_waits_fails_the_test_and_does_not_hang() {
    Network::check(1, async |net| {
        let [a] = net.start(["a"]).await?;
        let mesh = a.clone();
        a.serve_blocking("outer", move |_| Ok(mesh.request("a", "inner", "").wait()?))?;
        a.request("a", "outer", "").await?;
        Ok(())
    });
}
