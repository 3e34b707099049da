//! The last part of an honest run. It checks a guarantee that needs a healthy cluster, in the state that the faults
//! have left behind.

use std::time::Duration;

use gossip_core::broadcast::{Class, MessageId, Survey};
use gossip_core::kv::{Quorum, Scope, Version, WriteOptions};
use gossip_core::{Identity, Status};

use super::calls::{FORCE_LEAVE, LEAVE};
use super::member::LAST_TOPIC;
use super::network::Cluster;
use super::oracle::{Change, JOIN_MARGIN, Oracle, Progress, Publication, Write, require};
use super::payload::Payload;
use super::recovery::SETTLE_TIME;
use super::restarts::Data;
use super::security::Security;
use super::store::Call;
use super::trace::trace;

/// The time in which two survivors detect a crash, and the time that a sole survivor needs.
const DETECTION_TIME: Duration = Duration::from_secs(20);
const SOLE_DETECTION_TIME: Duration = Duration::from_secs(60);
/// The time in which an excluded member would get a write, if it still could.
const EAVESDROP_TIME: Duration = Duration::from_secs(2);
const LAST_KEY: &[u8] = b"last";

#[derive(Clone, Copy, Debug)]
pub(super) enum Ending {
    /// The first member writes and publishes, and asks for confirmations.
    Confirm,
    /// The last member crashes, and the first one then removes it.
    Crash,
    /// The last member writes, publishes and leaves.
    Leave,
    /// The last member loses its access, and the first one writes and publishes.
    Exclude,
    /// A newcomer with an invite replaces the last member.
    Admit,
    /// A process with the id of the second member replaces the last one.
    Namesake,
}

/// The last write and message of a run, unless the node has rejected them.
#[derive(Clone, Copy)]
struct News {
    from: usize,
    write: Option<Version>,
    message: Option<MessageId>,
}

impl Ending {
    pub(super) const ALL: [Self; 8] = {
        use Ending::*;
        [Confirm, Crash, Leave, Exclude, Confirm, Namesake, Leave, Admit]
    };
}

impl Cluster {
    pub(super) fn end(&mut self) {
        trace!(self.now, "{:?}", self.ending);
        for member in &mut self.members {
            member.subject.run(|node| node.broadcasts_mut(self.now).subscribe_all());
            member.due = Some(self.now);
        }
        let last = self.members.len() - 1;
        match self.ending {
            Ending::Crash if last > 0 => self.crash(last),
            Ending::Leave if last > 0 && !self.has_rate_limit() => self.leave(last),
            Ending::Exclude if last > 0 && self.can_exclude() => self.exclude(last),
            Ending::Admit if last > 0 && self.can_admit() => return self.admit(last),
            Ending::Namesake if last > 1 && !self.security.signs() => return self.start_namesake(last),
            _ => self.confirm(),
        }
        self.await_settled();
        self.tell(0, |_, scene, members| Oracle::check_reads(scene, members));
    }

    fn confirm(&mut self) {
        if self.variant % 2 == 1 && self.can_exclude() {
            self.rotate_key();
        }
        let news = self.announce(0);
        if let Some(version) = news.write {
            self.await_acks(0, version, Quorum::All);
        }
        if let Some(id) = news.message {
            self.survey(0, id, Survey::default());
        }
        self.settle(0);
        self.eventually(SETTLE_TIME, |cluster| cluster.check_received(news));
    }

    fn crash(&mut self, at: usize) {
        // Earlier suspicions lengthen the timeouts.
        let timeout = match self.oracle().conditions.is_calm() {
            true if at >= 2 => DETECTION_TIME,
            true => SOLE_DETECTION_TIME,
            false => SETTLE_TIME,
        };
        self.remove(at);
        self.members[at].is_paused = true;
        self.eventually(timeout, |cluster| cluster.check_listed(at, Status::Down));

        if self.oracle().conditions.restarted.is_empty() && timeout < SETTLE_TIME {
            let survivor = self.members[0].node();
            assert_eq!(
                (survivor.has_majority(), survivor.is_in_minority()),
                (at >= 2, false),
                "{at} of {} run",
                at + 1
            );
        }

        let id = self.members[at].node().identity().id;
        self.report_command(0, FORCE_LEAVE, id);
        self.members[0].subject.run(|node| node.force_leave(self.now, id)).expect("it is listed as down");
        self.settle(0);
        self.eventually(SETTLE_TIME, |cluster| cluster.check_listed(at, Status::Left));
        if self.variant % 16 == 1 {
            self.await_forgotten(at);
        }
    }

