//! Frames over TCP between members, and invalid connections to the same port.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use gossip_adapter_tokio_udp::{BindError, Options, TransportStats, UdpNode, bind, from_sockets};
use gossip_conformance::timeouts::LIMIT;
use gossip_conformance::unused_addr;
use gossip_core::Config;
use gossip_handle::frame::{Preamble, encode};

use super::support::{
    any_port, cluster, cluster_with, join, live, options, start, until, until_counted, with_keys, within,
};
use crate::sized;

async fn until_keys(node: &UdpNode, keys: u32) {
    let held = |cluster: &super::support::Cluster| cluster.with(|node, _| node.kv().len());
    until(node.handle(), "all keys", |cluster| held(cluster) == keys as usize).await;
}

async fn until_transport(node: &UdpNode, what: &str, condition: impl Fn(&TransportStats) -> bool) {
    until_counted(node.handle(), what, |cluster| condition(&cluster.transport())).await;
}

/// Connects to a node and claims to be the member at this port.
fn connect_as(node: &UdpNode, port: u16) -> TcpStream {
    let mut stream = TcpStream::connect(node.local_addr()).unwrap();
    stream.write_all(&Preamble { port }.encode()).unwrap();
    stream
}

/// Waits, outside the runtime, for the preamble of the other end, which shows that the connection is in use.
async fn greeted(mut stream: TcpStream) -> TcpStream {
    let port = stream.peer_addr().unwrap().port();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    let read = tokio::task::spawn_blocking(move || {
        let mut greeting = [0; 6];
        stream.read_exact(&mut greeting).map(|()| (stream, greeting))
    });
    let (stream, greeting) = within("a greeting", read).await.unwrap().unwrap();
    assert_eq!(Preamble::decode(greeting).unwrap().port, port);
    stream
}

/// Waits, outside the runtime, until the other end has closed the connection.
async fn until_closed(mut stream: TcpStream) {
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    let read = tokio::task::spawn_blocking(move || {
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).map_err(|error| error.kind())
    });
    let read = within("the other end closes", read).await.unwrap();
    assert!(!matches!(read, Err(std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut)), "{read:?}");
}

#[tokio::test]
async fn a_member_far_behind_catches_up_by_frames_and_the_connection_is_used_again() {
    let keys = sized(1000, 3000);
    let full = with_keys(options("a", 1), keys, any_port()).await;
    let empty = start("b").await;
    join(&empty, &full).await;
    until_keys(&empty, keys).await;
    let (sent, received) = (full.handle().stats().frames_sent, empty.handle().stats().frames_received);
    assert!(sent > 5 && received > 5, "{sent} {received}");
    let (a, b) = (full.handle().transport(), empty.handle().transport());
    assert_eq!((a.dialed + b.dialed, a.connections, b.connections), (1, 1, 1), "{a:?} {b:?}");
    assert_eq!((a.frames_unsent, a.frames_unqueued), (0, 0), "{a:?}");
}

#[tokio::test]
async fn endless_timeouts_keep_the_connection_open() {
    let endless = |name| {
        let mut options = options(name, 1);
        options.stream.dial_timeout = Duration::MAX;
        options.stream.handshake_timeout = Duration::MAX;
        options.stream.frame_timeout = Duration::MAX;
        options.stream.write_timeout = Duration::MAX;
        options.stream.idle_timeout = Duration::MAX;
        options
    };
    let full = with_keys(endless("a"), 1000, any_port()).await;
    let empty = bind(any_port(), endless("b")).await.unwrap();
    join(&empty, &full).await;
    until_keys(&empty, 1000).await;
    assert!(empty.handle().stats().frames_received > 0 && empty.handle().transport().connections > 0);
}

#[tokio::test]
async fn a_node_without_a_stream_lane_opens_no_port_and_catches_up_by_datagrams() {
    let keys = sized(200, 500);
    let full = with_keys(options("a", 1), keys, any_port()).await;
    let mut without = options("b", 1);
    without.config.transport.stream = None;
    let empty = bind(unused_addr(), without).await.unwrap();
    assert!(TcpStream::connect(empty.local_addr()).is_err());
    join(&empty, &full).await;
    until_keys(&empty, keys).await;
    assert_eq!((full.handle().stats().frames_sent, full.handle().transport().dialed), (0, 0));
}

