//! A node's name, stored state and keys, which it has before its first packet.

use gossip_adapter_tokio_udp::{BindError, Config, Identity, NodeId, Options, Scope, bind};
use gossip_member::Profile;

use super::support::{any_port, cluster, id, join, options, start, until, within};

#[tokio::test]
async fn a_named_node_is_heard_after_a_restart_and_agents_can_read_its_name() {
    let other = start("other").await;
    let mut topic = other.handle().topic(b"t").unwrap();
    let mut last_identity = None;
    for run in [b"1", b"2"] {
        // A generation lasts a millisecond.
        let mut candidates = std::iter::repeat_with(|| Options::named("knoten-ä.1", options("other", 1).config));
        let named = candidates.find(|named| Some(named.identity) != last_identity).unwrap();
        last_identity = Some(named.identity);

        let node = bind(any_port(), named).await.unwrap();
        join(&node, &other).await;
        node.handle().publish(b"t", run).unwrap();
        assert_eq!(within("the message", topic.recv()).await.unwrap().unwrap().payload(), run);
        until(other.handle(), "the name is known", |cluster| {
            cluster.with(|node, _| Profile::of(&node.members(), id("knoten-ä.1")).name == "knoten-ä.1")
        })
        .await;
        node.abort().await;
    }
}

#[tokio::test]
async fn a_name_that_agents_refuse_is_refused() {
    for name in ["", "a b", "a\"b", "a/b", &"x".repeat(65)] {
        assert!(Profile::new(name, [].into()).is_err());
        let error = bind(any_port(), Options::named(name, Config::local())).await.unwrap_err();
        assert!(matches!(&error, BindError::Name { name: refused } if refused == name), "{error}");
    }
}

#[tokio::test]
async fn a_node_starts_with_its_snapshot_and_its_cluster() {
    let node = cluster(&["a", "b"]).await.remove(0);
    let mut next = options("a", 2);
    node.handle().set(Scope::Shared, b"early", b"1").unwrap();
    node.handle().with(|node, _| {
        (next.snapshot, next.cluster_id) = (Some(node.snapshot().to_vec()), node.cluster_id());
    });
    node.abort().await;

    let node = bind(any_port(), next.clone()).await.unwrap();
    assert!(node.handle().get(Scope::Shared, b"early").is_some());
    assert!(next.cluster_id.is_some() && node.handle().with(|node, _| node.cluster_id()) == next.cluster_id);
    next.snapshot = Some(b"damaged".to_vec());
    assert!(matches!(bind(any_port(), next).await, Err(BindError::Snapshot(_))));
}

#[tokio::test]
async fn a_handle_restores_the_batches_of_0_1_8() {
    let mut next = options("n2", 2);
    next.snapshot = Some(include_bytes!("../../../gossip-core/tests/batches/0.1.8/before.snapshot").to_vec());
    let node = bind(any_port(), next).await.unwrap();
    node.handle().restore(include_bytes!("../../../gossip-core/tests/batches/0.1.8/2.batch")).unwrap();

    let keys: Vec<_> = node.handle().keys(None, "").into_iter().map(|entry| (entry.key, entry.value)).collect();
    assert_eq!(keys, [(b"changed".to_vec(), "3".into())]);
}

#[tokio::test]
async fn a_handle_recovers_and_continues_a_journal() {
    let mut journal: Vec<Vec<u8>> = Vec::new();
    for generation in 1..=3 {
        let node = bind(any_port(), options("a", generation)).await.unwrap();
        let handle = node.handle();
        handle.with(|node, now| {
            let mut recovery = node.recover(now);
            journal.iter().for_each(|record| assert!(recovery.record(record).unwrap()));
            recovery.finish();
        });
        assert_eq!(handle.keys(None, "run/").len(), journal.len());

        handle.set(Scope::Shared, format!("run/{generation}"), b"v").unwrap();
        journal.push(handle.with(|node, now| node.take_changes(now)));
        node.abort().await;
    }
}

#[cfg(feature = "identities")]
#[tokio::test]
async fn nodes_with_key_pairs_sign_from_their_first_packet() {
    use gossip_adapter_tokio_udp::{KeyPair, Keyring, Roster};
    use gossip_conformance::timeouts::relaxed;

    let signing = |name: &str, secret: u8| {
        let mut options = Options::named(name, relaxed(Config::local()));
        options.keyring = Some(Keyring::parse(&Keyring::line(&[9; 32])).unwrap());
        options.set_key_pair(KeyPair::new(&[secret; 32]), Roster::default());
        options
    };
    let (a, b) = (bind(any_port(), signing("a", 1)).await.unwrap(), bind(any_port(), signing("b", 2)).await.unwrap());
    join(&b, &a).await;
    let signer = KeyPair::new(&[2; 32]).id();
    until(a.handle(), "b is known and signs", |cluster| cluster.with(|node, _| node.is_signed(signer))).await;

    let value = gossip_adapter_tokio_udp::Bytes::from(vec![7; 2000]);
    b.handle().set_bytes(Scope::Own(signer), b"k", value.clone()).unwrap();
    let read = |cluster: &super::support::Cluster| cluster.get_bytes(Scope::Own(signer), b"k").map(|(read, _)| read);
    until(a.handle(), "the value is read without its signature", |cluster| read(cluster).as_ref() == Some(&value))
        .await;

    let mut other = signing("c", 3);
    other.identity.id = id("c");
    assert!(matches!(bind(any_port(), other).await, Err(BindError::KeyPair)));
}

#[test]
fn ids_are_hexadecimal_text_in_json() {
    let identity = Identity::new(NodeId::from_bytes([0xab; 16]), 7);
    let json = serde_json::to_string(&identity).unwrap();
    assert_eq!(json, format!(r#"{{"id":"{}","generation":7}}"#, "ab".repeat(16)));
    assert_eq!(serde_json::from_str::<Identity>(&json).unwrap(), identity);
    assert!(serde_json::from_str::<NodeId>(r#""web-1""#).unwrap_err().to_string().contains("32 hexadecimal digits"));
}
