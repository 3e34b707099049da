//! The "true" check: healthy nodes must declare all dead members down, and no healthy ones.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_core::{Event, Instant, MemberChange, Status};

use super::findings::{APART, DEAD_ALIVE, DEAD_DOWN, FALSE_VERDICTS, Findings, Tally};
use crate::engine::host::Host;
use crate::engine::stage::Stage;
use crate::report::Value;
use crate::scenario::Spec;
use crate::scenario::lasting::Fault;

/// How long after an outage the failure declarations that it caused may still spread.
const AFTERMATH: Duration = Duration::from_secs(15);

pub(super) struct Truth {
    healthy: Vec<usize>,
    /// The members that the healthy part never hears again, each with the beginning of its silence.
    dead: Vec<(usize, Duration)>,
    /// The outages that end.
    outages: Vec<Fault>,
    aftermath: Duration,
    /// By node: its table had all the dead as down, and it has reported no change since.
    settled: Vec<bool>,
    /// Observers and subjects of the false verdicts.
    wronged: BTreeSet<(usize, usize)>,
    false_verdicts: Tally,
    /// The longest time for which a dead member was listed as alive, and as alive or suspect.
    alive: Option<Sighting>,
    live: Option<Sighting>,
}

/// A dead member in the table of a healthy one.
#[derive(Clone, Copy)]
struct Sighting {
    observer: usize,
    subject: usize,
    status: Status,
    at: Duration,
    /// The time that the observer has had to find out.
    age: Duration,
}

impl Sighting {
    fn keep_if_older(self, oldest: &mut Option<Self>) {
        if oldest.is_none_or(|oldest| self.age > oldest.age) {
            *oldest = Some(self);
        }
    }
}

impl Truth {
    pub(super) fn new(spec: &Spec) -> Self {
        let faults = spec.faults();
        let silences = faults.iter().filter(|fault| fault.silences(spec.duration));
        Self {
            healthy: spec.healthy(),
            dead: silences.flat_map(|fault| fault.nodes.iter().map(|node| (*node, fault.from))).collect(),
            outages: faults.into_iter().filter(|fault| fault.until.is_some()).collect(),
            aftermath: spec.scaled(AFTERMATH),
            settled: vec![false; spec.nodes],
            wronged: BTreeSet::new(),
            false_verdicts: Tally::default(),
            alive: None,
            live: None,
        }
    }

    pub(super) fn handle_event(&mut self, stage: &Stage, observer: usize, event: &Event<u64>) {
        if matches!(event, Event::Members(_) | Event::Lagged(_)) {
            self.settled[observer] = false;
        }
        let Event::Members(batch) = event else { return };
        for verdict in batch.iter().filter(|it| it.change == MemberChange::Down) {
            if let Some(subject) = stage.number(verdict.id) {
                self.judge_verdict(stage.now.since(Instant::ZERO), observer, subject);
            }
        }
    }

    /// Declaring a healthy member down is allowed only if the observer or the subject had an outage.
    fn judge_verdict(&mut self, now: Duration, observer: usize, subject: usize) {
        if self.is_well(now, observer) && self.is_well(now, subject) && self.wronged.insert((observer, subject)) {
            self.false_verdicts.note(|| format!("n{observer} declared the healthy n{subject} down at {now:.2?}"));
        }
    }

    fn is_well(&self, now: Duration, node: usize) -> bool {
        self.healthy.contains(&node) && self.outage_end(now, node).is_none_or(|end| now > end + self.aftermath)
    }

    /// The end of a member's last outage, among those that have begun.
    fn outage_end(&self, now: Duration, node: usize) -> Option<Duration> {
        let own = self.outages.iter().filter(|fault| fault.from <= now && fault.nodes.contains(&node));
        own.filter_map(|fault| fault.until).max()
    }

    /// The time since which both the observer and at least one other healthy member, if any, have been free of outages.
    fn able_since(&self, now: Duration, observer: usize) -> Duration {
        let others = self.healthy.iter().filter(|other| **other != observer);
        let company = others.map(|other| self.outage_end(now, *other)).min().flatten();
        self.outage_end(now, observer).max(company).unwrap_or_default()
    }

    /// Reads the tables that may have changed.
    pub(super) fn watch(&mut self, stage: &Stage, hosts: &[Host]) {
        let now = stage.now.since(Instant::ZERO);
        for observer in self.healthy.clone() {
            let host = &hosts[observer];
            if !host.reads_events {
                for subject in (0..hosts.len()).filter(|it| status(stage, host, *it) == Some(Status::Down)) {
                    self.judge_verdict(now, observer, subject);
                }
            }
            if !host.reads_events || !self.settled[observer] {
                self.find_dead(stage, host, observer);
            }
        }
    }

    fn find_dead(&mut self, stage: &Stage, host: &Host, observer: usize) {
        let at = stage.now.since(Instant::ZERO);
        let able_since = self.able_since(at, observer);
        self.settled[observer] = self.dead.iter().all(|(_, since)| *since <= at);
        for (subject, since) in self.dead.iter().copied().filter(|(_, since)| *since <= at) {
            let Some(status) = status(stage, host, subject).filter(|status| status.is_live()) else { continue };
            self.settled[observer] = false;
            let sighting = Sighting { observer, subject, status, at, age: at.saturating_sub(since.max(able_since)) };
            sighting.keep_if_older(&mut self.live);
            if status == Status::Alive {
                sighting.keep_if_older(&mut self.alive);
            }
        }
    }

    pub(super) fn report(mut self, stage: &Stage, hosts: &[Host], findings: &mut Findings) {
        let now = stage.now.since(Instant::ZERO);
        self.settled.fill(false);
        self.watch(stage, hosts);

        let mut apart = Tally::default();
        let well = (0..hosts.len()).filter(|node| self.is_well(now, *node)).collect::<Vec<_>>();
        for observer in &well {
            for subject in &well {
                if !status(stage, &hosts[*observer], *subject).is_some_and(Status::is_live) {
                    apart.note(|| format!("n{observer} does not list the healthy n{subject} as live at the end"));
                }
            }
        }
        findings.add_tally(APART, apart);
        findings.add_tally(FALSE_VERDICTS, self.false_verdicts);

        for (metric, sighting) in [(DEAD_ALIVE, self.alive), (DEAD_DOWN, self.live)] {
            let Some(Sighting { observer, subject, status, at, age }) = sighting else { continue };
            let place = format!("n{observer} still listed the silent n{subject} as {status:?} at {at:.2?}");
            findings.add(metric, (at < now).then_some(Value::Real(age.as_secs_f64())), Some(place));
        }
    }
}

fn status(stage: &Stage, observer: &Host, subject: usize) -> Option<Status> {
    Some(observer.node()?.members().get(stage.id(subject))?.status)
}
