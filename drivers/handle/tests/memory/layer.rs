//! A protocol above the node: it returns each message that it gets, and counts the time.

use std::task::{Context, Waker};
use std::time::Duration;

use gossip_core::{Event, Instant, Lane, Layer, Node, NodeId};
use gossip_handle::PortError;

use crate::network::{Network, live};

const PORT: u8 = 5;
const PAUSE: Duration = Duration::from_millis(10);

/// Sends each message back with one letter more, up to eight. Then it tells the application.
#[derive(Default)]
struct PingPong {
    due: Option<Instant>,
    reply: Option<(NodeId, Vec<u8>)>,
    done: Option<Vec<u8>>,
}

impl Layer<u64> for PingPong {
    fn port(&self) -> u8 {
        PORT
    }

    fn handle_event(&mut self, _: &mut Node<u64>, now: Instant, event: &Event<u64>) -> bool {
        let Event::Direct(message) = event else { return false };
        if message.port != PORT {
            return false;
        }
        if message.data.len() == 8 {
            self.done = Some(message.data.to_vec());
        } else {
            (self.due, self.reply) = (Some(now + PAUSE), Some((message.from.id, message.data.to_vec())));
        }
        true
    }

    fn handle_timeout(&mut self, node: &mut Node<u64>, now: Instant) {
        self.due = None;
        if let Some((to, mut text)) = self.reply.take() {
            text.push(b'x');
            node.send_to(now, to, PORT, &text).unwrap();
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    fn has_news(&self) -> bool {
        self.done.is_some()
    }
}

#[test]
fn an_attached_protocol_gets_its_messages_and_its_time() {
    let mut network = Network::default();
    let [a, b] = [network.add(1), network.add(2)];
    network.run(b.join(1)).unwrap();
    network.run_until(|| live(&a) == 2 && live(&b) == 2);
    let [ours, theirs] = [&a, &b].map(|handle| handle.try_attach(PingPong::default()).unwrap());
    assert_eq!(a.try_attach(PingPong::default()).unwrap_err(), PortError::Attached(PORT));
    let to = b.with(|node, _| node.identity().id);
    ours.with(|_, node, now| node.send_to(now, to, PORT, b"a")).unwrap();
    assert!(network.run(ours.news()));
    assert_eq!(ours.with(|layer, _, _| layer.done.take()).as_deref(), Some(&b"axxxxxxx"[..]));
    assert!(theirs.with(|layer, _, _| layer.done.is_none()));
}

#[test]
fn a_closed_node_ends_the_wait_for_news() {
    let mut network = Network::default();
    let a = network.add(1);
    let layer = a.try_attach(PingPong::default()).unwrap();
    network.close(1);
    assert!(!network.run(layer.news()));
}

#[test]
fn a_message_needs_a_second_turn_only_if_the_first_took_no_packets() {
    for takes_packets in [true, false] {
        let mut network = Network::default();
        let [a, b] = [network.add(1), network.add(2)];
        network.run(b.join(1)).unwrap();
        network.run_until(|| live(&a) == 2 && live(&b) == 2);
        let layer = b.try_attach(PingPong::default()).unwrap();
        drop(a.send_to(b.id(), PORT, b"a").unwrap());

        let mut cx = Context::from_waker(Waker::noop());
        let mut buffer = [0; 1200];
        let driver = network.driver(2);
        assert!(driver.poll_wake(&mut cx).is_ready());
        let deadline = driver.turn(|turn| {
            while let Some(sent) = a.with(|node, now| node.poll_transmit(now, Lane::Datagram, &mut buffer)) {
                turn.handle_packet(&1, &mut buffer[..sent.len]).unwrap();
            }
            turn.handle_timeout();
            while takes_packets && turn.next_transmit(&mut buffer).is_some() {}
            turn.next_timeout().unwrap()
        });
        assert_eq!(driver.poll_wake(&mut cx).is_pending(), takes_packets);
        assert!(deadline <= layer.with(|layer, _, _| layer.due).unwrap());
    }
}
