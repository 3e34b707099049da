//! `detect.*`: how fast nodes notice a crash.
//!
//! The times to the first suspicion and to the first declaration of failure refer to the nodes of the last crash. Every
//! live node must eventually consider every crashed node down, unless it restarted after a crash, or had a fault of its
//! own at or after the last crash. A partition does not exempt a node, because all nodes must agree once it heals.
//! Nodes removed by churn do not count as crashed. A node that first started after the crash need not know about it,
//! but must not consider a crashed node live.

use std::collections::BTreeSet;

use gossip_core::{Instant, MemberChange};

use super::{Cluster, Results, median, secs};
use crate::trace::{Cause, Observation};

/// Seconds within which Down events at one node count as a single change of its view.
const CLUSTER_GAP_S: f64 = 1.0;

#[derive(Debug)]
pub(super) struct Detect {
    crashed: BTreeSet<usize>,
    /// The nodes of the last crash.
    latest: BTreeSet<usize>,
    last: Option<Instant>,
    first_suspect: Option<Instant>,
    first_down: Option<Instant>,
    observers: Vec<Observer>,
}

#[derive(Clone, Debug, Default)]
struct Observer {
    /// Time since when it has considered all crashed nodes down, or of its own stop if that came first.
    settled: Option<Instant>,
    /// Whether it restarted after a crash.
    restarted: bool,
    /// Whether it first started after a crash.
    late: bool,
    /// Number of faults that affect it now, and whether any has affected it since the last crash.
    faults: usize,
    touched: bool,
    last_down_event: Option<Instant>,
    view_changes: u64,
}

impl Detect {
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            crashed: BTreeSet::new(),
            latest: BTreeSet::new(),
            last: None,
            first_suspect: None,
            first_down: None,
            observers: vec![Observer::default(); nodes],
        }
    }

    pub(super) fn observe(&mut self, at: Instant, seen: &Observation<'_>, cluster: &Cluster) {
        match *seen {
            Observation::Stopped { node, cause } => self.stopped(at, node, cause, cluster),
            Observation::FaultBegan { node, .. } => {
                self.observers[node].faults += 1;
                self.observers[node].touched = true;
            }
            Observation::FaultEnded { node, .. } => self.observers[node].faults -= 1,
            Observation::Started { node, .. } => {
                let is_first = cluster.starts(node) == 1;
                self.observers[node].restarted |= self.last.is_some() && !is_first;
                self.observers[node].late |= self.last.is_some() && is_first;
                self.recount(at, node, cluster);
            }
            Observation::Row { observer, subject, .. } if self.crashed.contains(&subject) => {
                self.recount(at, observer, cluster);
            }
            Observation::Reported { observer, subject, change, .. } => self.reported(at, observer, subject, change),
            _ => {}
        }
    }

    fn stopped(&mut self, at: Instant, node: usize, cause: Cause, cluster: &Cluster) {
        match cause {
            Cause::Crash => {
                if self.last != Some(at) {
                    self.latest.clear();
                    (self.first_suspect, self.first_down) = (None, None);
                }
                self.last = Some(at);
                self.latest.insert(node);
                self.crashed.insert(node);
                self.observers.iter_mut().for_each(|observer| observer.touched = observer.faults > 0);
                (0..cluster.len()).for_each(|observer| self.recount(at, observer, cluster));
            }
            Cause::Restart => self.observers[node].restarted |= self.last.is_some(),
            Cause::Left | Cause::Churn => {}
        }
        self.observers[node].settled.get_or_insert(at);
    }

    fn recount(&mut self, at: Instant, observer: usize, cluster: &Cluster) {
        if !cluster.is_running(observer) {
            return;
        }
        let Observer { settled, late, .. } = &mut self.observers[observer];
        let knows = |of: usize| cluster.holds_down(observer, of) || *late && cluster.row(observer, of).is_none();
        if self.crashed.iter().all(|crashed| knows(*crashed)) {
            settled.get_or_insert(at);
        } else {
            *settled = None;
        }
    }

    fn reported(&mut self, at: Instant, observer: usize, subject: usize, change: MemberChange) {
        if change == MemberChange::Down {
            let observer = &mut self.observers[observer];
            if observer.last_down_event.is_none_or(|before| secs(before, at) > CLUSTER_GAP_S) {
                observer.view_changes += 1;
            }
            observer.last_down_event = Some(at);
        }
        if self.latest.contains(&subject) {
            match change {
                MemberChange::Suspect => {
                    self.first_suspect.get_or_insert(at);
                }
                // A verdict implies a suspicion, even if none was reported.
                MemberChange::Down => {
                    self.first_suspect.get_or_insert(at);
                    self.first_down.get_or_insert(at);
                }
                _ => {}
            }
        }
    }

    pub(super) fn finish(self, cluster: &Cluster, results: &mut Results) {
        let since_crash = |at: Option<Instant>| self.last.zip(at).map(|(last, at)| secs(last, at));
        results.real("detect.first_suspect_s", since_crash(self.first_suspect));
        results.real("detect.first_down_s", since_crash(self.first_down));
        let judged = |node: &usize| {
            let observer = &self.observers[*node];
            cluster.has_started(*node) && !self.crashed.contains(node) && !observer.restarted && !observer.touched
        };
        let all = (0..cluster.len()).filter(judged).map(|node| self.observers[node].settled);
        let all = all.collect::<Option<Vec<_>>>().map(|settled| settled.into_iter().max());
        results.real("detect.all_down_s", since_crash(all.flatten()));
        let changes = (0..cluster.len()).filter(|node| cluster.is_live(*node));
        results.integer("detect.view_changes", median(changes.map(|node| self.observers[node].view_changes)));
    }
}