    /// Checks that the others list a member that has just left for `forget_after`, and no longer.
    fn await_forgotten(&mut self, last: usize) {
        let margin = SOLE_DETECTION_TIME;
        self.run(self.members[0].options.config.membership.forget_after - margin);
        self.eventually(Duration::ZERO, |cluster| cluster.check_listed(last, Status::Left));
        self.run(2 * margin);
        let id = self.members[last].node().identity().id;
        assert_eq!(self.members[0].node().members().get(id), None, "m0 does not forget m{last}");
    }

    fn leave(&mut self, at: usize) {
        let news = self.announce(at);
        let now = self.now;
        self.report_command(at, LEAVE, self.members[at].node().identity().id);
        self.members[at].subject.run(|node| node.leave(now));
        self.settle(at);
        self.await_departure(at);
        self.remove(at);
        self.eventually(SETTLE_TIME, |cluster| {
            cluster.check_listed(at, Status::Left).and(cluster.check_received(news))
        });
    }

    /// An expulsion locks out the members whose invites the first member does not find in its store.
    fn can_exclude(&self) -> bool {
        let has_all_keys =
            self.oracle().conditions.full.is_empty() && self.members.iter().all(|it| it.options.config.kv.enabled);
        match self.security {
            Security::None => false,
            Security::Keyring | Security::KeyPairs => true,
            Security::Access | Security::AccessAndKeyPairs => has_all_keys,
        }
    }

    /// An invite expires according to the wall clock.
    fn can_admit(&self) -> bool {
        self.security == Security::Access && self.can_exclude() && !self.oracle().conditions.has_skew
    }

    fn exclude(&mut self, at: usize) {
        self.disturb();
        self.tell(at, |oracle, scene, _| {
            oracle.conditions.has_departure = true;
            oracle.membership.handle_removal(scene.node.identity().id);
        });
        self.remove(at);
        self.revoke_access(at);
        if self.variant & 4 == 4 {
            self.restart_in_place(at);
        }
        if self.variant & 8 == 8 && at > 1 {
            self.restart_in_place(1);
            self.await_settled();
            self.run(JOIN_MARGIN);
        }

        let news = self.announce(0);
        self.settle(0);
        self.eventually(SETTLE_TIME, |cluster| cluster.check_received(news));
        self.run(EAVESDROP_TIME);
        let has_write = self.members[at].node().kv().key(Scope::Shared, LAST_KEY).is_some();
        let has_message = news.message.is_some_and(|id| self.oracle().messages.has_delivered(at, id));
        assert!(!has_write && !has_message, "m{at} can read new data after it has lost its access");
    }

    /// Restarts a member from its disk. It joins through the first member.
    fn restart_in_place(&mut self, at: usize) {
        let Identity { id, generation } = self.members[at].node().identity();
        self.replace(at, Identity::new(id, generation + 1), vec![self.faults.address(0)], Data::Current);
        self.members[at].subject.run(|node| node.broadcasts_mut(self.now).subscribe_all());
        self.settle(at);
    }

    fn remove(&mut self, at: usize) {
        self.tell(at, |oracle, scene, _| {
            oracle.conditions.removed.insert(at);
            oracle.membership.handle_crash(scene.node.identity().id);
            oracle.keys.handle_end_of_run(at);
        });
    }

    fn announce(&mut self, from: usize) -> News {
        let payload = Payload::new(self.next_serial(), 10);
        let options = WriteOptions::default();
        let write = Write { scope: Scope::Shared, key: LAST_KEY.to_vec(), change: Change::Set(payload), options };
        let publication = Publication {
            topic: LAST_TOPIC,
            class: Class::Normal,
            payload,
            key: None,
            expires: None,
            is_ordered: false,
            after: None,
        };
        News {
            from,
            write: self.call_store(from, Call::Usual, &[write]),
            message: self.send_message(from, publication, false),
        }
    }

    /// Checks that the remaining members have delivered the message. The oracle checks the write.
    fn check_received(&self, News { from, message, .. }: News) -> Progress {
        let oracle = self.oracle();
        for (at, member) in self.members.iter().enumerate() {
            let is_receiver =
                at != from && member.options.config.broadcast.enabled && !oracle.conditions.removed.contains(at);
            let has_it = message.is_none_or(|id| oracle.messages.has_delivered(at, id));
            require!(has_it || !is_receiver, "m{at} does not deliver the last message");
        }
        Ok(())
    }

    /// Checks that all other members list the last one with this status.
    fn check_listed(&self, last: usize, status: Status) -> Progress {
        let id = self.members[last].node().identity().id;
        for (at, member) in self.members[..last].iter().enumerate() {
            let row = member.node().members().get(id);
            require!(row.is_some_and(|row| row.status == status), "m{at} lists m{last} as {row:?}, not as {status:?}");
        }
        Ok(())
    }
}
