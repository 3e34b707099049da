//! Diagnostic logging with the `tracing` feature.
#![cfg(feature = "tracing")]

use std::io;
use std::sync::Mutex;
use std::sync::mpsc::{Sender, channel};

use gossip_core::Config;

use crate::cluster::{Cluster, id};
use crate::source_addresses::{CLIENT_OFFSET, join_through_client_endpoints};

struct Log(Sender<Vec<u8>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send(bytes.to_vec()).map(|()| bytes.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns what `work` logs.
fn log_of(work: impl FnOnce()) -> String {
    let (sender, written) = channel();
    let log = tracing_subscriber::fmt().with_ansi(false).with_max_level(tracing::Level::DEBUG);
    // With a single subscriber, `tracing` turns an event off for good if another test's thread reaches it first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _guard = tracing::subscriber::set_default(log.with_writer(Mutex::new(Log(sender))).finish());
    work();
    String::from_utf8(written.try_iter().flatten().collect()).unwrap()
}

#[test]
fn replies_from_an_unexpected_address_are_logged_ever_more_rarely() {
    let mut replies = 0;
    let log = log_of(|| {
        let [_, joiner] = join_through_client_endpoints(100, |_| (), |advertised| advertised + CLIENT_OFFSET);
        replies = joiner.stats().unexpected_replies;
    });
    let warnings: Vec<_> = log.lines().filter(|line| line.contains("unexpected address")).collect();
    assert!(replies > 4);
    assert_eq!(warnings.len(), replies.ilog2() as usize + 1, "{log}");
    assert!(warnings[0].contains("WARN") && warnings[0].contains("from=101"), "{log}");
}

#[test]
fn the_log_has_the_reasons_for_a_refused_join_a_dropped_packet_and_a_verdict() {
    let log = log_of(|| {
        let mut config = Config::lan();
        config.membership.max_members = 3;
        let mut cluster = Cluster::joined(3, &config);
        cluster.start(4, 1, Config::lan());
        cluster.start(5, 1, Config { cluster: "other".into(), ..Config::lan() });
        let now = cluster.now;
        (4..=5).for_each(|at| cluster.node(at).join(now, 1).unwrap());
        cluster.run(1);
        cluster.crash(3);
        cluster.run(12);
    });

    for expected in [
        format!("join refused: the table has `membership.max_members` member={} addr=4", id(4)),
        "packet dropped: damaged packet, or one of another cluster from=5".into(),
        format!("directly or through other members member={} addr=3 pings=", id(3)),
        format!("member declared down member={} addr=3 by=", id(3)),
    ] {
        assert!(log.contains(&expected), "{expected}\n{log}");
    }
}