#[cfg(test)]
mod tests {
    use gossip_core::MemberChange::{Down, Suspect};

    use crate::metrics::script::{Script, alive, down, reported};
    use crate::report::Value::{Integer, Real};
    use crate::trace::{Cause, Fault};

    /// Three nodes that know each other. The third crashes at 60 s.
    fn script() -> Script {
        let mut script = Script::new(3, 120);
        script.plan.crash = true;
        (0..3).for_each(|node| {
            script.start(0.0, node);
        });
        script.know_all(1.0).stop(60.0, 2, Cause::Crash);
        script
    }

    #[test]
    fn suspicion_verdict_and_agreement_are_told_apart() {
        let mut script = script();
        script.at(62.0, reported(0, 2, Suspect)).at(64.0, reported(1, 2, Suspect));
        script
            .at(66.0, reported(0, 2, Down))
            .at(66.0, down(0, 2, 1))
            .at(67.0, reported(1, 2, Down))
            .at(67.5, down(1, 2, 1));
        let metrics = script.finish();
        assert_eq!(metrics["detect.first_suspect_s"], Some(Real(2.0)));
        assert_eq!(metrics["detect.first_down_s"], Some(Real(6.0)));
        assert_eq!(metrics["detect.all_down_s"], Some(Real(7.5)));
    }

    #[test]
    fn one_survivor_that_does_not_know_leaves_it_unfinished() {
        let mut script = script();
        script.at(66.0, reported(0, 2, Down)).at(66.0, down(0, 2, 1));
        let metrics = script.finish();
        assert_eq!(metrics["detect.first_down_s"], Some(Real(6.0)));
        assert_eq!(metrics["detect.all_down_s"], None);
    }

    #[test]
    fn a_relapse_counts() {
        let mut script = script();
        script.at(66.0, down(0, 2, 1)).at(67.0, down(1, 2, 1)).at(70.0, alive(0, 2, 1)).at(80.0, down(0, 2, 1));
        assert_eq!(script.finish()["detect.all_down_s"], Some(Real(20.0)));
    }

    #[test]
    fn a_suspicion_before_the_crash_is_none_of_it() {
        let mut script = Script::new(2, 120);
        script.plan.crash = true;
        script.start(0.0, 0).start(0.0, 1).know_all(1.0).at(50.0, reported(0, 1, Suspect));
        script.stop(60.0, 1, Cause::Crash).at(70.0, reported(0, 1, Suspect));
        assert_eq!(script.finish()["detect.first_suspect_s"], Some(Real(10.0)));
    }

    #[test]
    fn a_restarted_node_need_not_know_and_a_late_one_must_not_hold_it_live() {
        let mut restarted = script();
        restarted.stop(61.0, 1, Cause::Restart).start_as(63.0, 1, 2).at(66.0, down(0, 2, 1));
        assert_eq!(restarted.finish()["detect.all_down_s"], Some(Real(6.0)));

        let mut late = Script::new(3, 120);
        late.plan.crash = true;
        late.start(0.0, 0).start(0.0, 1).stop(60.0, 1, Cause::Crash).at(65.0, down(0, 1, 1)).start(70.0, 2);
        assert_eq!(late.finish()["detect.all_down_s"], Some(Real(10.0)), "it has not heard of the crashed one");
        late.at(71.0, alive(2, 1, 1));
        assert_eq!(late.finish()["detect.all_down_s"], None);
        late.at(80.0, down(2, 1, 1));
        assert_eq!(late.finish()["detect.all_down_s"], Some(Real(20.0)));
    }

