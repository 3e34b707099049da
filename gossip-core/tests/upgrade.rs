//! Snapshots written by released versions can be restored completely.
//!
//! Each file in `upgrade/` is named after the version that wrote it. A release adds its own, from its own code: `cargo
//! test --workspace --test node upgrade::write -- --ignored`

#![cfg(feature = "values")]

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use gossip_core::kv::{Blob, Content, Scope, Typed, VersionAllocator, WriteOptions};
use gossip_core::{Config, Identity, Instant, Lane, Node, NodeId};

const SHARED: Scope = Scope::Shared;
const NOW: Instant = Instant::ZERO;
const DAY: Duration = Duration::from_secs(86_400);

fn folder() -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "tests", "upgrade"].iter().collect()
}

fn blob(text: &str) -> Blob {
    Blob::from(text.as_bytes())
}

fn identity(name: &str) -> Identity {
    Identity::new(NodeId::from_name(name), 7)
}

fn node(name: &str) -> Node<SocketAddr> {
    Node::new(identity(name), addr(1), Config::lan(), [7; 32], NOW).expect("the preset is valid")
}

fn addr(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// Writes every kind of value, and deletes one.
fn fill(node: &mut Node<SocketAddr>) {
    let mut kv = node.kv_mut(NOW);
    kv.set(SHARED, b"text", "grüße".as_bytes()).unwrap();
    kv.set(SHARED, b"bytes", b"\xff\0\n").unwrap();
    kv.set(SHARED, b"empty", b"").unwrap();
    kv.set(SHARED, b"deleted", b"v").unwrap();
    kv.delete(SHARED, b"deleted").unwrap();
    let day = WriteOptions { expires: Some(DAY), expect: None };
    kv.set_with(SHARED, b"expires", b"v", &day).unwrap();
    let mut update = |key: &str, change: &dyn Fn(&mut Content, &mut VersionAllocator<'_>)| {
        kv.update(SHARED, key.as_bytes(), |content, pen| change(content, pen)).unwrap();
    };
    for amount in [5, -12] {
        update("counter", &|content, pen| content.counter().add(pen, amount));
    }
    update("set", &|content, pen| ["a", "b", "c"].iter().for_each(|e| content.set().add(pen, blob(e))));
    update("set", &|content, _| assert!(content.set().remove(&blob("b"))));
    update("strict set", &|content, pen| ["a", "b"].iter().for_each(|e| content.strict_set().add(pen, blob(e))));
    update("strict set", &|content, pen| assert!(content.strict_set().remove(pen, blob("a"))));
    update("flag", &|content, pen| content.flag().enable(pen));
    update("strict flag", &|content, pen| content.strict_flag().disable(pen));
    update("max", &|content, pen| assert!(content.max().set(pen, i64::MAX)));
    update("min", &|content, pen| assert!(content.min().set(pen, i64::MIN)));
    update("sketch", &|content, pen| content.sketch().record(pen, 1000, 3));
    update("map", &|content, pen| {
        content.map().update(pen, blob("f"), |inner, pen| {
            inner.map().update(pen, blob("g"), |inner, pen| inner.counter().add(pen, 1));
        });
    });
}

/// The snapshot of a member that has written keys and met another member.
fn snapshot() -> Vec<u8> {
    let (mut a, mut b) = (node("a"), node("b"));
    for (node, name) in [(&mut a, "a"), (&mut b, "b")] {
        let mut kv = node.kv_mut(NOW);
        kv.set(SHARED, b"siblings", name.as_bytes()).unwrap();
        kv.set(Scope::Own(NodeId::from_name(name)), b"port", b"80").unwrap();
    }
    fill(&mut a);
    a.restore(NOW, &b.snapshot().to_vec()).unwrap();
    a.assume(NOW, [(identity("b"), addr(2))].into_iter());
    a.snapshot().to_vec()
}

/// A value as text.
fn shown(content: &Content) -> String {
    let list =
        |elements: Vec<&Blob>| elements.iter().map(|e| e.escape_ascii().to_string()).collect::<Vec<_>>().join(",");
    let kinds = content.kinds().map(|typed| match typed {
        Typed::Register(register) => format!("register {}", list(register.values().map(|(.., value)| value).collect())),
        Typed::Counter(counter) => format!("counter {}", counter.get()),
        Typed::Set(set) => format!("set {}", list(set.iter().collect())),
        Typed::StrictSet(set) => format!("strict set {}", list(set.iter().collect())),
        Typed::Map(map) => map.iter().map(|(name, inner)| format!("{}: {}", list(vec![name]), shown(inner))).collect(),
        Typed::Flag(flag) => format!("flag {}", flag.is_enabled()),
        Typed::StrictFlag(flag) => format!("strict flag {}", flag.is_enabled()),
        Typed::Max(number) => format!("max {:?}", number.get()),
        Typed::Min(number) => format!("min {:?}", number.get()),
        Typed::Sketch(sketch) => format!("sketch of {}, median {:?}", sketch.count(), sketch.quantile(500_000)),
        _ => "unknown".into(),
    });
    kinds.collect::<Vec<_>>().join("; ")
}

#[test]
fn every_key_and_member_of_a_released_snapshot_is_there() {
    let expected = [
        "bytes = register \\xff\\x00\\n",
        "counter = counter -7",
        "empty = register ",
        "expires = register v",
        "flag = flag true",
        "map = f: g: counter 1",
        "max = max Some(9223372036854775807)",
        "min = min Some(-9223372036854775808)",
        "port = register 80",
        "port = register 80",
        "set = set a,c",
        "siblings = register b,a",
        "sketch = sketch of 3, median Some(999)",
        "strict flag = strict flag false",
        "strict set = strict set b",
        "text = register gr\\xc3\\xbc\\xc3\\x9fe",
    ];
    for file in fs::read_dir(folder()).unwrap().map(|file| file.unwrap().path()) {
        let mut node = node("a");
        node.restore(NOW, &fs::read(&file).unwrap()).unwrap();
        let kv = node.kv();
        let held = kv.keys(None, b"").map(|held| format!("{} = {}", held.key().escape_ascii(), shown(&held.content())));
        let mut held: Vec<_> = held.collect();
        held.sort();
        assert_eq!(held, expected, "{}", file.display());
        assert_eq!((kv.tombstones(), kv.expires_in(SHARED, b"expires")), (1, Some(DAY)));
        // The node contacts the members that it knew.
        let (mut buf, mut contacted) = ([0; 1500], Vec::new());
        while let Some(at) = node.poll_timeout().filter(|at| at.since(NOW) < Duration::from_secs(10)) {
            node.handle_timeout(at);
            contacted
                .extend(core::iter::from_fn(|| node.poll_transmit(at, Lane::Datagram, &mut buf)).map(|sent| sent.to));
        }
        assert!(contacted.contains(&addr(2)), "{contacted:?}");
    }
}

#[test]
#[ignore = "writes the snapshot of this version"]
fn write() {
    let version = env!("CARGO_PKG_VERSION").trim_end_matches("+dev");
    fs::write(folder().join(format!("{version}.snapshot")), snapshot()).unwrap();
}
