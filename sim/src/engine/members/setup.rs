//! The environment of a starting member: its configuration, DNS, and the command that bootstraps the committee.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_committee::Faults;
use gossip_core::Roster;
use gossip_member::{Declared, Growth, Profile, Settings};

use super::{Alarm, Reached, name};
use crate::engine::World;
use crate::engine::workloads::Check;
use crate::scenario::lifecycle::{Contacts, FAST_LOOKUP, Seats, Setup};

/// The name of all lasting members. Any other contact is the number of a member.
const SERVICE: &str = "service";
/// Time from which on a look-up counts as slow.
const SLOW_LOOKUP: Duration = Duration::from_secs(1);

impl World<'_> {
    pub(super) fn settings(&self, node: usize, setup: &Setup, unix_ms: u64) -> Result<Settings<u64>, String> {
        let machine = &self.members.machines[node];
        let profile = Profile::new(&name(node, self.seed), BTreeMap::new()).map_err(|error| error.to_string())?;
        let mut settings =
            Settings::new(profile, machine.generation, machine.address, self.spec.config.clone(), unix_ms);
        settings.version = crate::MEMBER_VERSION;
        if let Some(member) = &self.spec.member {
            settings.horizons = member.horizons;
            settings.tasks.max_bytes = member.task_memory.unwrap_or(settings.tasks.max_bytes);
        }
        settings.first_generation = machine.disk.first_generation;
        settings.keyring = self.hosts[node].keyring()?;
        settings.signing = machine.key.clone().map(|key| (key, Roster::default()));

        let via = self.spec.join.via.iter();
        settings.contacts = match setup.contacts {
            Contacts::Others => via.filter(|via| **via != node).map(usize::to_string).collect(),
            Contacts::Same => via.map(usize::to_string).collect(),
            Contacts::Service => vec![SERVICE.to_owned()],
        };

        let host = self.host_of(node, setup);
        if let Some(zones) = setup.zones {
            settings.config.membership.zone = format!("z{}", host.unwrap_or(node) % zones);
        } else if let Some(zone) = self.stage.network.zone(node) {
            settings.config.membership.zone = zone;
        }
        settings.host = host.map(|host| format!("h{host}"));
        settings.committee = self.wanted_committee(node).filter(|_| setup.is_declared);
        Ok(settings)
    }

    fn host_of(&self, node: usize, setup: &Setup) -> Option<usize> {
        setup.hosts.map(|hosts| self.members.machines[node].place % hosts)
    }

    fn wanted_committee(&self, node: usize) -> Option<Declared> {
        let seats = self.spec.member.as_ref()?.setup.committee.as_ref().filter(|_| !self.members.is_script(node))?;
        Some(match seats {
            Seats::Size(size) => Declared::Size(Growth { size: *size, tags: BTreeMap::new() }),
            Seats::Nodes(nodes) => Declared::Names(nodes.iter().map(|seat| name(*seat, self.seed)).collect()),
        })
    }

    /// Counts the circumstances of a start, and begins the founding command.
    pub(super) fn handle_start(&mut self, node: usize, setup: &Setup) {
        let founds = setup.committee.is_some() && !self.members.is_script(node);
        // New hosts that see only each other cannot know about an existing committee, and would bootstrap a second one.
        let is_cut_off =
            node >= self.spec.nodes && self.members.facts.committee.is_some() && !self.is_committee_known();
        if founds
            && !is_cut_off
            && !setup.is_declared
            && let Some(Seats::Size(size)) = setup.committee
        {
            self.cx().after(Duration::ZERO, node, Alarm::Found(size));
        }
        let host = self.host_of(node, setup);
        let shares_host =
            host.is_some() && self.live().into_iter().any(|other| other != node && self.host_of(other, setup) == host);
        let is_own_contact = self.cx().is_own_contact(node);

        let facts = &mut self.members.facts;
        facts.count_if(founds, if setup.is_declared { Reached::Declaration } else { Reached::Command });
        facts.count_if(shares_host, Reached::SharedHost);
        facts.count_if(setup.zones.is_some(), Reached::Zone);
        facts.count_if(!facts.presence[node].has_disk, Reached::Diskless);
        facts.count_if(is_own_contact && self.hosts[node].starts > 1, Reached::OwnContact);
    }

    /// Whether any live member knows of a committee.
    fn is_committee_known(&mut self) -> bool {
        let mut cx = self.cx();
        let mut live = cx.live().into_iter();
        live.any(|node| cx.with(node, |services, _, _| services.committee().committee().id()).flatten().is_some())
    }

    /// Runs `gossip committee --size` at a member.
    pub(super) fn found(&mut self, node: usize, size: usize) -> Check {
        let wish = Growth { size, tags: BTreeMap::new() };
        let asked = self.cx().with(node, |services, _, now| services.resize_committee(now, wish, Faults::Crashes));
        asked.transpose().map(drop).map_err(|why| format!("committee: n{node} refuses the founding command: {why}"))
    }

    pub(super) fn look_up(&mut self, node: usize, name: String) {
        let slowest = self.spec.member.as_ref().map_or(FAST_LOOKUP, |member| member.setup.lookup);
        let facts = &mut self.members.facts;
        let takes = if slowest > FAST_LOOKUP { facts.random.between(FAST_LOOKUP, slowest) } else { FAST_LOOKUP };
        facts.count_if(takes >= SLOW_LOOKUP, Reached::SlowLookup);
        self.cx().after(takes, node, Alarm::Resolved(name));
    }

    /// The present addresses of a contact.
    pub(super) fn resolve(&self, name: &str) -> Result<Vec<u64>, String> {
        let nodes = name.parse().map_or_else(|_| self.live(), |node| vec![node]);
        if nodes.is_empty() {
            return Err(format!("{name} has no address"));
        }
        Ok(nodes.into_iter().map(|node| self.members.machines[node].address).collect())
    }
}
