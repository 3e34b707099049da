//! Generates the cluster size and settings for a random key-value history.

use std::time::Duration;

use gossip_core::Config;

use super::cluster::Cluster;
use crate::random::Random;

/// The lowest valid `kv.tombstone_ttl` and `membership.forget_after`.
pub(super) const SHORT_RETENTION: Duration = Duration::from_secs(60);

/// The optional parts of a history. Partitions, pauses, packet loss, joins and restarts from disk are always possible.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Hazards {
    /// Whether writes may have TTLs.
    pub ttls: bool,
    /// Whether members may have low limits, and must reclaim the space of deleted keys.
    pub limits: bool,
    /// Whether members may lose their disks or disappear permanently.
    pub lost_disks: bool,
}

impl Hazards {
    /// All hazards. Each seed draws some of them.
    pub const ALL: Self = Self { ttls: true, limits: true, lost_disks: true };
    /// No optional hazard.
    pub const NONE: Self = Self { ttls: false, limits: false, lost_disks: false };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Room {
    Default,
    Memory(usize),
    MaxEntries(usize),
}

#[derive(Debug)]
pub(super) struct Setup {
    pub(super) size: usize,
    pub(super) hazards: Hazards,
    /// The limit of all members. The visible keys always fit.
    pub(super) room: Room,
    /// A lower limit for the last member, which then cannot hold all keys. That member only reads.
    pub(super) small_room: Option<Room>,
    /// Whether tombstones and failed members are kept for [`SHORT_RETENTION`], in place of a day.
    pub(super) has_short_retention: bool,
    has_broadcast: bool,
    has_streams: bool,
}

impl Setup {
    pub(super) fn draw(random: &mut Random, mut hazards: Hazards) -> Self {
        let size = pick(random, &[1, 2, 2, 3, 3, 3, 3, 4, 4, 5]);
        hazards.ttls &= random.chance(0.8);
        hazards.lost_disks &= random.chance(0.5);

        let mut room = Room::Default;
        let mut small_room = None;
        if hazards.limits && random.chance(0.35) {
            room = pick(random, &[Room::Memory(600_000), Room::MaxEntries(48)]);
        } else if hazards.limits && size >= 3 && random.chance(0.35) {
            small_room = Some(pick(random, &[Room::Memory(256_000), Room::MaxEntries(16)]));
        }
        Self {
            size,
            hazards,
            room,
            small_room,
            has_short_retention: random.chance(0.6),
            has_broadcast: random.chance(0.7),
            has_streams: random.chance(0.5),
        }
    }

    pub(super) fn small_member(&self) -> Option<usize> {
        self.small_room.map(|_| self.size - 1)
    }

    pub(super) fn cluster(&self, seed: u64) -> Cluster {
        let mut config = config_with_probes(Duration::from_secs(2));
        config.broadcast.enabled = self.has_broadcast;
        config.transport.stream = self.has_streams.then_some(1 << 16);
        if self.has_short_retention {
            config.kv.tombstone_ttl = SHORT_RETENTION;
            config.membership.forget_after = SHORT_RETENTION;
        }
        if self.room != Room::Default {
            config.kv.max_value = 4096;
        }

        let mut cluster = Cluster::new(seed, self.size, &config, None);
        for (member, machine) in cluster.machines.iter_mut().enumerate() {
            match self.small_room.filter(|_| self.small_member() == Some(member)).unwrap_or(self.room) {
                Room::Default => (),
                Room::Memory(bytes) => machine.memory = Some(bytes),
                Room::MaxEntries(entries) => machine.config.kv.max_entries = entries,
            }
        }
        cluster
    }
}

/// Rare probes make idle time cheap.
pub(super) fn config_with_probes(interval: Duration) -> Config {
    let mut config = Config::lan();
    config.membership.probe_interval = interval;
    config.membership.reconnect_interval = 4 * interval;
    config.membership.suspicion.patience = interval * 5 / 2;
    config.membership.leave_timeout = Duration::from_secs(1);
    config.kv.sync_interval = interval / 4;
    config
}

pub(super) fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len())]
}
