//! Each member's keys and invite, and the steps that change them.

use std::ops::Range;
use std::sync::LazyLock;
use std::time::Duration;

use gossip_core::access::{Admin, Change, Grant, Invite, View};
use gossip_core::{Config, Identity, Instant, KeyPair, Keyring, Node, NodeId, Roster};

use super::keys::{ADMIN, KEYS, secret};
use super::network::Cluster;
use super::oracle::require;
use super::recovery::SETTLE_TIME;
use crate::input::Input;
use crate::liar::forge;
use crate::network::{self, START};

/// The signatures of a change cost as much as this many turns.
const CHANGE_FUEL: isize = 100;
/// The time between the changes of two members' keyrings.
const ROTATION_PAUSE: Duration = Duration::from_millis(700);

/// The invite that bootstraps the cluster, and two that were issued under its first access list.
static INVITES: LazyLock<[Invite; 3]> = LazyLock::new(|| {
    let first = admin().found(&secret(0), &[1; 32], START.as_micros() / 1000);
    let mut node = network::node(0, Config::lan());
    node.set_access(START, &first, Some(&[])).expect("a valid invite");
    let view = node.access_view().expect("the first list");
    let invite = |byte| admin().invite(&view, None, &[byte; 32]).expect("the same admin");
    [first, invite(2), invite(3)]
});

