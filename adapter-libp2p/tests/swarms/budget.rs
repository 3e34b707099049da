//! Tests of clusters with more members than each may have connections.

use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use gossip_adapter_libp2p::{Admission, Config};
use gossip_conformance::timeouts::relaxed;
use libp2p::StreamProtocol;

use super::member::{Member, Settings};
use crate::loopback::support::{until_counted, within};
use crate::sized;

fn settings(budget: Option<usize>, limit: Option<u32>) -> Settings {
    let mut config = Config::new(gossip_core::Config::lan(), Admission::anyone());
    config.max_connections = budget;
    Settings { config, limit, ..Settings::default() }
}

/// Starts each member when the others know the one before. All join through the first one.
async fn cluster(size: usize, settings: impl Fn() -> Settings) -> Vec<Member> {
    let mut members = vec![settings().start().await];
    while members.len() < size {
        let member = settings().start().await;
        member.join(&members[0].address);
        members.push(member);
        for member in &members {
            member.until_live(members.len()).await;
            member.until_all_have_hints().await;
        }
    }
    members
}

/// Sends a direct message to each of the others at once, and waits for the acks.
async fn send_to_all(from: &Member, members: &[Member]) {
    let others = members.iter().filter(|to| to.peer != from.peer);
    for outcome in join_all(others.map(|to| from.handle.send_to(to.handle.id(), 0, b"hello").unwrap())).await {
        outcome.unwrap();
    }
}

/// Each member broadcasts, and sends to each other one. Returns the most connections that any member has had.
async fn exchange_messages(members: &[Member]) -> u32 {
    let mut topics: Vec<_> = members.iter().map(|it| it.handle.topic(b"news").unwrap()).collect();
    let mut inboxes: Vec<_> = members.iter().map(|it| it.handle.try_inbox(0, members.len()).unwrap()).collect();
    for from in members {
        from.handle.publish(b"news", &from.peer.to_bytes()).unwrap();
        send_to_all(from, members).await;
    }

    for ((member, topic), inbox) in members.iter().zip(&mut topics).zip(&mut inboxes) {
        let mut missing: Vec<_> = members.iter().map(|it| it.peer).filter(|peer| *peer != member.peer).collect();
        for _ in &missing {
            within("a direct message", inbox.recv()).await.unwrap();
        }
        while !missing.is_empty() {
            let message = within("a broadcast", topic.recv()).await.unwrap().unwrap();
            missing.retain(|peer| peer.to_bytes() != message.payload());
        }
    }
    assert_eq!(members.iter().map(|it| it.record().declared_down).sum::<usize>(), 0);
    members.iter().map(|it| it.record().peak_connections).max().unwrap()
}

/// The settings for a machine that runs other tests, too.
fn patient(budget: Option<usize>, limit: Option<u32>) -> Settings {
    let mut settings = settings(budget, limit);
    settings.config.node = relaxed(settings.config.node);
    settings
}

#[tokio::test]
async fn all_messages_arrive_within_a_budget() {
    let members = cluster(sized(6, 8), || patient(Some(sized(4, 5)), None)).await;
    assert!(exchange_messages(&members).await <= sized(4, 5));
}

#[tokio::test]
async fn all_messages_arrive_within_a_budget_and_the_same_limit_of_the_swarm() {
    exchange_messages(&cluster(sized(6, 8), || patient(Some(sized(4, 5)), Some(sized(4, 5)))).await).await;
}

#[tokio::test]
async fn all_messages_arrive_within_a_limit_of_the_swarm_alone() {
    exchange_messages(&cluster(sized(6, 8), || patient(None, Some(sized(4, 5)))).await).await;
}

/// Like [`patient`], but a stalled machine does not make connections look dead, so only the budget closes any.
fn without_redials(budget: Option<usize>) -> Settings {
    let mut settings = patient(budget, None);
    settings.config.node.membership.probe_interval = Duration::from_secs(6);
    settings.config.node.membership.probe_timeout = Duration::from_secs(3);
    settings
}

