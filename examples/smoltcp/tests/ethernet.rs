//! Sensors on one Ethernet segment, in virtual time.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use gossip_core::{Instant, Keyring};
use gossip_example_smoltcp::{Sensor, Settings};
use smoltcp::iface::{Config, Interface};
use smoltcp::phy::{Device, DeviceCapabilities, Medium, RxToken, TxToken};
use smoltcp::wire::{EthernetAddress, IpCidr};

#[derive(Default)]
struct Port {
    received: VecDeque<Vec<u8>>,
    sent: Vec<Vec<u8>>,
}

struct Incoming(Vec<u8>);
struct Outgoing<'a>(&'a mut Vec<Vec<u8>>);

impl Device for Port {
    type RxToken<'a> = Incoming;
    type TxToken<'a> = Outgoing<'a>;

    fn receive(&mut self, _: smoltcp::time::Instant) -> Option<(Incoming, Outgoing<'_>)> {
        Some((Incoming(self.received.pop_front()?), Outgoing(&mut self.sent)))
    }

    fn transmit(&mut self, _: smoltcp::time::Instant) -> Option<Outgoing<'_>> {
        Some(Outgoing(&mut self.sent))
    }

    fn capabilities(&self) -> DeviceCapabilities {
        let mut capabilities = DeviceCapabilities::default();
        capabilities.medium = Medium::Ethernet;
        capabilities.max_transmission_unit = 1514;
        capabilities
    }
}

impl RxToken for Incoming {
    fn consume<R, F: FnOnce(&[u8]) -> R>(self, read: F) -> R {
        read(&self.0)
    }
}

impl TxToken for Outgoing<'_> {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, len: usize, write: F) -> R {
        let mut frame = vec![0; len];
        let result = write(&mut frame);
        self.0.push(frame);
        result
    }
}

struct Board {
    sensor: Sensor,
    interface: Interface,
    port: Port,
    wake_at: Instant,
}

#[derive(Default)]
struct Segment {
    boards: Vec<Board>,
    now: Instant,
}

impl Segment {
    fn switch_on(&mut self, number: u8, generation: u8) {
        let addr = |number| SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, number), 7946);
        let mut port = Port::default();
        let config = Config::new(EthernetAddress([2, 0, 0, 0, 0, number]).into());
        let mut interface = Interface::new(config, &mut port, smoltcp::time::Instant::ZERO);
        interface.update_ip_addrs(|addrs| addrs.push(IpCidr::new((*addr(number).ip()).into(), 24)).unwrap());

        let settings = Settings {
            name: &format!("sensor-{number}"),
            addr: addr(number),
            contact: addr(1),
            keyring: Keyring::from_keys([Some(&[7; 32])]).unwrap(),
            generation: generation.into(),
            seed: [number + 16 * generation; 32],
        };
        let sensor = Sensor::new(settings, self.now).unwrap();
        self.boards.push(Board { sensor, interface, port, wake_at: self.now });
    }

    /// Runs for a time, and returns the number of live members that each board then lists.
    fn run(&mut self, seconds: u64) -> Vec<usize> {
        for _ in 0..seconds * 1000 {
            self.now += Duration::from_millis(1);
            let mut frames = Vec::new();
            for Board { sensor, interface, port, wake_at } in &mut self.boards {
                if *wake_at <= self.now || !port.received.is_empty() {
                    *wake_at = self.now + sensor.poll(self.now, interface, port).unwrap();
                    frames.append(&mut port.sent);
                }
            }
            self.boards.iter_mut().for_each(|board| board.port.received.extend(frames.iter().cloned()));
        }
        self.boards.iter().map(|board| board.sensor.node().members().live()).collect()
    }
}

#[test]
fn sensors_stay_together_while_a_neighbour_is_switched_off() {
    let mut segment = Segment::default();
    (1..=5).for_each(|number| segment.switch_on(number, 1));
    assert_eq!(segment.run(10), [5; 5]);

    // The entries of the ARP caches expire after a minute.
    segment.boards.pop();
    assert_eq!(segment.run(140), [4; 4]);

    segment.switch_on(6, 1);
    assert_eq!(segment.run(10), [5; 5]);
    segment.switch_on(5, 2);
    assert_eq!(segment.run(10), [6; 6]);
    assert!(segment.boards.iter().all(|board| board.sensor.node().stats().refutations == 0));
}

#[test]
fn more_sensors_than_a_default_neighbour_cache_holds_raise_no_suspicion() {
    let mut segment = Segment::default();
    // The default cache has 8 entries.
    for number in 1..=sized(12, 20) {
        segment.switch_on(number, 1);
        segment.run(2);
    }
    let counts = [30, 30].map(|seconds| {
        segment.run(seconds);
        segment.boards.iter().map(|board| board.sensor.node().stats().suspicions).sum::<u64>()
    });
    assert_eq!(counts[0], counts[1]);
}

/// Selects the size of a test: `small` by default, or `full` if `GOSSIP_FULL` or `GOSSIP_LONG` is set.
fn sized<T>(small: T, full: T) -> T {
    if ["GOSSIP_FULL", "GOSSIP_LONG"].iter().any(|name| std::env::var_os(name).is_some()) { full } else { small }
}
