//! Conformance tests for UDP adapters that send large packets over TCP on the same port, framed by
//! [`gossip_handle::frame`]. [`crate::udp_behaviours`] creates a test for each function.

use std::io::{self, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use async_io::Async;
use futures_lite::{AsyncReadExt as _, AsyncWriteExt as _};
use gossip_core::config::TransportConfig;
use gossip_core::{MemberChange, Status};
use gossip_handle::JoinFailure;
use gossip_handle::frame::{PREAMBLE_LEN, Preamble};
use socket2::{Domain, Socket, Type};

use crate::adapter::Adapter;
use crate::behaviour::{delivered_once, set_read_and_deleted};
use crate::lab::{Lab, Member, live, run, status};
use crate::machine;
use crate::relay::{Faults, Relay};
use crate::timeouts::detect_failures_quickly;

const SEED: u64 = 7;
/// Far worse than any usual network.
const BAD: Faults = Faults { loss: 0.15, repeated: 0.1, delay_max: Duration::from_millis(20) };

/// The map works behind a relay that loses, repeats and reorders datagrams.
pub fn keys_are_set_read_and_deleted_under_loss<A>(adapter: &A)
where
    A: Adapter<Peer = SocketAddr, Place = SocketAddr>,
{
    run(adapter, "keys are set, read and deleted under loss", async |lab| {
        let (_relay, members) = relayed(lab, &["a", "b", "c"], BAD).await;
        let members: Vec<_> = members.into_iter().map(|(member, _)| member).collect();
        set_read_and_deleted(lab, &members).await;
    });
}

/// Messages, one of them in many datagrams, arrive once behind a relay that loses, repeats and reorders.
pub fn a_message_is_delivered_once_under_loss_and_repetition<A>(adapter: &A)
where
    A: Adapter<Peer = SocketAddr, Place = SocketAddr>,
{
    run(adapter, "a message is delivered once under loss and repetition", async |lab| {
        let (_relay, members) = relayed(lab, &["a", "b", "c"], BAD).await;
        let members: Vec<_> = members.into_iter().map(|(member, _)| member).collect();
        for len in [1, 1000, 50_000] {
            delivered_once(lab, &members, len).await;
        }
    });
}

/// A member whose datagrams are lost without any system error is seen as down. It returns once they arrive again.
pub fn who_is_cut_off_is_seen_as_down_and_comes_back_by_itself<A>(adapter: &A)
where
    A: Adapter<Peer = SocketAddr, Place = SocketAddr>,
{
    run(adapter, "a member that is cut off is reported as down and returns by itself", async |lab| {
        detect_failures_quickly(&mut lab.config);
        let (relay, members) = relayed(lab, &["a", "b", "c"], Faults::NONE).await;
        let [(a, _), (b, _), (c, at_c)] = &members[..] else { return };
        let mut events = lab.handle(a).events();
        relay.cut(*at_c, true);
        let changes = lab.changes_until((a, &mut events), ("c", c.id), MemberChange::Down).await;
        assert!(!changes.contains(&MemberChange::Left), "{}: {changes:?}", lab.title());
        relay.cut(*at_c, false);
        for (observer, other) in [(a, c), (b, c), (c, a), (c, b)] {
            let back = |handle: &_| status(handle, other.id) == Some(Status::Alive);
            lab.until(observer, "the member that was cut off is alive again", back).await;
        }
        lab.replicates(c, a, b"key").await;
    });
}

/// A join through a port where nobody listens fails, without an error on the node's own socket. Other joins still work.
pub fn a_contact_that_is_not_there_fails_the_join_and_nothing_else<A>(adapter: &A)
where
    A: Adapter<Peer = SocketAddr, Place = SocketAddr>,
{
    run(adapter, "a missing contact makes the join fail and nothing else", async |lab| {
        let nowhere = UdpSocket::bind("127.0.0.1:0").and_then(|socket| socket.local_addr()).expect("a socket");
        lab.config.membership.join_timeout = lab.config.membership.join_retry * 5;
        let node = lab.start("a").await;
        let failed = lab.within("the join ends", adapter.join(&node.node, &nowhere)).await;
        assert_eq!(failed, Err(JoinFailure::NoAnswer), "{}", lab.title());
        let stats = lab.handle(&node).transport();
        assert_eq!((stats.receive_errors, stats.datagrams_unsent), (0, 0), "{}: {stats:?}", lab.title());
        let other = lab.start("b").await;
        // The short timeout can also expire with a live contact if the machine is busy.
        let contact = lab.place(&other);
        lab.within("another join succeeds", async {
            while let Err(failure) = adapter.join(&node.node, &contact).await {
                assert_eq!(failure, JoinFailure::NoAnswer, "{}", lab.title());
            }
        })
        .await;
        lab.until(&other, "it knows the joiner", |handle| live(handle) == 2).await;
        lab.works(&node, &other, b"key").await;
    });
}

/// Datagrams of random bytes are counted and change nothing.
pub fn garbage_in_datagrams_is_dropped_and_counted<A>(adapter: &A)
where
    A: Adapter<Peer = SocketAddr, Place = SocketAddr>,
{
    run(adapter, "garbage in datagrams is dropped and counted", async |lab| {
        let members = lab.cluster(&["a", "b"]).await;
        let mut random = fastrand::Rng::with_seed(SEED);
        let stranger = UdpSocket::bind("127.0.0.1:0").expect("a socket");
        for round in 0..100 {
            let mut noise = vec![0; if round < 4 { round } else { random.usize(..9000) }];
            random.fill(&mut noise);
            stranger.send_to(&noise, lab.place(&members[0])).expect("loopback accepts datagrams");

            if round % 10 != 9 {
                continue;
            }
            // Without this wait, the socket's buffer overflows whenever the node is not scheduled.
            lab.until(&members[0], "most of the garbage is counted", |handle| {
                let stats = handle.stats();
                stats.dropped_checksum + stats.dropped_malformed + stats.dropped_version >= (round as u64).div_ceil(2)
            })
            .await;
        }
        assert_eq!(live(lab.handle(&members[0])), 2, "{}", lab.title());
        lab.works(&members[1], &members[0], b"key").await;
    });
}

/// A peer that impersonates a member and never reads is disconnected, without delaying messages to other members.
///
/// Some systems buffer a whole frame. No write blocks there, so the close is not checked.
pub fn a_peer_that_never_reads_is_disconnected_and_holds_nobody_up<A>(adapter: &A)
where
    A: Adapter<Peer = SocketAddr, Place = SocketAddr>,
{
    run(adapter, "a peer that never reads is disconnected and delays no other", async |lab| {
        let mut parameters = lab.parameters("a");
        parameters.write_timeout = Some(Duration::from_millis(200));
        // The node sends no further frames without an ack, so a single one has to exceed the buffers of the system.
        parameters.config.transport.stream = Some(TransportConfig::MAX_FRAME);
        parameters.config.direct.max_payload = TransportConfig::MAX_FRAME;
        parameters.config.direct.timeout = Duration::from_secs(600);
        parameters.config.membership.probe_interval = Duration::from_secs(60);
        let node = lab.start_as(parameters).await;
        let (victim, other) = (lab.start("b").await, lab.start("c").await);
        for member in [&victim, &other] {
            lab.join(member, &lab.place(&node)).await;
        }
        lab.until(&node, "the node knows both members", |handle| live(handle) == 3).await;
        // The first connection that claims to be b receives b's traffic.
        let stalled = lab.within("the preambles are exchanged", impersonate(lab, &node, &victim)).await;

        let _inboxes = [&victim, &other].map(|member| lab.handle(member).try_inbox(0, 512).expect("an inbox"));
        let sender = lab.handle(&node);
        let send = |to, data: &[u8]| sender.send_to(to, 0, data).expect("the node accepts the message");
        let longest = vec![7; 1_000_000];
        let lost = send(victim.id, &longest);
        for _ in 0..10 {
            let short = send(victim.id, b"short");
            let long = send(other.id, &[7; 60_000]);
            let delivered = [
                lab.within("the short message is delivered", short).await,
                lab.within("the message to the other member is delivered", long).await,
            ];
            assert_eq!(delivered, [Ok(()); 2], "{}", lab.title());
        }
        if lab.expect(system_buffers(&longest, lab.place(&node))) {
            machine::skip("a system that buffers less than a frame");
            return;
        }
        lab.until(&node, "the peer that never reads is disconnected", |handle| {
            handle.transport().closed_not_reading == 1
        })
        .await;
        drop((stalled, lost));
    });
}

/// Returns whether the OS buffers all of `bytes` for a peer that never reads. Uses a free port on the IP of `host`.
fn system_buffers(bytes: &[u8], host: SocketAddr) -> io::Result<bool> {
    let listener = TcpListener::bind((host.ip(), 0))?;
    let _peer = connect_with_small_buffers(listener.local_addr()?)?;
    let (mut writer, _) = listener.accept()?;
    writer.set_nonblocking(true)?;
    match writer.write_all(bytes) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
        written => written.map(|()| true),
    }
}

