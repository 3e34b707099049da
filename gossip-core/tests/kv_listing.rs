//! Listing keys by scope and prefix, and the types that a key may have.

#![cfg(feature = "kv")]

use gossip_core::kv::{Blob, Scope, StoredKey};
use gossip_core::{Config, Identity, Instant, Node, NodeId};

const NOW: Instant = Instant::ZERO;
/// The lowest and the highest id are the ends of the key space.
const OWNERS: [NodeId; 3] = [NodeId::from_bytes([0; 16]), NodeId::from_bytes([7; 16]), NodeId::from_bytes([255; 16])];
const KEYS: [&[u8]; 6] = [b"", b"a", b"a\0", b"ab", b"b", b"\xff\xff"];

fn node(id: NodeId) -> Node<u64> {
    Node::new(Identity::new(id, 1), 1, Config::lan(), [1; 32], NOW).unwrap()
}

fn name(key: StoredKey<'_>) -> (Scope, &[u8]) {
    (key.scope(), key.key())
}

#[test]
fn a_listing_has_the_keys_with_the_prefix_and_resumes_after_any_key() {
    let mut reader = node(NodeId::from_name("reader"));
    let mut all = Vec::new();
    for key in KEYS {
        reader.kv_mut(NOW).set(Scope::Shared, key, b"v").unwrap();
        all.push((Scope::Shared, key));
    }
    // The owner in the middle has no key that starts with `a`.
    for (id, keys) in OWNERS.into_iter().zip([&KEYS[..], &KEYS[4..], &KEYS[..]]) {
        let mut owner = node(id);
        for key in keys {
            owner.kv_mut(NOW).set(Scope::Own(id), key, b"v").unwrap();
            all.push((Scope::Own(id), *key));
        }
        reader.restore(NOW, &owner.snapshot().to_vec()).unwrap();
    }

    let kv = reader.kv();
    for scope in [None, Some(Scope::Shared), Some(Scope::Own(OWNERS[2]))] {
        for prefix in [&b""[..], b"a", b"ab", b"c", b"\xff"] {
            let is_selected = |(of, key): &(Scope, &[u8])| scope.is_none_or(|it| it == *of) && key.starts_with(prefix);
            let selected_from = |first: usize| all[first..].iter().copied().filter(is_selected).collect::<Vec<_>>();
            assert_eq!(kv.keys(scope, prefix).map(name).collect::<Vec<_>>(), selected_from(0));
            for (at, last) in all.iter().enumerate() {
                assert_eq!(kv.keys_after(scope, prefix, *last).map(name).collect::<Vec<_>>(), selected_from(at + 1));
            }
        }
    }
}

#[test]
fn a_key_may_be_text_or_bytes() {
    let mut node = node(OWNERS[1]);
    node.kv_mut(NOW).set(Scope::Shared, format!("port/{}", 80), b"v").unwrap();

    let kv = node.kv();
    let entry = kv.get(Scope::Shared, "port/80");
    assert!(entry.is_some());
    assert_eq!(kv.get(Scope::Shared, b"port/80"), entry);
    assert_eq!(kv.get(Scope::Shared, Blob::from(&b"port/80"[..])), entry);

    // A listing outlives its prefix.
    let listing = kv.keys(None, String::from("port/").as_bytes());
    assert_eq!(listing.count(), 1);
}
