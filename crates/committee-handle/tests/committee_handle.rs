//! Tests of locks, elections, votes and agreed keys, using members on the loopback interface.

use std::time::Duration;

use gossip_adapter_tokio_udp::{Options, UdpNode, bind};
use gossip_committee::registry::{Condition, Outcome, Reply};
use gossip_committee::{Faults, Mode, Refused};
use gossip_committee_handle::{CommitteeHandle, Error, Held};
use gossip_core::{Config, Identity, NodeId};

type Committee = CommitteeHandle<std::net::SocketAddr>;

const NAMES: [&str; 3] = ["a", "b", "c"];

async fn start(name: &str, folder: Option<&std::path::Path>) -> (UdpNode, Committee) {
    let mut options = Options::new(Identity::new(NodeId::from_name(name), 1), Config::local());
    options.config.membership.leave_timeout = Duration::from_millis(100);
    let node = bind("127.0.0.1:0".parse().unwrap(), options).await.unwrap();
    let committee = CommitteeHandle::start(node.handle(), folder).unwrap();
    (node, committee)
}

/// Starts three members, of which all have a seat.
async fn start_three(folder: &std::path::Path) -> (Vec<UdpNode>, [Committee; 3]) {
    let (mut nodes, mut committees) = (Vec::new(), Vec::new());
    for name in NAMES {
        let own = folder.join(name);
        std::fs::create_dir(&own).unwrap();
        let (node, committee) = start(name, Some(&own)).await;
        nodes.push(node);
        committees.push(committee);
    }
    for node in &nodes[1..] {
        node.handle().join(nodes[0].local_addr()).await.unwrap();
    }
    let ids = NAMES.map(NodeId::from_name);
    committees[0].set_members(&ids, Faults::Crashes).await.unwrap();
    for committee in &committees {
        committee.follow();
        committee.seated(&ids).await.unwrap();
    }
    (nodes, committees.try_into().unwrap())
}

#[tokio::test]
async fn a_lock_passes_on_when_its_claim_is_dropped_or_its_member_stops() {
    let folder = tempfile::tempdir().unwrap();
    let (mut nodes, [a, b, c]) = start_three(folder.path()).await;
    let first = a.lock("door").await.unwrap();
    let waiting = tokio::spawn(async move { b.lock("door").await.unwrap() });
    let mut changes = c.changes();
    while c.known(|registry, _| registry.locks.iter().all(|(_, lock)| lock.claims.len() < 2)).await.unwrap()
        != Some(false)
    {
        assert!(changes.next().await);
    }
    assert!(!waiting.is_finished());
    let token = first.token().unwrap();
    drop(first);
    let mut second = waiting.await.unwrap();
    assert!(second.token().unwrap() > token);
    nodes.remove(1).shutdown().await;
    second.ended().await;
    assert_eq!(second.state(), Held::Ended);
}

#[tokio::test]
async fn members_elect_vote_and_agree_on_keys() {
    let folder = tempfile::tempdir().unwrap();
    let (_nodes, [a, b, c]) = start_three(folder.path()).await;
    let elected = b.elect("primary").await.unwrap();
    let mut changes = c.changes();
    while c.leader("primary").await.unwrap() != Some((NodeId::from_name("b"), elected.token().unwrap())) {
        assert!(changes.next().await);
    }

    let id = a.propose("paint it blue", 60, Duration::from_secs(60)).await.unwrap();
    a.vote(id, true, "nice").await.unwrap();
    b.vote(id, false, "").await.unwrap();
    let decision = tokio::spawn({
        let c = c.clone();
        async move { c.decision(id).await.unwrap() }
    });
    c.vote(id, false, "no").await.unwrap();
    let poll = decision.await.unwrap();
    assert_eq!((poll.outcome, poll.count()), (Outcome::Rejected, (1, 2)));
    assert_eq!(a.decision(id + 100).await, Err(Error::Denied(Reply::Unknown)));

    let version = a.write("color", Some(b"blue"), Condition::Version(0)).await.unwrap();
    assert_eq!(b.get("color").await.unwrap().unwrap().value, b"blue");
    let conflict = b.write("color", None, Condition::Version(0)).await;
    assert_eq!(conflict, Err(Error::Denied(Reply::Conflict(version))));
    b.write("color", None, Condition::Version(version)).await.unwrap();
    assert_eq!(c.get("color").await.unwrap(), None);
}

#[tokio::test]
async fn without_a_committee_and_after_the_end_calls_say_so() {
    let (node, committee) = start("alone", None).await;
    assert_eq!(committee.lock("door").await.unwrap_err(), Error::Refused(Refused::NoCommittee));
    assert_eq!(committee.leader("primary").await, Ok(None));
    assert_eq!(committee.mode(), Mode::None);
    assert_eq!(CommitteeHandle::start(node.handle(), None).unwrap_err(), Error::InUse);
    let mut changes = committee.changes();
    node.shutdown().await;
    while changes.next().await {}
    assert_eq!(committee.set_members(&[NodeId::from_name("alone")], Faults::Crashes).await, Ok(()));
    assert_eq!(committee.get("color").await, Err(Error::Stopped));
}
