//! A renamed struct keeps its `Debug` output.

use gossip_core::kv::Scope;
use gossip_core::{Config, Fill, Hearing, Identity, Instant, Node, NodeId};
use gossip_crdt::{Context, Pen};

#[test]
fn statistics_keep_their_debug_output() {
    assert_eq!(format!("{:?}", Fill { peak: 1, limit: 2 }), "Fill { peak: 1, limit: 2 }");
    let hearing = Hearing { pinged: None, round_trip: None };
    assert_eq!(format!("{hearing:?}"), "Hearing { pinged: None, round_trip: None }");
}

#[test]
fn dot_allocator_keeps_its_debug_output() {
    let mut context = Context::default();
    let expected = format!("Pen {{ writer: 7, last: 0, context: {context:?}, may_forget: false }}");
    assert_eq!(format!("{:?}", Pen::new(7_u64, &mut context).unwrap()), expected);
}

#[test]
fn stored_key_keeps_its_debug_name() {
    let me = Identity::new(NodeId::from_name("a"), 1);
    let mut node = Node::new(me, 1_u64, Config::lan(), [1; 32], Instant::ZERO).unwrap();
    node.kv_mut(Instant::ZERO).set(Scope::Shared, b"key", b"value").unwrap();
    let output = format!("{:?}", node.kv().key(Scope::Shared, b"key").unwrap());
    assert!(output.starts_with("Holding { key: "), "{output}");
}

#[cfg(feature = "std-crates")]
#[test]
fn inbox_message_keeps_its_debug_output() {
    let from = NodeId::from_name("a");
    let letter = gossip_member::Letter { from, data: [1].into() };
    assert_eq!(format!("{letter:?}"), format!("Letter {{ from: {from:?}, data: [1] }}"));
}
