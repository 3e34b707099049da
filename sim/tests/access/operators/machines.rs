//! The machines of a history: whole members, with the files and the exit behaviour of an agent.

use std::time::Duration;

use gossip_core::access::{AccessStatus, Invite, InviteId, Refusal};
use gossip_core::{Instant, Node, NodeId};
use gossip_member::{AccessSettings, ClusterKeys, KeyMismatch, Output, Stored};
use gossip_sim::internal::world::{Application, World};

pub(super) type Key = [u8; 32];

pub(super) struct Machine {
    pub(super) id: NodeId,
    pub(super) invite: Invite,
    /// The ids of the invites that the machine had before this one.
    pub(super) former_invites: Vec<InviteId>,
    /// The cluster label, which overrides the invite's.
    pub(super) label: String,
    pub(super) contacts: Vec<usize>,
    /// The saved access state, or `None` if the machine has no disk.
    access: Option<Vec<u8>>,
}

/// A copy of a data directory.
#[derive(Clone)]
pub(super) struct Backup {
    stored: Stored,
    access: Option<Vec<u8>>,
}

pub(super) struct Machines {
    pub(super) world: World,
    pub(super) all: Vec<Machine>,
    /// Each bit says on which side of a partition that machine is.
    sides: usize,
}

impl Application for Machines {
    fn world(&mut self) -> &mut World {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        while let Some(output) = self.world.poll(member) {
            if let Output::Lookup(name) = output {
                let found = Ok(vec![name.parse().unwrap()]);
                self.world.with_member(member, |services, node, now| services.handle_resolved(node, now, &name, found));
            }
        }
    }
}

impl Machines {
    pub(super) fn new(seed: u64) -> Self {
        Self { world: World::new(seed), all: Vec::new(), sides: 0 }
    }

    /// Adds a machine without starting it.
    pub(super) fn add(&mut self, invite: Invite, has_disk: bool, contacts: &[usize]) {
        let member = self.all.len();
        self.world.replace_disk(member, has_disk.then(Stored::default));
        self.all.push(Machine {
            id: self.world.id(member),
            label: invite.cluster.clone(),
            invite,
            former_invites: Vec::new(),
            contacts: contacts.to_vec(),
            access: has_disk.then(Vec::new),
        });
    }

    pub(super) fn unix_ms(&self) -> u64 {
        self.world.settings(0).unix_ms
    }

    pub(super) fn random(&mut self) -> Key {
        std::array::from_fn(|_| self.world.below(256) as u8)
    }

    /// Calls `f` with the node of a member, if it is running.
    pub(super) fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut Node<u64>, Instant) -> R) -> Option<R> {
        self.world.with(member, |_, node, now| f(node, now))
    }

    pub(super) fn status(&mut self, member: usize) -> Option<AccessStatus> {
        self.with(member, |node, _| node.access_status())?
    }

    /// Returns the key that a member uses, unless it is stopped, suspended or has none.
    pub(super) fn key(&mut self, member: usize) -> Option<Key> {
        self.with(member, |node, _| {
            node.access_status().filter(|status| status.number.is_some() && !status.is_suspended)?;
            node.keyring()?.expose().next()?.copied()
        })?
    }

    pub(super) fn start(&mut self, member: usize) {
        self.try_start(member).expect("the invite is from the member's own cluster");
    }

    pub(super) fn try_start(&mut self, member: usize) -> Result<(), KeyMismatch> {
        println!("{:?}: start {member}", self.world.now());
        self.crash(member);
        let machine = &self.all[member];
        let saved = machine.access.as_deref().unwrap_or_default();
        ClusterKeys::decode(None, !saved.is_empty()).check_invite(&machine.invite, saved)?;

        let mut settings = self.world.settings(member);
        settings.id = Some(machine.id);
        settings.generation = settings.generation.max(settings.unix_ms);
        settings.config.cluster.clone_from(&machine.label);
        settings.access = Some(AccessSettings::new(machine.invite.clone(), machine.access.clone()));
        settings.contacts = machine.contacts.iter().filter(|it| **it != member).map(usize::to_string).collect();
        self.world.start(member, settings, []);
        Ok(())
    }

    pub(super) fn crash(&mut self, member: usize) {
        self.save_access(member);
        self.world.crash(member);
    }

    fn save_access(&mut self, member: usize) {
        let saved = self.with(member, |node, _| node.saved_access()).flatten();
        if let Some((saved, file)) = saved.zip(self.all[member].access.as_mut()) {
            *file = saved.to_vec();
        }
    }

    pub(super) fn reload(&mut self, member: usize, invite: &Invite) {
        self.try_reload(member, invite).expect("the invite is from the member's own cluster");
    }

    /// Installs an invite, and reloads the member if it is running.
    pub(super) fn try_reload(&mut self, member: usize, invite: &Invite) -> Result<(), KeyMismatch> {
        self.save_access(member);
        let machine = &mut self.all[member];
        let former = std::mem::replace(&mut machine.invite, invite.clone());
        machine.former_invites.extend(former.ticket.as_ref().map(|ticket| ticket.id()));
        let saved = self.all[member].access.clone();
        self.with(member, |node, now| {
            ClusterKeys::of(node).check_invite(invite, &node.saved_access().unwrap_or_default())?;
            node.set_access(now, invite, saved.as_deref()).unwrap();
            Ok(())
        })
        .unwrap_or(Ok(()))
    }

    pub(super) fn back_up(&mut self, member: usize) -> Backup {
        self.save_access(member);
        Backup { stored: self.world.stored(member).clone(), access: self.all[member].access.clone() }
    }

    pub(super) fn restore(&mut self, member: usize, backup: Backup) {
        self.world.replace_disk(member, Some(backup.stored));
        self.all[member].access = backup.access;
    }

    pub(super) fn wipe(&mut self, member: usize) {
        self.restore(member, Backup { stored: Stored::default(), access: Some(Vec::new()) });
    }

    pub(super) fn partition(&mut self, sides: usize) {
        println!("{:?}: partition {:08b}", self.world.now(), sides & 0xff);
        self.sides = sides;
        self.world.network.reaches = Box::new(move |a, b| sides >> a & 1 == sides >> b & 1);
    }

    pub(super) fn reaches(&self, a: usize, b: usize) -> bool {
        self.sides >> a & 1 == self.sides >> b & 1
    }

    /// Runs for some time, and returns the members that were refused at startup. They have exited, as agents do.
    pub(super) fn advance(&mut self, time: Duration) -> Vec<usize> {
        self.run(time);
        let is_refused = |status: AccessStatus| status.is_shut_out && status.refusal != Some(Refusal::NoDate);
        let mut refused = self.world.running();
        refused.retain(|member| self.status(*member).is_some_and(is_refused));
        for member in &refused {
            self.crash(*member);
        }
        refused
    }
}