fn connect_with_small_buffers(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_recv_buffer_size(4096)?;
    // The size of the peer's send buffer depends on the segment size.
    #[cfg(target_os = "linux")]
    socket.set_tcp_mss(1000)?;
    socket.connect(&address.into())?;
    Ok(socket.into())
}

/// Opens a connection to `node` in the name of `victim`.
async fn impersonate<A>(lab: &Lab<'_, A>, node: &Member<A>, victim: &Member<A>) -> Async<TcpStream>
where
    A: Adapter<Peer = SocketAddr, Place = SocketAddr>,
{
    let stream = connect_with_small_buffers(lab.place(node)).expect("the node accepts connections");
    let mut stream = lab.expect(Async::new(stream));
    stream.write_all(&Preamble { port: lab.place(victim).port() }.encode()).await.expect("the node reads the preamble");
    let mut greeting = [0; PREAMBLE_LEN];
    stream.read_exact(&mut greeting).await.expect("the node sends its preamble");
    assert_eq!(Preamble::decode(greeting), Ok(Preamble { port: lab.place(node).port() }), "{}", lab.title());
    stream
}

/// Starts nodes behind a relay that all know each other. Returns each with the address that it advertises.
async fn relayed<A>(lab: &Lab<'_, A>, names: &[&str], faults: Faults) -> (Relay, Vec<(Member<A>, SocketAddr)>)
where
    A: Adapter<Peer = SocketAddr, Place = SocketAddr>,
{
    let mut relay = Relay::new(faults, SEED);
    let mut members = Vec::new();
    for name in names {
        let address = relay.open().expect("a socket for the relay");
        let mut parameters = lab.parameters(name);
        parameters.advertise = Some(address);
        let member = lab.start_as(parameters).await;
        relay.attach(address, lab.place(&member));
        members.push((member, address));
    }
    for (member, _) in &members[1..] {
        lab.join(member, &members[0].1).await;
    }
    for (member, _) in &members {
        lab.until(member, "the node knows all members", |handle| live(handle) == names.len()).await;
    }
    (relay, members)
}
