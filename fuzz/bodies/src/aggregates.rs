//! Fuzz target for aggregates and progress reports. One of the three members is Byzantine.

use std::time::Duration;

use gossip_core::aggregate::{Contribution, Values};
use gossip_core::internal::wire::{ClusterKey, tag};
use gossip_core::kv::Scope;
use gossip_core::reserved::key::AGGREGATES;
use gossip_core::{Instant, Lane, Node};

use crate::apart::{self, Aim};
use crate::input::Input;
use crate::network::{self, DELAY, Host, Network};
use crate::sections::Model;

const LIAR: usize = 2;
const STEPS: usize = 32;
const NAMES: [&str; 2] = ["a", "b"];
/// The interval of probes. It is short, so that an input lasts for several periods of averages.
const INTERVAL: Duration = Duration::from_millis(100);
/// Number of those intervals in a period.
const ROUNDS: u64 = 32;

struct Member(Node<u64>);

/// Takes the input as contributions, disturbances, and estimates that no honest member sends.
///
/// # Panics
/// If an honest member panics, or answers with a figure that is no number.
pub fn aggregates(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut config = network::config();
    config.membership.probe_interval = INTERVAL;
    config.membership.probe_timeout = INTERVAL / 2;
    config.kv.exact_aggregates = 1;
    let mut network = Network::new((0..=LIAR).map(|at| Member(network::node(at, config.clone()))).collect());
    network.run(INTERVAL);

    for _ in 0..STEPS {
        if input.is_empty() {
            break;
        }
        match input.below(8) {
            0..3 => contribute(&mut network, &mut input),
            3..5 => network.disturb(&mut input),
            _ => lie(&mut network, &mut input),
        }
        network.run(DELAY);
        network.hosts[..LIAR].iter().for_each(Member::check);
    }
}

fn contribute(network: &mut Network<Member>, input: &mut Input<'_>) {
    let now = network.now;
    let name = NAMES[input.below(NAMES.len())];
    let Member(node) = &mut network.hosts[input.below(LIAR + 1)];
    match input.below(8) {
        0 => _ = node.aggregates_mut(now).withdraw(name),
        1 => _ = node.aggregates_mut(now).contribute(name, &Contribution::Text(input.text(8))),
        2 => {
            let own = Scope::Own(node.identity().id);
            _ = node.kv_mut(now).set(own, [AGGREGATES, name].concat().as_bytes(), input.bytes(16));
        }
        _ => _ = node.aggregates_mut(now).contribute(name, &Contribution::Number(input.float())),
    }
}

fn lie(network: &mut Network<Member>, input: &mut Input<'_>) {
    let aim = Aim {
        short: ClusterKey::new("").short(network::identity(input.below(LIAR + 1))),
        period: network.now.as_micros() / (INTERVAL.as_micros() as u64 * ROUNDS),
    };
    let kind = [tag::AVERAGE_ASK, tag::AVERAGE_ANSWER, tag::PROGRESS][input.below(3)];
    let section = Model::Apart(kind, apart::body(kind, aim, input));
    network.forge(LIAR, input.below(LIAR), Lane::Datagram, |packet| _ = section.write(packet));
}

impl Member {
    /// Asks all that an application can ask.
    fn check(&self) {
        let aggregates = self.0.aggregates();
        for name in aggregates.names() {
            _ = aggregates.grouped(&name, |member| member.id);
            let Ok(aggregate) = aggregates.get(&name) else { continue };
            if let Values::Texts(texts) = &aggregate.values {
                assert!(texts.top(3).len() <= texts.distinct() && texts.distinct() <= texts.count());
            }
            let Some(numbers) = aggregate.values.numbers() else { continue };
            let figures = [Some(numbers.sum()), numbers.mean(), numbers.deviation(), numbers.quantile(0.5)];
            assert!(figures.iter().flatten().all(|figure| !figure.is_nan()), "{figures:?} of {numbers:?}");
            assert!(numbers.min() <= numbers.max(), "{numbers:?}");
            assert!(numbers.histogram(4).len() <= 4);
            assert!(numbers.top(3).count() <= 3);
            _ = numbers.distinct();
        }
        let monitor = self.0.monitor();
        assert!(monitor.lags().count() <= self.0.members().len());
        _ = (monitor.holding(), monitor.oldest(), monitor.staleness());
    }
}

impl Host for Member {
    fn node(&mut self) -> &mut Node<u64> {
        &mut self.0
    }

    fn deadline(&self) -> Option<Instant> {
        self.0.poll_timeout()
    }

    fn turn(&mut self, now: Instant) {
        if self.deadline().is_some_and(|due| due <= now) {
            self.0.handle_timeout(now);
        }
        while self.0.poll_event().is_some() {}
    }
}
