//! Finding and addressing members by their PeerId.

use gossip_adapter_libp2p::{NodeId, PeerIds as _};
use libp2p::PeerId;

use super::member::Member;
use crate::loopback::support::within;

#[tokio::test]
async fn members_are_addressed_and_recognised_by_peer_id() {
    let (a, b) = (Member::start().await, Member::start().await);
    b.join(&a.address);
    a.until_live(2).await;
    let mut inbox = b.handle.try_inbox(5, 1).unwrap();

    within("the message", a.handle.send_to_peer(b.peer, 5, b"hello").unwrap()).await.unwrap();
    let message = inbox.recv().await.unwrap();
    assert_eq!(b.handle.peer_id(message.from.id), Some(a.peer));

    assert_eq!(b.handle.peer_id(NodeId::from_name("nobody")), None);
    assert!(a.handle.send_to_peer(PeerId::random(), 5, b"hello").is_err());
}
