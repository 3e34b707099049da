//! Layers in a `Lab` use the engine's network, including its stream transport and any links that the test cuts.

use std::time::Duration;

use gossip_core::config::TransportConfig;
use gossip_core::{Config, Event, Instant, Layer, Node};
use gossip_sim::lab::{Lab, Step};

/// Notes the length of each direct message.
struct Lengths(Vec<usize>);

impl Layer<u64> for Lengths {
    fn port(&self) -> u8 {
        3
    }

    fn handle_event(&mut self, _: &mut Node<u64>, _: Instant, event: &Event<u64>) -> bool {
        let Event::Direct(message) = event else { return false };
        self.0.push(message.data.len());
        true
    }

    fn handle_timeout(&mut self, _: &mut Node<u64>, _: Instant) {}

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    fn has_news(&self) -> bool {
        !self.0.is_empty()
    }
}

/// Sends 20 kB from member 0 to member 1 000, and returns the lengths that arrive within two seconds.
fn send_long(reaches: fn(usize, usize) -> bool) -> Vec<usize> {
    let mut lab = Lab::new(1);
    let mut config = Config::lan();
    config.transport.stream = Some(TransportConfig::FRAME);
    lab.start(0, 1, config.clone(), None, |_| Lengths(Vec::new()));
    lab.start(1000, 1, config, Some(0), |_| Lengths(Vec::new()));
    assert_eq!(lab.run(Duration::from_secs(3)), None);
    lab.network.reaches = Box::new(reaches);
    let to = lab.id(1000);
    lab.with(0, |_, node, now| node.send_to(now, to, 3, &[7; 20_000])).unwrap().unwrap();
    assert!(matches!(lab.run(Duration::from_secs(2)), None | Some(Step::News(1000))));
    lab.crash(1000).unwrap().0
}

#[test]
fn a_message_above_one_datagram_arrives_over_the_stream_lane() {
    assert_eq!(send_long(|_, _| true), [20_000]);
}

#[test]
fn a_stream_needs_both_directions() {
    assert_eq!(send_long(|from, _| from == 0), [0_usize; 0]);
}