#[tokio::test]
async fn a_peer_that_refuses_connections_gets_datagrams() {
    let full = with_keys(options("a", 1), 500, any_port()).await;
    let mut closed = options("b", 1);
    closed.stream.max_accepted = 0;
    let empty = bind(any_port(), closed).await.unwrap();
    join(&empty, &full).await;
    until_keys(&empty, 500).await;
    assert_eq!(empty.handle().stats().frames_received, 0);
    if full.handle().stats().frames_sent > 0 {
        until_transport(&full, "it was told", |stats| stats.handshake_failed > 0).await;
    }
}

#[tokio::test]
async fn who_says_nothing_or_half_of_it_or_nonsense_is_disconnected_and_counted() {
    let mut hasty = options("a", 1);
    hasty.stream.handshake_timeout = Duration::from_millis(50);
    let node = bind(any_port(), hasty).await.unwrap();
    for said in [b"".as_slice(), b"gs", b"gsp\x01\x1f", b"gsp\x02\x1f\x0a", b"GET / HTTP/1.1\r\n\r\n"] {
        let mut stream = TcpStream::connect(node.local_addr()).unwrap();
        stream.write_all(said).unwrap();
        until_closed(stream).await;
    }
    until_transport(&node, "five refusals", |stats| stats.handshake_failed == 5 && stats.connections == 0).await;
}

#[tokio::test]
async fn a_stranger_is_refused_and_counted() {
    // The node waits this long for a frame that would identify the stranger as a joiner.
    let nodes = cluster_with(&["a", "b"], |name, generation| {
        let mut options = options(name, generation);
        options.stream.handshake_timeout = Duration::from_secs(1);
        options
    })
    .await;
    until_closed(connect_as(&nodes[0], 9)).await;
    until_transport(&nodes[0], "a refusal", |stats| stats.refused_stranger == 1).await;
}

#[tokio::test]
async fn a_frame_of_4_gib_or_of_garbage_closes_the_connection() {
    let nodes = cluster(&["a", "b"]).await;
    let port = nodes[1].local_addr().port();
    let mut stream = connect_as(&nodes[0], port);
    stream.write_all(&u32::MAX.to_be_bytes()).unwrap();
    until_closed(stream).await;
    until_transport(&nodes[0], "the length is refused", |stats| stats.closed_frame_length == 1).await;

    let mut stream = connect_as(&nodes[0], port);
    stream.write_all(&encode(&[0x55; 1000])).unwrap();
    until_closed(stream).await;
    until_transport(&nodes[0], "the garbage is refused", |stats| stats.closed_garbage == 1).await;
    assert_eq!(live(nodes[0].handle()), 2);
}

#[tokio::test]
async fn a_frame_that_does_not_end_closes_the_connection() {
    let mut hasty = options("a", 1);
    hasty.stream.frame_timeout = Duration::from_millis(50);
    let node = bind(any_port(), hasty).await.unwrap();
    let member = start("b").await;
    join(&member, &node).await;
    until(node.handle(), "b is there", |cluster| live(cluster) == 2).await;
    let mut stream = connect_as(&node, member.local_addr().port());
    stream.write_all(&[0, 0, 1, 0, 1, 2, 3]).unwrap();
    until_closed(stream).await;
    until_transport(&node, "a half frame", |stats| stats.closed_frame_timeout == 1).await;
}

#[tokio::test]
async fn who_says_nothing_cannot_keep_a_member_out() {
    let mut small = options("a", 1);
    (small.stream.max_pending, small.stream.handshake_timeout) = (4, Duration::from_secs(3600));
    let keys = sized(300, 1000);
    let full = with_keys(small, keys, any_port()).await;
    let silent: Vec<TcpStream> = (0..40).map(|_| TcpStream::connect(full.local_addr()).unwrap()).collect();
    until_transport(&full, "all but four are closed", |stats| stats.closed_pending == 36 && stats.connections == 4)
        .await;
    let empty = start("b").await;
    join(&empty, &full).await;
    until_keys(&empty, keys).await;
    drop(greeted(connect_as(&full, empty.local_addr().port())).await);
    drop(silent);
}

