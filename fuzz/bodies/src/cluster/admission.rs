//! An ending in which a newcomer presents an invite. It must get the cluster key exactly if that invite is valid.

use std::time::Duration;

use gossip_core::access::{Change, Invite, InviteId};
use gossip_core::{Identity, NodeId};

use super::member::Disk;
use super::network::Cluster;
use super::oracle::require;
use super::recovery::SETTLE_TIME;
use super::restarts::Data;
use super::security::admin;

/// The lifetime of an invite that must have expired, and of one that must not.
const SHORT_LIFE: Duration = Duration::from_secs(2);
const LONG_LIFE: Duration = Duration::from_hours(24);
/// The time in which a newcomer would get the key, if it could.
const ADMISSION_TIME: Duration = Duration::from_secs(3);

fn id_of(invite: &Invite) -> InviteId {
    invite.ticket.as_ref().expect("an admin's invite").id()
}

impl Cluster {
    /// Replaces the last member by a newcomer.
    pub(super) fn admit(&mut self, last: usize) {
        let has = |bit: u8| self.variant >> bit & 1 == 1;
        let life = has(0).then_some(if has(1) { SHORT_LIFE } else { LONG_LIFE });
        let is_issued_late = has(4);
        let rotates = has(5);
        let contact = usize::from(has(6)).min(last - 1);

        let mut invite = self.issue(life, 200);
        let change = match self.variant >> 2 & 3 {
            1 => Some(Change::Revoke { invite: id_of(&invite), all: false }),
            2 => Some(Change::RevokeAll),
            3 => Some(Change::Revoke { invite: id_of(&self.issue(None, 201)), all: true }),
            _ => None,
        };
        let is_revoked = matches!(self.variant >> 2 & 3, 1 | 2) && !is_issued_late;
        for change in change.into_iter().chain(rotates.then_some(Change::Rotate)) {
            self.change_access_list(last + 1, change);
        }
        if is_issued_late {
            invite = self.issue(life, 202);
        }
        self.run(2 * SHORT_LIFE);

        self.start_newcomer(last, contact, invite);
        let has_key =
            |cluster: &Self| cluster.members[last].node().access_status().is_some_and(|it| it.number.is_some());
        if is_revoked || life == Some(SHORT_LIFE) {
            self.run(ADMISSION_TIME);
            assert!(!has_key(self), "m{contact} accepts an invite that is revoked or has expired");
        } else {
            self.eventually(SETTLE_TIME, |cluster| {
                require!(has_key(cluster), "a valid invite gets {:?}", cluster.members[last].node().access_status());
                Ok(())
            });
        }
    }

    fn issue(&mut self, life: Option<Duration>, random: u8) -> Invite {
        let view = self.view(0).expect("the first member has the access list");
        let expires_ms = life.map(|life| (self.now + life).as_micros() / 1000);
        admin().invite(&view, expires_ms, &[random; 32]).expect("the same admin")
    }

    fn start_newcomer(&mut self, at: usize, contact: usize, invite: Invite) {
        self.disturb();
        let credentials = &mut self.members[at].credentials;
        credentials.invite = Some(invite);
        credentials.saved = Some(Vec::new());
        let me = Identity::new(NodeId::from_name("newcomer"), 1);
        self.replace(at, me, vec![self.faults.address(contact)], Data::Other(Disk::default()));
        self.settle(at);
    }
}
