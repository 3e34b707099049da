//! Heals the cluster and checks its values. At the end of a history, also deletes all keys and checks that their space
//! is reclaimed.

use std::time::Duration;

use gossip_core::kv::Scope;

use super::log::{Operation, refusal};
use super::report::{Limit, Outcome, Verdict, Violation};
use super::script::{BALLAST, CHURN_COUNTS, CHURN_VALUES, History};
use super::setup::{Room, SHORT_RETENTION};
use super::values::Kind;

/// Time before the first check of a healed cluster. It doubles after each check that fails.
const FIRST_REPAIR_WAIT: Duration = Duration::from_secs(15);
/// Number of those checks. The last one comes after about half an hour.
const REPAIR_CHECKS: u32 = 7;
/// Number of checks that space was reclaimed. The last one comes after eight times `kv.tombstone_ttl`.
const ROOM_CHECKS: u32 = 12;
/// The probability that expired keys overflow their memory limit, if a member is down at the end.
const FLOOD_CHANCE: f64 = 0.2;

/// Verdicts, each with its key.
type Verdicts = Vec<(String, Verdict)>;

impl History {
    pub(super) fn finish(mut self) -> Outcome {
        self.settle();
        let is_member_down = self.cluster.running().len() < self.setup.size;
        let has_memory = self.setup.room == Room::Default && self.setup.small_room.is_none();
        if self.setup.hazards.ttls && is_member_down && has_memory && self.random.chance(FLOOD_CHANCE) {
            self.flood();
        }
        for member in 0..self.setup.size {
            self.start(member);
        }
        self.settle();
        // The short TTLs end during this further wait.
        self.settle();

        if self.setup.hazards.limits && self.setup.has_short_retention {
            self.delete_all();
            self.settle();
            // The small member may have passed on writes that only it had.
            self.delete_all();
            self.await_room();
        }
        self.report.outcome
    }

    /// Ends partitions, pauses and packet loss, and waits for the right values. Stopped members stay down.
    pub(super) fn settle(&mut self) {
        self.note("the cluster heals: no partition and no packet loss".into());
        self.cluster.partition(&[]);
        self.cluster.net.loss = 0.0;
        for member in 0..self.setup.size {
            if self.cluster.is_paused(member) {
                self.start(member);
            }
        }
        // Members that have forgotten each other need a join.
        for member in self.cluster.running() {
            self.cluster.join(member);
        }

        self.keys.iter_mut().for_each(|key| key.resume_repairs(self.cluster.now()));

        let mut verdicts = Vec::new();
        for check in 0..REPAIR_CHECKS {
            self.wait(FIRST_REPAIR_WAIT * (1 << check));
            verdicts = self.check_values();
            if !self.has_new_finding(&verdicts) {
                break;
            }
        }
        self.record(verdicts);
    }

    fn check_values(&mut self) -> Verdicts {
        let running = self.cluster.running();
        for member in &running {
            self.observe(*member);
        }
        let writers = self.writers();
        let small = self.setup.small_member().filter(|small| running.contains(small));

        let mut verdicts = Vec::new();
        for key in &self.keys {
            let found = key.check_settled(self.cluster.now(), &writers, small);
            verdicts.extend(found.into_iter().map(|verdict| (key.name.clone(), verdict)));
        }

        // These keys have no log. Their deletions are certain only while each writer is there with its disk.
        if !self.has_lost_disk && running.len() == self.setup.size {
            for prefix in [CHURN_VALUES, CHURN_COUNTS] {
                for member in &running {
                    if let Some(key) = self.visible_keys(*member, prefix).first() {
                        let detail = format!("m{member} shows {}", key.escape_ascii());
                        verdicts.push((prefix.into(), Verdict::new(Violation::Returned, detail)));
                    }
                }
            }
        }
        verdicts
    }

    fn visible_keys(&mut self, member: usize, prefix: &str) -> Vec<Vec<u8>> {
        let kv = self.cluster.node(member).kv();
        kv.keys(Some(Scope::Shared), prefix.as_bytes()).map(|holding| holding.key().to_vec()).collect()
    }

    fn delete_all(&mut self) {
        let member = 0;
        let now = self.cluster.now();
        self.observe(member);
        for key in self.keys.iter_mut().filter(|key| key.replicas[member].reading.deadline.is_some()) {
            key.write(now, member, self.cluster.node(member), Operation::Delete, None, &mut self.report);
        }

        for key in self.visible_keys(member, BALLAST) {
            let node = self.cluster.node(member);
            if let Err(error) = node.kv_mut(now).delete(Scope::Shared, &key) {
                self.report.add(now, BALLAST, refusal(member, node, error));
            }
        }
    }

    /// Waits until no member stores a deleted key. Some clusters have rollouts more often than `kv.tombstone_ttl`.
    fn await_room(&mut self) {
        let has_rollouts = self.random.chance(0.3);
        let mut verdicts = Vec::new();
        for check in 0..ROOM_CHECKS {
            if has_rollouts {
                self.roll_out(true);
            }
            self.wait(SHORT_RETENTION * 2 / 3);
            verdicts = self.cluster.running().into_iter().flat_map(|member| self.check_room(member)).collect();
            // An exemption counts only after `kv.tombstone_ttl`.
            if verdicts.is_empty() || (check >= 2 && !self.has_new_finding(&verdicts)) {
                break;
            }
        }
        self.record(verdicts);
    }

    /// Searches a member's snapshot for the names of deleted keys. No gauge has to count those keys.
    fn check_room(&mut self, member: usize) -> Verdicts {
        let node = self.cluster.node(member);
        let snapshot = node.snapshot().to_vec();
        let mut verdicts = Vec::new();
        let mut check = |name: &str, has_counts: bool, exemption: Option<Limit>| {
            let is_visible = node.kv().keys(Some(Scope::Shared), name.as_bytes()).next().is_some();
            if !is_visible && snapshot.windows(name.len()).any(|bytes| bytes == name.as_bytes()) {
                let violation = if has_counts { Violation::CountKept } else { Violation::TombstoneKept };
                let verdict = Verdict::new(violation, format!("the snapshot of m{member} still has the key"));
                verdicts.push((name.to_owned(), verdict.unless(exemption)));
            }
        };

        check(BALLAST, false, None);
        check(CHURN_VALUES, false, None);
        check(CHURN_COUNTS, true, None);
        for key in &self.keys {
            let counts = key.select(|write| write.adds.is_some_and(Kind::is_count));
            let has_vanished_writer = key.writes_in(counts).any(|write| self.vanished.contains(&write.author));
            check(&key.name, counts != 0, has_vanished_writer.then_some(Limit::VanishedWriter));
        }
        verdicts
    }

    fn has_new_finding(&self, verdicts: &[(String, Verdict)]) -> bool {
        verdicts.iter().any(|(key, verdict)| verdict.exemption.is_none() && !self.report.has(key, verdict.violation))
    }

    fn record(&mut self, verdicts: Verdicts) {
        for (key, verdict) in verdicts {
            self.report.add(self.cluster.now(), &key, verdict);
        }
    }
}
