//! Messages that a reader holds count against the capacity of its inbox.

use std::future::poll_fn;
use std::time::Duration;

use gossip_core::direct::Undelivered;
use gossip_handle::SendFailure;

use crate::network::{Network, live};

const PORT: u8 = 5;

#[test]
fn a_held_message_blocks_senders_until_it_is_released() {
    let mut network = Network::default();
    let a = network.add_with(1, |config| config.direct.timeout = Duration::from_millis(300));
    let b = network.add(2);
    network.run(b.join(1)).unwrap();
    network.run_until(|| live(&a) == 2);
    let mut inbox = b.try_inbox(PORT, 1).unwrap();
    let send = |data: &[u8]| a.send_to(b.id(), PORT, data).unwrap();

    network.run(send(b"first")).unwrap();
    let held = network.run(poll_fn(|cx| inbox.poll_hold(cx))).unwrap();
    assert_eq!(*held.data, *b"first");
    assert_eq!(inbox.waiting(), 0);
    assert_eq!(network.run(send(b"second")), Err(SendFailure::Undelivered(Undelivered::InboxFull)));

    inbox.set_held(0);
    network.run(send(b"third")).unwrap();
    assert_eq!(*inbox.try_recv().unwrap().data, *b"third");
}
