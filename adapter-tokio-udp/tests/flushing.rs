//! Flushing and shutdown with undelivered data, in virtual time.

#![cfg(feature = "testing")]

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gossip_adapter_tokio_udp::testing::Network;
use gossip_adapter_tokio_udp::{Class, Config, Options, Scope, UdpNode};
use tokio::time::{Instant, sleep, timeout};
use tracing::instrument::WithSubscriber as _;

const SECOND: Duration = Duration::from_secs(1);

async fn start(net: &Network, name: &str) -> UdpNode {
    net.bind(Options::named(name, Config::lan())).await.unwrap()
}

async fn join(net: &Network, name: &str, contact: &str) -> UdpNode {
    let node = start(net, name).await;
    node.handle().set_contacts([contact]);
    node.handle().ready().await.unwrap();
    node
}

fn write(node: &UdpNode, key: &[u8]) {
    node.handle().set(Scope::Shared, key, b"value").unwrap();
}

fn has(node: &UdpNode, key: &[u8]) -> bool {
    node.handle().get(Scope::Shared, key).is_some()
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Shuts a node down, and returns the warnings that the call has logged.
async fn shutdown_warnings(node: UdpNode) -> String {
    // With only one dispatcher, `tracing` lets the first thread that reaches a call site disable it for all threads.
    let _second_dispatcher = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(move || writer.clone());
    node.shutdown().with_subscriber(subscriber.finish()).await;
    String::from_utf8(log.0.lock().unwrap().clone()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn shutdown_warns_only_if_data_may_be_lost() {
    let net = Network::new(1);
    let standalone = start(&net, "standalone").await;
    write(&standalone, b"key");
    assert_eq!(standalone.handle().flush(SECOND).await, Ok(()));
    assert_eq!(shutdown_warnings(standalone).await, "");

    let _a = start(&net, "a").await;
    let connected = join(&net, "connected", "a").await;
    write(&connected, b"key");
    assert_eq!(shutdown_warnings(connected).await, "");

    let partitioned = join(&net, "partitioned", "a").await;
    net.partition(&["partitioned"]);
    write(&partitioned, b"key");
    let warnings = shutdown_warnings(partitioned).await;
    assert!(warnings.lines().count() == 1 && warnings.contains("1 write(s) and 0 message(s)"), "{warnings}");

    let unresolved = start(&net, "unresolved").await;
    unresolved.handle().set_contacts(["nobody"]);
    unresolved.handle().publish(b"topic", b"one").unwrap();
    let started = Instant::now();
    assert!(shutdown_warnings(unresolved).await.contains("0 write(s) and 1 message(s)"));
    assert!(started.elapsed() <= 10 * SECOND + Config::lan().membership.leave_timeout);
}

#[tokio::test(start_paused = true)]
async fn shutdown_outlasts_an_outage_and_rejects_new_data_meanwhile() {
    // During the longer outage, the nodes declare each other down.
    for outage in [4 * SECOND, 7 * SECOND] {
        let net = Network::new(1);
        let a = start(&net, "a").await;
        let mut orders = a.handle().topic(b"orders").unwrap();
        let b = join(&net, "b", "a").await;
        let handle = b.handle().clone();
        net.partition(&["b"]);
        write(&b, b"key");
        handle.publish(b"orders", &[7; 20_000]).unwrap();

        let client = async {
            sleep(outage).await;
            assert!(handle.set(Scope::Shared, b"late", b"value").is_err());
            assert!(handle.publish(b"orders", b"late").is_err());
            net.heal();
        };
        let (warnings, ()) = tokio::join!(shutdown_warnings(b), client);
        assert_eq!(warnings, "", "{outage:?}");
        assert!(has(&a, b"key"));
        assert!(matches!(orders.try_recv(), Some(Ok(_))));
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_without_unconfirmed_data_does_not_wait_out_a_partition() {
    let net = Network::new(1);
    let a = start(&net, "a").await;
    let isolated = join(&net, "isolated", "a").await;
    write(&isolated, b"key");
    isolated.handle().flush(SECOND).await.unwrap();

    net.partition(&["isolated"]);
    let peer = a.handle().inspect(|node, _| node.identity().id);
    let _pending = isolated.handle().send_to(peer, 5, b"direct").unwrap();
    timeout(4 * SECOND, isolated.shutdown()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn shutdown_does_not_wait_for_peers_that_have_left() {
    let net = Network::new(1);
    let first = start(&net, "first").await;
    let last = join(&net, "last", "first").await;
    first.shutdown().await;
    write(&last, b"key");
    timeout(SECOND / 2, last.shutdown()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn shutdown_without_data_does_not_wait_for_contacts() {
    let net = Network::new(1);
    let node = start(&net, "a").await;
    node.handle().set_contacts(["nobody"]);
    let started = Instant::now();
    node.shutdown().await;
    assert!(started.elapsed() < SECOND / 10);
}

#[tokio::test(start_paused = true)]
async fn shutdown_delivers_to_a_contact_whose_first_lookup_fails() {
    let net = Network::new(1);
    let script = start(&net, "script").await;
    script.handle().set_contacts(["a"]);
    write(&script, b"key");
    let late_start = async {
        sleep(SECOND / 5).await;
        start(&net, "a").await
    };
    let ((), a) = tokio::join!(script.shutdown(), late_start);
    assert!(has(&a, b"key"));
}

#[tokio::test(start_paused = true)]
async fn shutdown_right_after_a_restore_delivers_to_the_saved_members() {
    let net = Network::new(1);
    let a = start(&net, "a").await;
    let first_run = join(&net, "script", "a").await;
    let saved = first_run.handle().save();
    first_run.shutdown().await;

    let script = start(&net, "script").await;
    script.handle().restore(&saved).unwrap();
    write(&script, b"key");
    script.shutdown().await;
    assert!(has(&a, b"key"));
}

#[tokio::test(start_paused = true)]
async fn flush_delivers_more_than_fits_into_the_leave_timeout() {
    const COUNT: usize = 6;
    let net = Network::new(1);
    let a = start(&net, "a").await;
    let mut orders = a.handle().topic(b"orders").unwrap();
    let mut options = Options::named("b", Config::wan());
    options.config.membership.leave_timeout = SECOND / 5;
    let b = net.bind(options).await.unwrap();
    b.handle().set_contacts(["a"]);
    b.handle().ready().await.unwrap();

    for _ in 0..COUNT {
        b.handle().publish_waiting(Class::Normal, b"orders", vec![7; 200_000]).await.unwrap();
    }
    let started = Instant::now();
    b.handle().flush(60 * SECOND).await.unwrap();
    assert!(started.elapsed() > SECOND / 5);
    b.abort().await;
    assert_eq!(std::iter::from_fn(|| orders.try_recv()).flatten().count(), COUNT);
}

#[tokio::test(start_paused = true)]
async fn concurrent_flushes_keep_their_own_timeouts_during_a_partition() {
    let net = Network::new(1);
    let a = start(&net, "a").await;
    let b = join(&net, "b", "a").await;
    net.partition(&["b"]);
    write(&b, b"key");

    let short = async {
        let started = Instant::now();
        assert_eq!(b.handle().flush(10 * SECOND).await.map_err(|left| left.writes), Err(1));
        assert_eq!(started.elapsed().as_secs(), 10);
        net.heal();
    };
    let (long, ()) = tokio::join!(b.handle().flush(Duration::MAX), short);
    assert_eq!(long, Ok(()));
    assert!(has(&a, b"key"));
}

/// A hand-over has 16 targets, which must not be reserved for members that have left.
#[tokio::test(start_paused = true)]
async fn flush_keeps_working_while_members_come_and_go() {
    let net = Network::new(1);
    let a = start(&net, "a").await;
    for round in 0..20 {
        let peer = join(&net, &format!("peer-{round}"), "a").await;
        write(&a, &[b'k', round]);
        assert_eq!(a.handle().flush(5 * SECOND).await, Ok(()), "round {round}");
        assert!(has(&peer, &[b'k', round]));
        peer.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn flush_fails_when_the_node_is_aborted() {
    let net = Network::new(1);
    let _a = start(&net, "a").await;
    let b = join(&net, "b", "a").await;
    let handle = b.handle().clone();
    write(&b, b"key");
    net.partition(&["b"]);
    let (flushed, ()) = tokio::join!(handle.flush(Duration::MAX), b.abort());
    assert_eq!(flushed.map_err(|left| left.writes), Err(1));
}

#[tokio::test(start_paused = true)]
async fn a_replaced_node_reports_its_unconfirmed_writes() {
    let net = Network::new(1);
    let old = start(&net, "old").await;
    old.handle().set_contacts(["nobody"]);
    write(&old, b"key");

    let mut options = Options::named("old", Config::lan());
    options.name = Some("new".into());
    let new = net.bind(options).await.unwrap();
    new.handle().set_contacts(["old"]);
    timeout(60 * SECOND, old.handle().closed()).await.unwrap();

    assert!(shutdown_warnings(old).await.contains("1 write(s)"));
}
