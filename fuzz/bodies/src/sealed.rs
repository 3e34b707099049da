//! Fuzz target for encrypted (sealed) packets: two members on a network that drops, replays, delays and corrupts them.
//! The members may also restart.

use std::time::Duration;

use gossip_core::{Config, Event, Identity, Instant, KeyPair, Keyring, Lane, MemberChange, Node, Roster};

use crate::input::Input;

/// Number of recorded packets that can be repeated.
const RECORDED: usize = 64;

struct Pair {
    nodes: [Node<u64>; 2],
    now: Instant,
    /// Packets that were sent: the receiver, and the bytes.
    recorded: Vec<(usize, Vec<u8>)>,
}

/// Takes the input as a list of what happens to the packets of two members with a keyring and key pairs.
///
/// # Panics
/// If a changed packet is taken, if a repeated one removes a member, or if a member believes that the other one left or
/// moved.
pub fn sealed(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut pair = Pair::new();
    while !input.is_empty() {
        pair.step(&mut input);
    }
    for (at, node) in pair.nodes.iter_mut().enumerate() {
        let other = 1 - at as u64;
        while let Some(event) = node.poll_event() {
            match event {
                Event::Members(changes) => {
                    let true_ones = changes.iter().all(|one| one.change != MemberChange::Left && one.addr == other);
                    assert!(true_ones, "{at}: {changes:?}");
                }
                Event::Left | Event::Namesake { .. } => panic!("{at}: {event:?}"),
                _ => (),
            }
        }
    }
}

/// Starts a member. The second one has the first as its contact.
fn start(now: Instant, at: usize, generation: u64, seed: u8) -> Node<u64> {
    let key = KeyPair::new(&[at as u8 + 1; 32]);
    let me = Identity::new(key.id(), generation);
    let mut node = Node::new(me, at as u64, Config::lan(), [seed; 32], now).expect("a valid preset");
    node.set_keyring(now, Keyring::parse(&Keyring::line(&[7; 32])).expect("a keyring"));
    node.set_key_pair(now, key, Roster::default()).expect("its own key pair");
    if at == 1 {
        node.join(now, 0).expect("a node takes contacts");
    }
    node
}

impl Pair {
    fn new() -> Self {
        let now = Instant::ZERO;
        let nodes = [0, 1].map(|at| start(now, at, 1, at as u8));
        Self { nodes, now, recorded: Vec::new() }
    }

    fn step(&mut self, input: &mut Input<'_>) {
        if input.escape() {
            // The generation may fall or stay the same.
            let at = input.below(2);
            self.nodes[at] = start(self.now, at, input.below(4) as u64, input.byte());
            return;
        }
        let what = input.byte();
        match what % 8 {
            0 => self.now += Duration::from_millis(input.number().min(60_000)),
            1 if !self.recorded.is_empty() => self.send_changed(input),
            2 if !self.recorded.is_empty() => self.send_again(input),
            _ => self.deliver(usize::from(what >> 7), what % 8 == 3),
        }
        self.nodes.iter_mut().for_each(|node| node.handle_timeout(self.now));
    }

    /// Passes the next packet of a node to the other one, or loses it.
    fn deliver(&mut self, from: usize, lost: bool) {
        let mut buf = [0; 1500];
        let Some(sent) = self.nodes[from].poll_transmit(self.now, Lane::Datagram, &mut buf) else { return };
        if self.recorded.len() == RECORDED {
            self.recorded.remove(0);
        }
        if !lost {
            self.recorded.push((1 - from, buf[..sent.len].to_vec()));
            _ = self.nodes[1 - from].handle_packet(self.now, Lane::Datagram, &(from as u64), &mut buf[..sent.len]);
        }
    }

    /// Sends a packet with one bit flipped.
    fn send_changed(&mut self, input: &mut Input<'_>) {
        let (to, mut bytes) = self.recorded[input.below(self.recorded.len())].clone();
        let at = usize::from(u16::from_be_bytes(input.array())) % bytes.len();
        bytes[at] ^= 1 << input.below(8);
        let taken = self.nodes[to].handle_packet(self.now, Lane::Datagram, &(1 - to as u64), &mut bytes);
        assert!(taken.is_err(), "bit changed in byte {at}");
    }

    /// Sends a packet again that was delivered before. Statements are signed, so an old one may tell a node that is about
    /// to join of the other one.
    fn send_again(&mut self, input: &mut Input<'_>) {
        let (to, mut bytes) = self.recorded[input.below(self.recorded.len())].clone();
        let members = self.nodes[to].members().live();
        _ = self.nodes[to].handle_packet(self.now, Lane::Datagram, &(1 - to as u64), &mut bytes);
        assert!(self.nodes[to].members().live() >= members, "a recorded packet removed a member");
    }
}
