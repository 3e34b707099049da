//! Watch views of members and keys, including how they wait for a member's metadata.

use std::time::Duration;

use gossip_core::watch::{MemberUpdate, MemberView};
use gossip_core::{CommandError, Config};

use crate::cluster::{Cluster, id};

fn add_member(cluster: &mut Cluster, at: u64, metadata: &[u8]) {
    let now = cluster.now;
    cluster.start(at, 1, Config::lan());
    cluster.node(at).set_metadata(now, metadata).unwrap();
    cluster.node(at).set_name(now, &format!("n{at}")).unwrap();
    cluster.node(at).join(now, 1).unwrap();
}

#[test]
fn a_member_comes_with_its_metadata_and_is_suspected_before_it_goes() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    let mut view = MemberView::new();
    assert_eq!(view.refresh(&cluster.nodes[&2].members()).len(), 2);

    add_member(&mut cluster, 3, b"port=80");
    let mut updates = Vec::new();
    for step in 0..12_000 {
        if step == 2000 {
            cluster.crash(3);
        }
        cluster.run_for(Duration::from_millis(1));
        updates.extend(view.refresh(&cluster.nodes[&2].members()));
    }
    let [MemberUpdate::Up(up), MemberUpdate::Changed(suspect), MemberUpdate::Down(down)] = &updates[..] else {
        panic!("{updates:?}")
    };
    assert_eq!((up.name.as_deref(), &up.metadata[..]), (Some("n3"), &b"port=80"[..]));
    assert!(suspect.is_suspect && !up.is_suspect);
    assert_eq!(down, suspect);
}

#[test]
fn metadata_above_the_receivers_limit_is_not_awaited() {
    let mut config = Config::lan();
    config.membership.max_metadata = 32;
    let mut cluster = Cluster::joined(1, &config);
    add_member(&mut cluster, 2, &[7; 400]);
    cluster.run(10);
    assert_eq!(MemberView::new().refresh(&cluster.nodes[&1].members()).len(), 2);
    cluster.bytes.clear();
    cluster.run(10);
    assert!(cluster.bytes[&(2, 1)] < 2000, "{:?}", cluster.bytes);

    let now = cluster.now;
    cluster.node(2).set_metadata(now, b"short").unwrap();
    cluster.until(5, "shorter metadata arrives", |it| it.nodes[&1].members().get(id(2)).unwrap().name().is_some());
}

#[test]
fn name_and_metadata_do_not_overwrite_each_other() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    let now = cluster.now;
    let node = cluster.node(1);
    node.set_name(now, "old").unwrap();
    node.set_metadata(now, b"\0first").unwrap();
    assert_eq!(node.members().get(id(1)).unwrap().name(), Some("old"));

    node.set_name(now, "renamed").unwrap();
    let room = 512 - 15 - "renamed".len();
    assert_eq!(node.set_metadata(now, &vec![7; room + 1]), Err(CommandError::TooLarge { max: room }));
    let me = node.members().get(id(1)).unwrap();
    assert_eq!((me.name(), me.application_metadata()), (Some("renamed"), &b"\0first"[..]));

    node.set_metadata(now, b"").unwrap();
    assert_eq!(node.members().get(id(1)).unwrap().metadata, br#"{"v":1,"n":"renamed"}"#);
}

#[test]
fn metadata_that_looks_like_a_name_can_be_replaced() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    let now = cluster.now;
    let node = cluster.node(1);
    for metadata in [&br#"{"v":1,"n":"first"}"#[..], br#"{"v":1,"n":"second"}"#, b""] {
        node.set_metadata(now, metadata).unwrap();
        assert_eq!(node.members().get(id(1)).unwrap().metadata, metadata);
    }
}

#[test]
fn the_longest_accepted_metadata_arrives_with_short_datagrams() {
    for (stream, longest) in [(None, 474), (Some(1 << 16), 512)] {
        let mut config = Config::lan();
        config.transport.datagram_mtu = 508;
        config.transport.stream = stream;
        let mut cluster = Cluster::joined(2, &config);
        let now = cluster.now;
        let refused = cluster.node(1).set_metadata(now, &vec![7; longest + 1]);
        assert_eq!(refused, Err(CommandError::TooLarge { max: longest }));

        cluster.node(1).set_metadata(now, &vec![7; longest]).unwrap();
        cluster.until(10, "it arrives", |it| it.nodes[&2].members().get(id(1)).unwrap().metadata.len() == longest);
    }
}

#[cfg(feature = "kv")]
#[test]
fn a_copy_that_follows_a_view_equals_the_store_whatever_events_are_lost() {
    use std::collections::BTreeMap;

    use gossip_core::Event;
    use gossip_core::kv::Scope;
    use gossip_core::watch::{KeyEntry, KeyUpdate, KeyView};

    use crate::cluster::is_lost as happens;

    let mut cluster = Cluster::joined(1, &Config::lan());
    let now = cluster.now;
    let node = cluster.node(1);
    let mut view = KeyView::new(None, b"1");
    let mut copy = BTreeMap::new();
    for step in 0..3000_u64 {
        let scope = if happens(4 * step, 500) { Scope::Shared } else { Scope::Own(id(1)) };
        let key = (step * step % 23).to_string();
        if happens(4 * step + 1, 400) && node.kv().get(scope, key.as_bytes()).is_some() {
            node.kv_mut(now).delete(scope, key.as_bytes()).unwrap();
        } else {
            node.kv_mut(now).set(scope, key.as_bytes(), &step.to_be_bytes()).unwrap();
        }
        while let Some(event) = node.poll_event() {
            view.handle_event(&if happens(4 * step + 2, 30) { Event::Lagged(1) } else { event });
        }
        if !happens(4 * step + 3, 50) {
            continue;
        }

        for update in view.refresh(&node.kv()) {
            match update {
                KeyUpdate::Set(entry) => {
                    assert_ne!(copy.insert((entry.scope, entry.key.clone()), entry.clone()), Some(entry));
                }
                KeyUpdate::Deleted { scope, key } => assert!(copy.remove(&(scope, key)).is_some()),
            }
        }
        assert!(copy.values().eq(&KeyEntry::list(&node.kv(), None, b"1")), "step {step}");
    }
    assert!(!copy.is_empty() && copy.keys().all(|(_, key)| key.starts_with(b"1")));
}