    #[test]
    fn a_restart_before_the_crash_excuses_nobody() {
        let mut script = Script::new(3, 120);
        script.plan.crash = true;
        (0..3).for_each(|node| {
            script.start(0.0, node);
        });
        script.know_all(1.0).stop(20.0, 1, Cause::Restart).start_as(22.0, 1, 2).at(23.0, alive(1, 2, 1));
        script.stop(60.0, 2, Cause::Crash).at(66.0, down(0, 2, 1));
        assert_eq!(script.finish()["detect.all_down_s"], None);
        assert_eq!(script.at(70.0, down(1, 2, 1)).finish()["detect.all_down_s"], Some(Real(10.0)));
    }

    #[test]
    fn a_fault_at_the_crash_or_later_excuses_but_not_one_that_was_over() {
        for (began, ended, excused) in [(30.0, 90.0, true), (62.0, 63.0, true), (30.0, 59.0, false)] {
            let mut script = Script::new(3, 120);
            script.plan.crash = true;
            (0..3).for_each(|node| {
                script.start(0.0, node);
            });
            script.know_all(1.0);
            let mut trace = [began, ended, 60.0];
            trace.sort_by(f64::total_cmp);
            for at in trace {
                match at {
                    60.0 => script.stop(at, 2, Cause::Crash),
                    at if at == began => script.fault(at, 1, Fault::Lag),
                    at => script.cure(at, 1, Fault::Lag),
                };
            }
            script.at(95.0, down(0, 2, 1));
            let expected = excused.then_some(Real(35.0));
            assert_eq!(script.finish()["detect.all_down_s"], expected, "{began} to {ended}");
        }
    }

    #[test]
    fn who_goes_by_churn_need_not_be_known_to_be_down() {
        let mut script = script();
        script.at(66.0, down(0, 2, 1)).stop(70.0, 1, Cause::Churn);
        assert_eq!(script.finish()["detect.all_down_s"], Some(Real(10.0)));
    }

    #[test]
    fn without_anybody_to_judge_by_it_is_unfinished() {
        let mut script = Script::new(2, 120);
        script.plan.crash = true;
        script.start(0.0, 0).start(0.0, 1).know_all(1.0).fault(30.0, 0, Fault::Lag).stop(60.0, 1, Cause::Crash);
        assert_eq!(script.at(66.0, down(0, 1, 1)).finish()["detect.all_down_s"], None);
    }

    #[test]
    fn who_leaves_without_knowing_counts_until_then() {
        let mut script = script();
        script.at(66.0, down(0, 2, 1)).stop(70.0, 1, Cause::Left);
        assert_eq!(script.finish()["detect.all_down_s"], Some(Real(10.0)));
    }

    #[test]
    fn all_crashes_count_from_the_last_one() {
        let mut script = script();
        script.at(62.0, reported(0, 2, Down)).at(62.0, down(0, 2, 1)).at(63.0, down(1, 2, 1));
        script
            .stop(70.0, 1, Cause::Crash)
            .at(75.0, reported(0, 2, Down))
            .at(78.0, reported(0, 1, Down))
            .at(79.0, down(0, 1, 1));
        let metrics = script.finish();
        assert_eq!(metrics["detect.first_down_s"], Some(Real(8.0)));
        assert_eq!(metrics["detect.all_down_s"], Some(Real(9.0)));
    }

    #[test]
    fn down_events_within_a_second_are_one_change_of_view() {
        let mut script = script();
        // Node 0 has two clusters of events (0.9 s apart is one), node 1 none. The lower median of the two is 0.
        script
            .at(66.0, reported(0, 2, Down))
            .at(66.9, reported(0, 1, Down))
            .at(67.8, reported(0, 2, Down))
            .at(69.0, reported(0, 1, Down));
        assert_eq!(script.finish()["detect.view_changes"], Some(Integer(0)));
        let mut both = self::script();
        for second in [66.0, 66.9, 69.0] {
            both.at(second, reported(0, 2, Down)).at(second, reported(1, 2, Down));
        }
        assert_eq!(both.finish()["detect.view_changes"], Some(Integer(2)));
    }
}