pub(super) fn admin() -> Admin {
    Admin::new(ADMIN.clone(), "")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Security {
    None,
    Keyring,
    KeyPairs,
    Access,
    AccessAndKeyPairs,
}

impl Security {
    pub(super) fn signs(self) -> bool {
        !matches!(self, Self::None | Self::Keyring)
    }
}

/// What a member needs to take part. It survives restarts.
#[derive(Clone, Default)]
pub(super) struct Credentials {
    /// The numbers of the keyring's keys, where `None` stands for plaintext.
    keyring: Vec<Option<usize>>,
    key_pair: Option<KeyPair>,
    /// The members file, if an operator has replaced the initial one.
    roster: Option<Roster>,
    pub(super) invite: Option<Invite>,
    /// The stored access state, or `None` if the member has no storage.
    pub(super) saved: Option<Vec<u8>>,
}

impl Credentials {
    pub(super) fn new(security: Security, at: usize) -> Self {
        let has_keyring = matches!(security, Security::Keyring | Security::KeyPairs);
        let has_key_pair = matches!(security, Security::KeyPairs | Security::AccessAndKeyPairs);
        let has_invite = matches!(security, Security::Access | Security::AccessAndKeyPairs);
        Self {
            keyring: Vec::from_iter(has_keyring.then_some(Some(0))),
            key_pair: has_key_pair.then(|| forge::key_pair(at)),
            roster: None,
            invite: has_invite.then(|| INVITES[at.min(2)].clone()),
            saved: (at < 3).then(Vec::new),
        }
    }

    pub(super) fn id(&self, at: usize) -> NodeId {
        self.key_pair.as_ref().map_or(network::identity(at).id, KeyPair::id)
    }

    pub(super) fn install(&self, node: &mut Node<u64>, now: Instant) {
        self.install_keyring(node, now);
        if let Some(invite) = &self.invite {
            node.set_access(now, invite, self.saved.as_deref()).expect("a valid invite and state");
        }
        if let Some(key_pair) = &self.key_pair {
            let roster = self.roster.clone().unwrap_or_else(|| roster(""));
            node.set_key_pair(now, key_pair.clone(), roster).expect("its own key pair");
        }
    }

    fn install_keyring(&self, node: &mut Node<u64>, now: Instant) {
        let secrets: Vec<_> = self.keyring.iter().map(|number| number.map(secret)).collect();
        if let (false, Ok(keyring)) = (secrets.is_empty(), Keyring::from_keys(secrets.iter().map(Option::as_ref))) {
            node.set_keyring(now, keyring);
        }
    }

    pub(super) fn save(&mut self, node: &Node<u64>) {
        if let (Some(saved), Some(bytes)) = (&mut self.saved, node.saved_access()) {
            *saved = bytes.to_vec();
        }
    }
}

fn roster(extra_line: &str) -> Roster {
    Roster::parse(&format!("admit {}\n{extra_line}", forge::id(forge::ADMITS))).expect("a valid roster")
}

impl Cluster {
    pub(super) fn change_security(&mut self, at: usize, input: &mut Input<'_>) {
        self.must_recover = false;
        let kind = input.below(8);
        let other = input.below(self.members.len());
        let Credentials { key_pair, invite, .. } = &self.members[at].credentials;
        match kind {
            0 | 1 if key_pair.is_some() => self.change_roster(at, other, input),
            _ if invite.is_none() => self.change_keyring(at, input),
            2 | 3 => self.invite(at, other, input),
            _ => self.change_access(at, other, input),
        }
    }

    /// Gives one member or all of them a keyring of up to three entries.
    fn change_keyring(&mut self, at: usize, input: &mut Input<'_>) {
        let chosen = if input.flag() { 0..self.members.len() } else { at..at + 1 };
        let keyring: Vec<_> = (0..=input.below(3)).map(|_| [Some(0), Some(1), None, Some(2)][input.below(4)]).collect();
        self.set_keyrings(chosen, &keyring);
    }

    fn set_keyrings(&mut self, chosen: Range<usize>, keyring: &[Option<usize>]) {
        for member in &mut self.members[chosen] {
            member.credentials.keyring = keyring.to_vec();
            member.subject.run(|node| member.credentials.install_keyring(node, self.now));
            member.due = Some(self.now);
        }
    }

    fn change_roster(&mut self, at: usize, other: usize, input: &mut Input<'_>) {
        let id = self.members[other].node().identity().id;
        let lines = [String::new(), format!("deny {id}"), format!("allow {id}"), "unsigned".to_owned()];
        let line = &lines[input.below(lines.len())];
        self.members[at].subject.run(|node| node.set_roster(self.now, roster(line)));
    }

    /// Issues an invite under one member's access list, and gives it to another member.
    fn invite(&mut self, at: usize, invited: usize, input: &mut Input<'_>) {
        let Some(view) = self.view(at) else { return };
        let expires = input.flag().then(|| self.now.as_micros() / 1000 + 1000 * u64::from(input.byte()));
        let random = [100 + input.below(8) as u8 + view.number() as u8; 32];
        let invite = admin().invite(&view, expires, &random).expect("the same admin");
        let text = invite.expose().expect("a short invite");

        let member = &mut self.members[invited];
        let invite = member.credentials.invite.insert(Invite::parse(&text).expect("it was just written"));
        let saved = member.credentials.saved.as_deref();
        member.subject.run(|node| node.set_access(self.now, invite, saved).expect("a valid invite and state"));
        self.settle(invited);
    }

    fn change_access(&mut self, at: usize, other: usize, input: &mut Input<'_>) {
        let Some(view) = self.view(at).filter(|_| self.issued_keys < KEYS) else { return };
        let Identity { id: member, .. } = self.members[other].node().identity();
        let invite = self.members[other].node().access_status().expect("every member has an invite").invite;
        let change = match input.below(5) {
            0 => Change::Rotate,
            1 => Change::Revoke { invite, all: input.flag() },
            2 => Change::RevokeAll,
            _ => Change::Expel { member, all: input.flag() },
        };
        self.grant(at, &view, change);
    }

    /// Lets the admin sign a change, and hands it to a member. Returns the number of the new access list.
    fn grant(&mut self, at: usize, view: &View, change: Change) -> Option<u32> {
        let grant = admin().change(view, change, &secret(self.issued_keys), self.now.as_micros() / 1000).ok()?;
        self.issued_keys += 1;
        assert!(grant.number() > view.number());
        _ = (grant.expelled().count(), grant.closed().count(), grant.closes_all());

        let bytes = grant.expose();
        self.members[at].subject.run(|node| {
            _ = node.change_access(self.now, Grant::decode(&bytes).expect("it was just written"));
            node.members_without_key(self.now);
        });
        Some(grant.number())
    }

    /// Takes the last member's access away, as an operator would, and waits until all others have made the change.
    pub(super) fn revoke_access(&mut self, last: usize) {
        let id = self.members[last].node().identity().id;
        match self.security {
            Security::None => unreachable!("everybody has access to a cluster in plaintext"),
            Security::Keyring => self.set_keyrings(0..last, &[Some(1)]),
            Security::KeyPairs => {
                let roster = self.roster_without(last);
                for member in &mut self.members[..last] {
                    member.subject.run(|node| node.set_roster(self.now, roster.clone()));
                    member.credentials.roster = Some(roster.clone());
                    member.due = Some(self.now);
                }
            }
            Security::Access | Security::AccessAndKeyPairs => {
                self.change_access_list(last, Change::Expel { member: id, all: false });
            }
        }
    }

    /// Returns one of the members files that accept all members but the last.
    fn roster_without(&self, last: usize) -> Roster {
        let id = |at: usize| self.members[at].node().identity().id;
        let others: String = (0..last).map(|at| format!("allow {}\n", id(at))).collect();
        match self.variant % 4 {
            0 => roster(&format!("deny {}", id(last))),
            1 => roster(&format!("{others}deny {}", forge::id(forge::ADMITS))),
            2 => roster(&format!("allow {0}\ndeny {0}", id(last))),
            _ => Roster::parse(&others).expect("a valid roster"),
        }
    }

    /// Replaces the cluster key as the manual describes, which must not disturb any member.
    pub(super) fn rotate_key(&mut self) {
        if matches!(self.security, Security::Access | Security::AccessAndKeyPairs) {
            return self.change_access_list(self.members.len(), Change::Rotate);
        }
        self.roll_out(&[Some(0), Some(1)]);
        self.roll_out(&[Some(1), Some(0)]);
        self.eventually(SETTLE_TIME, |cluster| {
            for (at, node) in cluster.members.iter().map(|member| member.node()).enumerate() {
                let first = node.keyring().and_then(|keyring| keyring.ids().next()).expect("a key");
                require!(node.keys_in_use().all(|(_, key)| key == first), "m{at} keeps using the old key");
            }
            Ok(())
        });
        self.roll_out(&[Some(1)]);
    }

    fn roll_out(&mut self, keyring: &[Option<usize>]) {
        for at in 0..self.members.len() {
            self.set_keyrings(at..at + 1, keyring);
            self.run(ROTATION_PAUSE);
        }
    }

    /// Hands a change to the first member, and waits until the first `count` members have made it.
    pub(super) fn change_access_list(&mut self, count: usize, change: Change) {
        let view = self.view(0).expect("the first member has the access list");
        let number = self.grant(0, &view, change).expect("a valid change");
        self.settle(0);
        self.eventually(SETTLE_TIME, |cluster| {
            for (at, member) in cluster.members[..count].iter().enumerate() {
                let status = member.node().access_status();
                require!(status.as_ref().and_then(|it| it.number) == Some(number), "m{at} has {status:?}");
            }
            Ok(())
        });
    }

    /// Returns a member's view as the admin receives it.
    pub(super) fn view(&mut self, at: usize) -> Option<View> {
        self.fuel -= CHANGE_FUEL;
        let view = self.members[at].node().access_view().ok()?;
        _ = (view.invites(), view.signed_ms(), view.has_disk(), view.cluster());
        Some(View::decode(&view.encode()).expect("it was just written"))
    }
}
