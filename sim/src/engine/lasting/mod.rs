//! Runs with permanent (*lasting*) faults.
//!
//! The *healthy part* consists of the nodes that have no permanent outage and can store the whole member table. It must
//! keep an accurate view of membership, complete its work, and then become idle. This module acts as the application on
//! each node and takes the measurements. The bounds are in `weather::lasting`.
//!
//! Detection deadlines scale with `membership.probe_interval`. Their margin is five polling intervals of the slowest
//! driver, ten round trips, and 4 % for each percent of packet loss. If lagging members outnumber the healthy ones, the
//! margin grows by six times the lag, because all observers of a member may be lagging. Lagging members and slow
//! drivers are the likely causes of an exceeded bound.
//!
//! The checks have these exemptions:
//!
//! - During a member's outage and for 15 s afterwards, it may declare others down or be declared down.
//! - After a restart, a member's calls and messages are exempt for the same period.
//! - Detection time counts from the end of an outage, including at a member that the outage left without peers.
//! - If an outage outlasts `broadcast.history`, the broadcasts that expire during it may be lost.
//! - A member that does not read its events may miss messages.
//! - A member with low limits may miss the keys that do not fit.
//! - A crash loop disables the `quiet.*` checks, because each start causes a join.

pub(crate) mod findings;
mod meter;
mod quiet;
mod state;
#[cfg(test)]
mod tests;
mod truth;
mod work;

use std::time::Duration;

use findings::Findings;
use gossip_core::{Event, Instant, MemberChange};
use meter::Meter;
pub(super) use state::Lasting;

use super::World;
use super::stage::{Stage, Step};
use crate::scenario::lasting::{Handicap, HandicapKind};
use crate::scenario::spec::{Action, Work};

/// Interval at which member tables are read.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// Time after which an application repeats a refused call.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

impl World<'_> {
    pub(super) fn begin_handicap(&mut self, event: usize, handicap: &Handicap) {
        for node in handicap.nodes.iter().copied() {
            match handicap.kind {
                HandicapKind::Turns { every, .. } => {
                    self.hosts[node].takes_turns = true;
                    let phase = self.randoms[event].between(Duration::ZERO, every);
                    self.stage.schedule(phase, Step::Turn { event, node });
                }
                HandicapKind::Unread => self.hosts[node].reads_events = false,
                // A process gets its limits when it starts.
                HandicapKind::Limits(_) => {}
            }
        }
    }

    /// Runs one turn of a driver, and schedules the next.
    pub(super) fn turn(&mut self, event: usize, node: usize) -> Result<(), String> {
        let Action::Handicap(handicap) = &self.spec.events[event].action else { return Ok(()) };
        let HandicapKind::Turns { every, packets } = handicap.kind else { return Ok(()) };
        self.stage.schedule(every, Step::Turn { event, node });
        let host = &mut self.hosts[node];
        let Some(lasting) = self.lasting.as_mut().filter(|_| !host.is_halted()) else { return Ok(()) };
        host.begin_turn(&mut self.stage);
        lasting.calls.submit(&self.stage, node, host);
        host.flush(&mut self.stage, packets.unwrap_or(usize::MAX)).map_err(|what| format!("n{node} {what}"))?;
        self.read_events(node)
    }

    /// Queues another call for a node's application to make.
    pub(super) fn call(&mut self, node: usize, work: &Work) -> Result<(), String> {
        let Some(lasting) = &mut self.lasting else { return Ok(()) };
        lasting.calls.add(self.stage.now, node, work);
        if lasting.retries[node] { Ok(()) } else { self.submit(node) }
    }

    /// Makes the waiting calls of a node, as far as the node accepts them.
    pub(super) fn submit(&mut self, node: usize) -> Result<(), String> {
        let Some(lasting) = &mut self.lasting else { return Ok(()) };
        let host = &mut self.hosts[node];
        lasting.retries[node] = false;
        if host.is_prompt() {
            lasting.calls.submit(&self.stage, node, host);
            host.drain(&mut self.stage).map_err(|what| format!("n{node} {what}"))?;
        }
        self.read_events(node)
    }

    /// Hands the events that a driver has read to the checks.
    pub(super) fn read_events(&mut self, node: usize) -> Result<(), String> {
        let Some(lasting) = &mut self.lasting else { return Ok(()) };
        let host = &mut self.hosts[node];
        while let Some(event) = host.with(&self.stage, |above, _, _| above.events.pop_front()).flatten() {
            if let Some(log) = &mut self.log {
                let part = if lasting.healthy.contains(&node) { "" } else { " (outside)" };
                log.extend(describe(&self.stage, &event).iter().map(|text| format!("n{node}{part}: {text}")));
            }
            lasting.truth.handle_event(&self.stage, node, &event);
            lasting.calls.handle_event(node, &event)?;
        }
        if !lasting.retries[node] && !host.takes_turns && host.is_live() && lasting.calls.has_waiting(node) {
            lasting.retries[node] = true;
            self.stage.schedule(RETRY_INTERVAL, Step::Retry { node });
        }
        Ok(())
    }

    /// Reads the member tables. When the quiet part of the run begins, the work must be done.
    pub(super) fn watch_lasting(&mut self) -> Result<(), String> {
        self.stage.schedule(WATCH_INTERVAL, Step::Watch);
        (0..self.spec.nodes).try_for_each(|node| self.read_events(node))?;
        let Some(lasting) = &mut self.lasting else { return Ok(()) };
        lasting.truth.watch(&self.stage, &self.hosts);
        if lasting.meter.is_none() && self.stage.now + quiet::window(self.spec) >= Instant::ZERO + self.spec.duration {
            lasting.calls.report(&self.hosts, &mut lasting.findings);
            lasting.meter = Some(Meter::start(self.stage.now, &self.hosts));
        }
        Ok(())
    }

    /// Ends the checks at the end of the run.
    pub(super) fn conclude(&self, lasting: Lasting) -> Result<Findings, String> {
        let Lasting { healthy, truth, meter, mut findings, .. } = lasting;
        truth.report(&self.stage, &self.hosts, &mut findings);
        let meter = meter.ok_or("the run is too short for its checks")?;
        quiet::report(self, &meter, &healthy, &mut findings)?;
        Ok(findings)
    }
}

/// Returns the lines of the trace for an event about members or about a loss.
fn describe(stage: &Stage, event: &Event<u64>) -> Vec<String> {
    let name = |id| stage.number(id).map_or_else(|| format!("{id:?}"), |node| format!("n{node}"));
    match event {
        Event::Members(batch) => {
            let changes = batch.iter().filter(|it| it.change != MemberChange::Updated);
            changes.map(|it| format!("{} {:?}, incarnation {}", name(it.id), it.change, it.incarnation)).collect()
        }
        Event::Gap { origin, first, last } => vec![format!("Gap in messages {first} to {last} of {}", name(origin.id))],
        Event::Sent { result: Err(why), .. } => vec![format!("a direct message failed: {why}")],
        Event::Partition { .. } | Event::Healed { .. } | Event::Lagged(_) | Event::Left => vec![format!("{event:?}")],
        _ => Vec::new(),
    }
}
