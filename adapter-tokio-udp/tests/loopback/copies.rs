//! Allocations between the application and the socket. Each node has a thread, whose allocations are counted.

use std::thread;

use gossip_adapter_tokio_udp::{Bytes, Class};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

use super::support::{join, live, start, until, within};

const MB: u64 = 1 << 20;
/// The core may take 64 kB, as its own test checks. A transport allocates up to as much again when it first joins
/// datagrams for one system call. Whether that happens depends on timing.
const SLACK: u64 = 2 * 64_000;

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

#[test]
fn a_megabyte_is_not_copied_by_its_publisher_and_is_held_once_by_a_receiver() {
    let (here, there) = (runtime(), runtime());
    let (sender, receiver) = (here.block_on(start("sender")), there.block_on(start("receiver")));
    let payload = Bytes::from_iter((0..MB).map(|at| (at >> 3) as u8));
    let (done, is_done) = oneshot::channel();
    let mut topic = receiver.handle().topic(b"large").unwrap();
    let (sent, received) = thread::scope(|scope| {
        let receiving = scope.spawn(|| {
            there.block_on(join(&receiver, &sender));
            let heap = allocation_counter::measure(|| {
                let message = there.block_on(within("the payload", topic.recv())).unwrap().unwrap();
                assert!(message.payload_bytes() == payload);
            });
            done.send(()).unwrap();
            heap
        });
        here.block_on(until(sender.handle(), "the receiver is known", |cluster| live(cluster) == 2));
        let heap = allocation_counter::measure(|| {
            sender.handle().publish_bytes(Class::Bulk, b"large", payload.clone()).unwrap();
            here.block_on(is_done).unwrap();
        });
        (heap, receiving.join().unwrap())
    });
    println!("sender: {sent:?}\nreceiver: {received:?}");
    assert!(sent.bytes_total < SLACK, "{sent:?}");
    assert!((MB..MB + SLACK).contains(&received.bytes_max), "{received:?}");
}
