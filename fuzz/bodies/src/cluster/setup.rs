//! The first step of an input, which chooses the cluster's size and each member's configuration.

use std::fmt;
use std::time::Duration;

use gossip_core::Config;

use super::endings::Ending;
use super::security::Security;
use crate::input::Input;
use crate::limits::MODES;

/// Maximum number of real members.
pub(super) const MAX_MEMBERS: usize = 8;
/// Maximum number of members if they use signatures.
const MAX_SIGNING_MEMBERS: usize = 4;
/// The smallest memory budget that `docs/memory.md` allows. It makes every table small enough to fill.
const MIN_BUDGET: usize = 128_000;

/// The choices that a fuzz target gives its inputs.
pub(super) struct Target<'a> {
    pub(super) securities: &'a [Security],
    pub(super) adversaries: &'a [Adversary],
    /// Maximum number of soaks.
    pub(super) soaks: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Adversary {
    /// Drops, delays and replays packets. All guarantees apply.
    Network,
    /// Also has the cluster key, damages disks, and reuses generations.
    Insider,
}

pub(super) struct Setup {
    pub(super) security: Security,
    pub(super) adversary: Adversary,
    pub(super) soaks: usize,
    /// Whether the steps begin before the members have joined.
    pub(super) is_cold: bool,
    pub(super) checks_recovery: bool,
    pub(super) ending: Ending,
    /// Chooses among the forms of the ending.
    pub(super) variant: u8,
    pub(super) members: Vec<Options>,
}

/// Everything about a member that survives its restarts.
#[derive(Clone)]
pub(super) struct Options {
    pub(super) config: Config,
    pub(super) budget: Option<usize>,
    pub(super) is_minimal: bool,
    /// Whether the member joins through `Contacts` and `Readiness`, and keeps a journal, as the adapters do.
    pub(super) is_managed: bool,
}

impl Setup {
    pub(super) fn choose(target: &Target<'_>, input: &mut Input<'_>) -> Self {
        let security = target.securities[input.below(target.securities.len())];
        let size = [3, 2, 4, 2, 3, 5, MAX_MEMBERS, 1][input.below(8)];
        let size = if security.signs() { size.min(MAX_SIGNING_MEMBERS) } else { size };
        let flags = input.byte();
        let adversary = target.adversaries[usize::from(flags >> 2 & 3) % target.adversaries.len()];
        let mut config = shared_config(input);
        if adversary == Adversary::Network {
            config.kv.exact_aggregates = MAX_MEMBERS;
        }
        let mut members: Vec<_> = (0..size).map(|at| Options::choose(at, config.clone(), input)).collect();
        let [tuning, variant] = if input.escape() { input.array() } else { [0; 2] };
        members.iter_mut().for_each(|member| tune(&mut member.config, tuning));
        Self {
            security,
            adversary,
            soaks: target.soaks,
            is_cold: flags & 3 == 3,
            checks_recovery: adversary == Adversary::Network || flags >> 2 & 3 == 3,
            ending: Ending::ALL[usize::from(flags >> 4) % Ending::ALL.len()],
            variant,
            members,
        }
    }
}

fn shared_config(input: &mut Input<'_>) -> Config {
    let flags = input.byte();
    let has = |bit: u8| flags >> bit & 1 == 1;
    let mut config = if has(0) { Config::local() } else { Config::lan() };
    config.transport.stream = has(1).then_some(if has(2) { 4096 } else { 1 << 16 });
    config.max_events = 16;
    config.membership.max_members = 12;
    config.membership.forget_after = Duration::from_secs(600);

    config.broadcast.mode = if has(3) { MODES[usize::from(flags >> 5)] } else { MODES[0] };
    config.broadcast.max_origins = 16;
    config.broadcast.history_bytes = 64 << 10;
    config.broadcast.bulk_bytes = 256 << 10;
    config.broadcast.max_unsent_bytes = 64 << 10;
    config.broadcast.ordered_bytes = 16 << 10;

    config.direct.max_pending = 32;
    config.direct.max_pending_per_peer = 16;
    config.direct.max_senders = 16;

    config.kv.max_entries = if has(4) { 16 } else { 96 };
    config.kv.max_writers = 16;
    config.kv.max_awaited = 4;
    config.kv.max_value = 24_000;
    config.kv.tombstone_ttl = Duration::from_secs(60);
    config.kv.exact_aggregates = 1;
    config
}

/// Changes the settings that [`shared_config`] leaves the same for all inputs.
fn tune(config: &mut Config, flags: u8) {
    let has = |bit: u8| flags >> bit & 1 == 1;
    if has(0) {
        // A member that loses events or rejects keys is exempt from many rules.
        config.max_events = 1024;
        config.kv.max_entries = 2048;
    }
    if has(1) {
        config.membership.max_metadata = 100;
        config.broadcast.max_topics = 1;
        config.direct.max_payload = 1000;
        config.direct.max_pending_per_peer = 2;
    }
    if has(2) {
        config.membership.fanout = 1;
        config.broadcast.fanout = 1;
        config.broadcast.near_neighbours = 1;
        config.kv.fanout = 1;
    }
    if has(3) {
        config.broadcast.history = Duration::from_secs(10);
    }
    if has(4) {
        config.broadcast.topics = vec!["a".to_owned()];
    }
    if has(5) {
        config.kv.push_interval = Duration::from_millis(200);
        config.broadcast.ordered_wait = Duration::from_secs(1);
    }
}

impl Options {
    fn choose(at: usize, mut config: Config, input: &mut Input<'_>) -> Self {
        let flags = input.byte();
        let has = |bit: u8| flags >> bit & 1 == 1;
        // Rarer choices need two bits, so that most members of a random input can work together.
        let rare = input.byte();
        let has_rare = |pair: u8| rare >> (2 * pair) & 3 == 3;
        if has_rare(0) {
            config.kv.enabled = has(5);
            config.broadcast.enabled = has(6);
            config.direct.enabled = has(7);
        }
        if has_rare(1) {
            config.transport.datagram_mtu = 508;
        }
        if has_rare(2) {
            config.max_bytes_per_second = if has(4) { 5000 } else { 100_000 };
            config.broadcast.catch_up_bytes_per_second = config.max_bytes_per_second;
        }
        if has_rare(3) && has(4) {
            config.transport.stream = None;
        }
        if has(3) {
            config.membership.zone = ["x", "y"][at % 2].to_owned();
            config.kv.priority = vec!["b".to_owned()];
        }

        Self {
            config,
            budget: has(0).then_some(if has(1) { 16 * MIN_BUDGET } else { MIN_BUDGET }),
            is_minimal: has_rare(3) && !has(4),
            is_managed: has(2),
        }
    }
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { config, budget, is_minimal, is_managed } = self;
        let Config { transport, max_bytes_per_second, membership, broadcast, direct, kv, .. } = config;
        write!(f, "budget {budget:?}, minimal {is_minimal}, managed {is_managed}, {transport:?}, ")?;
        write!(f, "{max_bytes_per_second} B/s, probes {:?}, direct {}, ", membership.probe_interval, direct.enabled)?;
        write!(f, "broadcast {} {:?}, keys {} {}", broadcast.enabled, broadcast.mode, kv.enabled, kv.max_entries)
    }
}