#[tokio::test]
async fn a_connection_that_nobody_uses_is_closed() {
    let mut hasty = options("a", 1);
    hasty.stream.idle_timeout = Duration::from_millis(300);
    let keys = sized(300, 1000);
    let full = with_keys(hasty, keys, any_port()).await;
    let empty = start("b").await;
    join(&empty, &full).await;
    until_keys(&empty, keys).await;
    assert!(empty.handle().stats().frames_received > 0);
    until_transport(&full, "closed", |stats| stats.connections == 0).await;
    until_transport(&empty, "closed", |stats| stats.connections == 0).await;
    assert!(full.handle().transport().closed_idle >= 1);
}

#[tokio::test]
async fn the_rate_of_a_host_is_kept_by_reading_later() {
    let keys = sized(150, 1000);
    let full = with_keys(options("a", 1), keys, any_port()).await;
    let mut slow = options("b", 1);
    // A single frame exceeds the smaller rate, however slowly the sender runs.
    slow.stream.bytes_per_second_per_host = sized(50_000, 400_000);
    let empty = bind(any_port(), slow).await.unwrap();
    join(&empty, &full).await;
    until_keys(&empty, keys).await;
    assert!(empty.handle().transport().throttled > 0, "{:?}", empty.handle().transport());
    assert_eq!(empty.handle().transport().closed_frame_timeout, 0);
}

#[tokio::test]
async fn no_more_connections_of_one_host_are_taken_than_may() {
    let mut few = options("a", 1);
    few.stream.max_per_host = 2;
    let node = bind(any_port(), few).await.unwrap();
    let member = start("b").await;
    join(&member, &node).await;
    until(node.handle(), "b is there", |cluster| live(cluster) == 2).await;
    let port = member.local_addr().port();
    let held = [connect_as(&node, port), connect_as(&node, port), connect_as(&node, port)];
    until_transport(&node, "one is refused", |stats| stats.refused_host == 1).await;
    drop(held);
    until_transport(&node, "all are gone", |stats| stats.connections == 0).await;
}

#[tokio::test]
async fn port_0_is_one_port_for_both_lanes() {
    let node = bind(any_port(), options("a", 1)).await.unwrap();
    assert!(TcpStream::connect(node.local_addr()).is_ok());
}

#[tokio::test]
async fn a_port_that_is_taken_for_tcp_is_named_with_a_hint() {
    let taken = TcpListener::bind(unused_addr()).unwrap();
    let addr: SocketAddr = taken.local_addr().unwrap();
    let error = bind(addr, options("a", 1)).await.unwrap_err();
    assert!(matches!(error, BindError::Listener { .. }), "{error}");
    let text = error.to_string();
    assert!(text.contains(&addr.to_string()) && text.contains("TCP") && text.contains("without"), "{text}");

    let mut without = options("a", 1);
    without.config.transport.stream = None;
    assert!(bind(addr, without).await.is_ok());
}

#[tokio::test]
async fn a_configuration_file_decides_whether_a_tcp_port_is_opened() {
    for (text, listens) in [("{}", true), (r#"{ "transport": { "stream": 0 } }"#, false)] {
        let options = || Options::named("a", serde_json::from_str(text).unwrap());
        let bound = bind(unused_addr(), options()).await.unwrap();
        let adopted = from_sockets(UdpSocket::bind(unused_addr()).unwrap(), None, options()).unwrap();
        for node in [bound, adopted] {
            assert_eq!(TcpStream::connect(node.local_addr()).is_ok(), listens, "{text}");
        }
    }
}

#[test]
fn a_node_has_a_stream_lane_unless_told_otherwise() {
    assert_eq!(Config::lan().transport.stream, None);
    assert_eq!(options("a", 1).config.transport.stream, Some(64 << 10));
}

#[tokio::test]
async fn a_stranger_joins_through_a_contact_that_only_takes_connections() {
    let (contact, joiner) = (start("a").await, start("b").await);
    // Nothing takes datagrams at the port of this proxy.
    let proxy = TcpListener::bind(any_port()).unwrap();
    let (address, behind) = (proxy.local_addr().unwrap(), contact.local_addr());
    std::thread::spawn(move || {
        for near in proxy.incoming().flatten() {
            let Ok(far) = TcpStream::connect(behind) else { return };
            for (mut from, mut to) in [(near.try_clone().unwrap(), far.try_clone().unwrap()), (far, near)] {
                std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            }
        }
    });
    assert_eq!(within("the join", joiner.handle().join(address)).await, Ok(2));
    assert_eq!((live(contact.handle()), contact.handle().transport().refused_stranger), (2, 0));
}
