//! A seeded random workload that exceeds the shares of a memory budget.

use std::time::Duration;

use gossip_core::Config;
use gossip_core::broadcast::SendOptions;
use gossip_core::internal::BroadcastsExt as _;
use gossip_core::kv::{Scope, WriteOptions};

use super::net::{Net, SUBJECT};
use crate::cluster::{id, is_lost};

const ROUNDS: usize = 6;
const TURNS_PER_ROUND: usize = 10;

pub(super) struct Workload {
    net: Net,
    memory: usize,
    random: u64,
    filler: Vec<u8>,
    keys: usize,
    /// Number of messages that each node has published.
    published: Vec<usize>,
}

impl Workload {
    pub(super) fn new(memory: usize, members: usize, seed: u64) -> Self {
        let mut config = Config::lan();
        config.transport.stream = (seed % 2 == 1).then_some(1 << 16);
        // Members compare their messages for this long.
        config.broadcast.history = Duration::from_secs(40);
        let net = Net::new(members, &config, memory, seed);
        Self { net, memory, random: seed, filler: vec![7; memory / 8], keys: 0, published: vec![0; members] }
    }

    /// Runs the workload, and checks the subject's memory and the health of the cluster. Returns the peak.
    pub(super) fn check(mut self) -> usize {
        let seed = self.random;
        #[cfg(feature = "sealed")]
        if seed % 4 == 2 {
            self.encrypt();
        }
        self.join();
        let joined = self.net.meter().peak;
        (0..ROUNDS).for_each(|round| self.flood(round));

        self.net.cluster.lost = |_| false;
        self.net.run(60);
        let rate = self.median_traffic();
        let peak = self.net.meter().peak;
        let Self { net, memory, published, .. } = &self;
        let subject = net.node(SUBJECT);
        println!(
            "budget {memory}, seed {seed}: peak {peak} ({joined} in the join), then {rate} B/s; {} members, {} keys; {} of {} messages read",
            subject.members().len(),
            subject.kv().len(),
            net.delivered[SUBJECT],
            published[1..].iter().sum::<usize>(),
        );

        assert!(peak <= *memory, "seed {seed}: {peak} bytes");
        assert!(rate < 5000, "seed {seed}: {rate} bytes a second");
        assert!(subject.stats().kv_dropped > 0 && net.delivered[SUBJECT] > 0, "seed {seed}");
        let all: usize = published.iter().sum();
        for (at, own) in published.iter().enumerate().skip(1) {
            assert_eq!(net.delivered[at], all - own, "seed {seed}: messages at {at}");
            assert!(!net.node(at).broadcasts().awaits_members(net.node(at).config()), "seed {seed}: {at} waits");
            assert_eq!(net.node(at).members().live(), net.cluster.nodes.len(), "seed {seed}: members at {at}");
        }
        peak
    }

    /// Returns the subject's bytes per second, as the median of several periods. A full node retries the keys that it
    /// has rejected in bursts, with an exponential backoff, so a single period says little.
    fn median_traffic(&mut self) -> usize {
        const PERIOD_SECONDS: usize = 20;
        let mut rates = Vec::new();
        for _ in 0..crate::size(1, 15) {
            let before = self.net.traffic();
            self.net.run(PERIOD_SECONDS);
            rates.push((self.net.traffic() - before) / PERIOD_SECONDS);
        }
        rates.sort_unstable();
        rates[rates.len() / 2]
    }

    #[cfg(feature = "sealed")]
    fn encrypt(&mut self) {
        use gossip_core::Keyring;

        for at in 0..self.net.cluster.nodes.len() {
            self.net.with(at, |node, now| node.set_keyring(now, Keyring::parse(&Keyring::line(&[1; 32])).unwrap()));
        }
    }

    fn join(&mut self) {
        for at in 0..self.net.cluster.nodes.len() {
            self.net.with(at, |node, now| node.set_metadata(now, &[1; 512])).unwrap();
            if at > 1 {
                self.net.with(at, |node, now| node.join(now, 1)).unwrap();
            }
        }
        self.net.run(4);

        let longest = self.draw_longest();
        let mut written = 0;
        while written < self.memory / 4 {
            let at = 1 + self.below(self.net.cluster.nodes.len() - 1);
            written += self.write(at, longest);
        }
        self.net.run(2);
        self.net.with(SUBJECT, |node, now| node.join(now, 1)).unwrap();
        self.net.run(6);
    }

    /// Sends and writes about half of the budget, from the subject and from some of the others.
    fn flood(&mut self, round: usize) {
        self.net.reads = match round {
            0 => usize::MAX,
            1 | 2 => [0, 3, usize::MAX][self.below(3)],
            _ => 0,
        };
        self.net.cluster.lost = if self.below(3) == 2 { |number| is_lost(number, 20) } else { |_| false };
        let longest = if round == 0 { 16 } else { self.draw_longest() };
        let senders = 1 + self.below(self.net.cluster.nodes.len() - 1);
        let options = if self.below(4) == 0 { SendOptions::new().ordered() } else { SendOptions::new() };

        for _ in 0..TURNS_PER_ROUND {
            let mut offered = 0;
            while offered < self.memory / 2 / TURNS_PER_ROUND {
                let at = if self.below(4) == 0 { SUBJECT } else { 1 + self.below(senders) };
                offered += match self.below(6) {
                    0 => self.write(at, longest),
                    1 => self.send_direct(at, longest),
                    _ => self.publish(at, options, longest),
                };
            }
            self.net.step();
        }
        self.net.run(1);
    }

    /// Changes a key. Like the other operations, it returns about the memory that this takes on a member.
    fn write(&mut self, at: usize, longest: usize) -> usize {
        let len = self.below(longest.min(1 << 16));
        let operation = self.below(12);
        self.keys += 1;
        let number = if operation < 3 { self.below(self.keys) } else { self.keys };
        let key = format!("{number:0width$}", width = if number % 16 == 0 { 200 } else { 1 });
        let value = &self.filler[..len];
        let options = WriteOptions { expires: (operation == 3).then_some(Duration::from_secs(900)), expect: None };
        self.net.with(at, |node, now| {
            let mut kv = node.kv_mut(now);
            match operation {
                0 => _ = kv.delete(Scope::Shared, key.as_bytes()),
                1 => _ = kv.update(Scope::Shared, key.as_bytes(), |content, pen| content.counter().add(pen, 1)),
                _ => _ = kv.set_with(Scope::Shared, key.as_bytes(), value, &options),
            }
        });
        len + 200
    }

    fn send_direct(&mut self, at: usize, longest: usize) -> usize {
        let to = if at == SUBJECT { self.below(self.net.cluster.nodes.len()) } else { SUBJECT };
        let len = self.below(longest.min(1 << 16));
        _ = self.net.with(at, |node, now| node.send_to(now, id(to as u64), 0, &self.filler[..len]));
        len + 200
    }

    fn publish(&mut self, at: usize, options: SendOptions<'_>, longest: usize) -> usize {
        let len = self.below(longest);
        let sent =
            self.net.with(at, |node, now| node.broadcasts_mut(now).send_with(options, b"t", &self.filler[..len]));
        self.published[at] += usize::from(sent.is_ok());
        len + 200
    }

    fn draw_longest(&mut self) -> usize {
        [16, 300, 1000, 3000, self.memory / 40, self.memory / 8][self.below(6)]
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % bound
    }
}