#[tokio::test]
async fn connections_of_other_behaviours_stay_open_even_if_they_fill_the_budget() {
    const CHAT: StreamProtocol = StreamProtocol::new("/chat");
    let mut hub = without_redials(Some(6)).start().await;
    let mut others = Vec::new();
    for _ in 0..8 {
        others.push(without_redials(None).start().await);
    }
    let connections = |count| until_counted(&hub.handle, "a connection", move |it| it.transport().connections >= count);

    // The application dials one connection at each end, and protects one at each end.
    let address = others[0].address.clone();
    hub.command(|swarm| swarm.dial(address).unwrap());
    let address = hub.address.clone();
    others[1].command(|swarm| swarm.dial(address).unwrap());
    connections(2).await;
    let protected = others[2].peer;
    hub.command(move |swarm| swarm.behaviour_mut().gossip.set_protected(protected, true));
    others[3].command(move |swarm| swarm.behaviour_mut().gossip.set_protected(hub.peer, true));

    // Another protocol uses a connection that gossip has dialled.
    let contact = hub.address.clone().with_p2p(hub.peer).unwrap();
    others[4].join(&contact);
    others[4].until_live(2).await;
    let mut incoming = hub.streams.accept(CHAT).unwrap();
    let _ends = tokio::join!(incoming.next(), others[4].streams.open_stream(hub.peer, CHAT));

    for (joined, at) in [0, 1, 2, 3, 5, 6, 7].into_iter().enumerate() {
        others[at].join(&contact);
        others[at].until_live(joined + 3).await;
    }
    let _inboxes: Vec<_> = others.iter().map(|it| it.handle.try_inbox(0, 8).unwrap()).collect();
    for _ in 0..4 {
        send_to_all(&hub, &others).await;
    }
    let record = hub.record();
    assert!(!record.closed.is_empty());
    for (at, other) in others[..5].iter().enumerate() {
        assert!(!record.closed.contains(&other.peer), "{at}");
    }
}

/// Waits until the members have received more packets, `count` on average. Returns a member's dials per second.
async fn idle(members: &[Member], count: usize) -> f64 {
    let dials = || members.iter().map(|it| it.handle.transport().dialed).sum::<u64>();
    let packets = || members.iter().map(|it| it.handle.stats().packets_received).sum::<u64>();
    let began = Instant::now();
    let dials_before = dials();
    let goal = packets() + (count * members.len()) as u64;
    until_counted(&members[0].handle, "idle traffic", |_| packets() >= goal).await;
    (dials() - dials_before) as f64 / members.len() as f64 / began.elapsed().as_secs_f64()
}

/// Prints the figures of the README, and returns the peak of connections.
async fn thirty_two(budget: Option<usize>, limit: Option<u32>) -> u32 {
    let members = cluster(32, || settings(budget, limit)).await;
    // The handshakes that follow 31 joins can overload the one machine that runs all members.
    within("the cluster settles", async { while idle(&members, 5).await > 2.0 {} }).await;
    let dial_rate = idle(&members, 20).await;
    let peak = exchange_messages(&members).await;
    println!("budget {budget:?}, limit {limit:?}: peak {peak}; an idle member dials {dial_rate:.1} times a second");
    peak
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: 32 members"]
async fn thirty_two_members_keep_to_a_budget() {
    assert!(thirty_two(Some(12), None).await <= 12);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: 32 members"]
async fn thirty_two_members_keep_to_both_a_budget_and_a_limit() {
    assert!(thirty_two(Some(12), Some(12)).await <= 12);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: 32 members"]
async fn thirty_two_members_keep_to_a_limit_of_the_swarm() {
    assert!(thirty_two(None, Some(12)).await <= 12);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: 32 members"]
async fn thirty_two_members_without_a_budget_connect_to_all() {
    assert!(thirty_two(None, None).await >= 31);
}

/// Prints the figures of the README. One member joins each second, so that the handshakes do not saturate the machine.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: 100 members"]
async fn a_hundred_members_join_under_a_limit() {
    const SIZE: usize = 100;
    let mut seconds = tokio::time::interval(Duration::from_secs(1));
    let mut members = vec![settings(Some(12), None).start().await];
    while members.len() < SIZE {
        seconds.tick().await;
        let member = settings(Some(12), None).start().await;
        member.join(&members[0].address);
        members.push(member);
    }

    let last_start = Instant::now();
    for member in &members {
        member.until_live(SIZE).await;
        member.until_all_have_hints().await;
    }
    println!("all know each other {:.1?} after the last start", last_start.elapsed());
    println!("an idle member dials {:.1} times a second", idle(&members, 50).await);

    let mut topics: Vec<_> = members.iter().map(|it| it.handle.topic(b"news").unwrap()).collect();
    let _inboxes: Vec<_> = members.iter().map(|it| it.handle.try_inbox(0, SIZE).unwrap()).collect();
    for from in (0..SIZE).step_by(25) {
        members[from].handle.publish(b"news", b"hello").unwrap();
        for (_, topic) in topics.iter_mut().enumerate().filter(|(at, _)| *at != from) {
            within("a broadcast", topic.recv()).await.unwrap().unwrap();
        }
        for batch in members.chunks(5) {
            send_to_all(&members[from], batch).await;
        }
    }

    let peak = members.iter().map(|it| it.record().peak_connections).max().unwrap();
    let verdicts: usize = members.iter().map(|it| it.record().declared_down).sum();
    println!("peak {peak}; {verdicts} verdicts");
    assert!(peak <= 12 && verdicts == 0);
}
