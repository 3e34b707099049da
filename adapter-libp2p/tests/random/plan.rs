//! The settings and faults that a seed chooses.

use std::time::Duration;

use fastrand::Rng;

/// How libp2p's tutorial keeps connections open.
const ENDLESS: Duration = Duration::from_secs(u64::MAX);
/// A connection limit that leaves five members no spare slot.
const TIGHT_LIMIT: u32 = 4;
/// A connection limit that allows five members two connections per pair, and a spare slot.
const ROOMY_LIMIT: u32 = 12;

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) members: usize,
    /// The delay in each direction.
    pub(super) delay: Duration,
    pub(super) max_per_peer: Option<u32>,
    pub(super) max_pending_dials: Option<u32>,
    pub(super) budget: Option<Budget>,
    pub(super) swarm_idle_timeout: Duration,
    pub(super) gossip_idle_timeout: Duration,
    pub(super) has_identify: bool,
    pub(super) has_ping: bool,
    pub(super) negotiates_lazily: bool,
    pub(super) contacts: Contacts,
    /// Number of contacts that never respond. They are listed first.
    pub(super) silent_contacts: usize,
    /// Whether each member also announces an address that leads to another member.
    pub(super) has_misleading_addresses: bool,
    /// Number of peers without gossip that connect to the first member once the cluster has formed.
    pub(super) outsiders: usize,
    pub(super) has_allow_list: bool,
    /// Whether the members announce only circuits.
    pub(super) is_relayed: bool,
    /// Whether direct messages are sent during the faults.
    pub(super) has_traffic: bool,
    pub(super) faults: Vec<Step>,
}

/// Who limits the total number of connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Budget {
    Gossip,
    Swarm,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Contacts {
    FirstByAddress,
    FirstByPeerId,
    FirstByName,
    /// All members dial each other at the same moment.
    AllByPeerId,
    AllByAddress,
    /// One name with a record for each member.
    AllByName,
}

/// A fault between two hosts, and the time until the next one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) fault: Fault,
    pub(super) hosts: [usize; 2],
    pub(super) pause: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Both applications dial each other.
    SimultaneousDials,
    Disconnect,
    /// The connection in use hangs, while a second one works.
    HangOne,
    /// All connections between the hosts die without a reset, as when a NAT forgets its mappings.
    HangAll,
    /// The first host opens a direct connection alongside a circuit, as dcutr does.
    Upgrade,
    /// The first host restarts. After a power failure, its old connections hang.
    Restart {
        keeps_key: bool,
        loses_power: bool,
    },
}

impl Plan {
    pub(super) fn new(seed: u64) -> Self {
        let rng = &mut Rng::with_seed(seed);
        let seconds = Duration::from_secs;
        let budget = pick(rng, &[None, None, None, None, None, None, Some(Budget::Gossip), Some(Budget::Swarm)]);
        let contacts = [
            Contacts::FirstByAddress,
            Contacts::FirstByPeerId,
            Contacts::FirstByName,
            Contacts::AllByPeerId,
            Contacts::AllByAddress,
            Contacts::AllByName,
        ];
        let mut plan = Self {
            members: if budget.is_some() { 5 } else { pick(rng, &[2, 2, 3, 4]) },
            delay: Duration::from_millis(pick(rng, &[2, 10, 40, 40])),
            max_per_peer: pick(rng, &[None, None, Some(1), Some(1), Some(2)]),
            max_pending_dials: pick(rng, &[None, None, Some(2), Some(4)]),
            budget,
            swarm_idle_timeout: pick(rng, &[seconds(2), seconds(10), ENDLESS, ENDLESS]),
            gossip_idle_timeout: pick(rng, &[seconds(1), seconds(5), seconds(30), seconds(30), seconds(30), ENDLESS]),
            has_identify: rng.bool(),
            has_ping: rng.bool(),
            negotiates_lazily: rng.bool(),
            contacts: pick(rng, &contacts),
            silent_contacts: pick(rng, &[0, 0, 1, 2]),
            has_misleading_addresses: rng.u8(..3) == 0,
            outsiders: 0,
            has_allow_list: rng.bool(),
            is_relayed: false,
            has_traffic: rng.bool(),
            faults: Vec::new(),
        };
        match rng.u8(..6) {
            0 => plan.add_outsiders(rng),
            1 => plan.add_relay(rng),
            _ => {}
        }

        // Half of the runs have only faults that justify no verdict.
        let is_gentle = rng.bool();
        plan.faults = (0..rng.usize(..=3)).map(|_| plan.choose_step(rng, is_gentle)).collect();
        plan
    }

    /// Adds more outsiders than the limit allows. The members alone would fit.
    fn add_outsiders(&mut self, rng: &mut Rng) {
        self.members = rng.usize(3..=5);
        self.budget = Some(pick(rng, &[Budget::Gossip, Budget::Swarm]));
        self.outsiders = ROOMY_LIMIT as usize;
        self.keep_connections_open();
    }

    fn add_relay(&mut self, rng: &mut Rng) {
        self.is_relayed = true;
        self.budget = None;
        self.max_per_peer = None;
        self.max_pending_dials = None;
        self.contacts = pick(rng, &[Contacts::FirstByAddress, Contacts::FirstByPeerId, Contacts::AllByPeerId]);
        self.keep_connections_open();
    }

    fn keep_connections_open(&mut self) {
        self.swarm_idle_timeout = self.swarm_idle_timeout.max(Duration::from_secs(10));
        self.gossip_idle_timeout = self.gossip_idle_timeout.max(Duration::from_secs(30));
    }

    fn choose_step(&self, rng: &mut Rng, is_gentle: bool) -> Step {
        let mut faults = vec![Fault::SimultaneousDials, Fault::Disconnect, Fault::HangAll, Fault::HangAll];
        if self.is_relayed {
            faults.extend([Fault::Upgrade; 6]);
        }
        if self.keeps_second_connection() {
            faults.extend([Fault::HangOne; 3]);
        }
        if !is_gentle {
            let restart = Fault::Restart { keeps_key: rng.bool(), loses_power: rng.bool() };
            faults.extend([restart; 3]);
        }
        // Outsiders would take all slots of a restarted swarm before its first member connects.
        let first = rng.usize(usize::from(self.outsiders > 0)..self.members);
        Step {
            fault: pick(rng, &faults),
            hosts: [first, (first + rng.usize(1..self.members)) % self.members],
            pause: Duration::from_millis(rng.u64(..3000)),
        }
    }

    /// Returns the number of connections that the budget allows.
    pub(super) fn limit(&self) -> u32 {
        if self.outsiders > 0 { ROOMY_LIMIT } else { TIGHT_LIMIT }
    }

    /// Whether connections between members have to close even without a fault.
    pub(super) fn closes_connections(&self) -> bool {
        let is_tight = self.budget.is_some() && self.limit() == TIGHT_LIMIT;
        is_tight || self.gossip_idle_timeout < Duration::from_secs(30)
    }

    /// Whether the application can open a second connection to a member, which then stays for a while.
    fn keeps_second_connection(&self) -> bool {
        let is_unlimited = self.max_per_peer.is_none() && self.budget.is_none() && !self.blocks_dials();
        is_unlimited && self.swarm_idle_timeout >= Duration::from_secs(10)
    }

    /// Whether the silent contacts can occupy every pending dial until the transport gives up on them.
    pub(super) fn blocks_dials(&self) -> bool {
        self.max_pending_dials.is_some_and(|limit| self.silent_contacts >= limit as usize)
    }
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}
