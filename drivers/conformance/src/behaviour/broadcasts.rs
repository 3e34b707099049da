//! Conformance tests for broadcasting small and large messages.

use gossip_core::Event;

use crate::adapter::Adapter;
use crate::lab::{Lab, Member, run};

/// A payload of one byte reaches all nodes.
pub fn a_payload_of_1_byte_is_delivered_once<A: Adapter>(adapter: &A) {
    run(adapter, "a payload of 1 byte is delivered once", async |lab| everywhere_once(lab, 1).await);
}

/// A payload that just fits into a datagram reaches all nodes.
pub fn a_payload_of_1_kib_is_delivered_once<A: Adapter>(adapter: &A) {
    run(adapter, "a payload of 1 KiB is delivered once", async |lab| everywhere_once(lab, 1 << 10).await);
}

/// A payload larger than any frame reaches all nodes.
pub fn a_payload_of_100_kib_is_delivered_once<A: Adapter>(adapter: &A) {
    run(adapter, "a payload of 100 KiB is delivered once", async |lab| everywhere_once(lab, 100 << 10).await);
}

/// A payload of one megabyte reaches all nodes.
pub fn a_payload_of_1_mb_is_delivered_once<A: Adapter>(adapter: &A) {
    run(adapter, "a payload of 1 MB is delivered once", async |lab| everywhere_once(lab, 1_000_000).await);
}

async fn everywhere_once<A: Adapter>(lab: &Lab<'_, A>, len: usize) {
    let members = lab.cluster(&["a", "b", "c", "d"]).await;
    delivered_once(lab, &members, len).await;
}

/// Publishes a payload from the second member, and checks that the others receive it unchanged and only once.
pub(crate) async fn delivered_once<A: Adapter>(lab: &Lab<'_, A>, members: &[Member<A>], len: usize) {
    let mut streams: Vec<_> = members.iter().map(|member| lab.handle(member).events()).collect();
    let payload: Vec<u8> = (0..len).map(|at| (at.wrapping_mul(31) >> 3) as u8).collect();
    let sender = lab.handle(&members[1]);
    for payload in [payload.as_slice(), b"later"] {
        if let Err(error) = sender.publish(b"topic", payload) {
            panic!("{}: cannot publish {} bytes: {error}", lab.title(), payload.len());
        }
        for (at, (member, events)) in members.iter().zip(&mut streams).enumerate() {
            if at == 1 {
                continue;
            }
            let what = format!("{} receives {} bytes", member.name, payload.len());
            let message = lab.within(&what, async {
                loop {
                    match events.recv().await {
                        Some(Event::Broadcast(message)) => return Some(message),
                        Some(_) => {}
                        None => return None,
                    }
                }
            });
            let Some(message) = message.await else { panic!("{}: node {} is closed", lab.title(), member.name) };
            assert_eq!(message.topic(), b"topic", "{}: topic received by {}", lab.title(), member.name);
            // The payloads are too long for the failure message.
            assert!(message.payload() == payload, "{}: {what}, but not those that were sent", lab.title());
        }
    }
}
