//! Checks that reads, writes and compare-and-set on agreed keys (those stored by the committee) are linearizable.
//!
//! Versions give the order of the writes, so the check needs no search. It verifies that each version has one value,
//! that no response is older than one returned before the call began, and that there is no version between a
//! compare-and-set and the version that it expected.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_committee::registry::{ClientNews, Command, Condition, Reply};
use gossip_committee::{Answer, Ticket};
use gossip_core::Instant;
use gossip_member::Output;

use super::{Check, Cx, Workload, serial_of};
use crate::scenario::spec::Work;

/// Time in which members that start find each other.
const MEETING: Duration = Duration::from_secs(8);
/// Number of syncs for which a call may wait: those of its decision, and of two before it.
const SYNCS: u32 = 12;
/// Number of versions of a key that are remembered.
const REMEMBERED: usize = 256;

#[derive(Default)]
pub(super) struct AgreedKeys {
    /// The calls without an answer, by member, life and ticket.
    calls: BTreeMap<(usize, usize, Ticket), Call>,
    /// By member: the time of its last answer. A call may wait long behind others.
    answered: BTreeMap<usize, Instant>,
    /// By key: the versions that answers have shown.
    keys: BTreeMap<usize, BTreeMap<u64, Version>>,
    /// The number of restores so far.
    restores: usize,
}

#[derive(Debug)]
struct Call {
    key: usize,
    at: Instant,
    /// Whether a ready member made it during a rollout.
    is_in_rollout: bool,
    /// The highest version returned to any member before the call began.
    floor: u64,
    /// The number of the value, if the call writes.
    value: Option<u64>,
    expects: Option<u64>,
}

#[derive(Default)]
struct Version {
    value: Option<u64>,
    /// The version that a compare-and-set has replaced by this one.
    replaces: Option<u64>,
}

impl Workload for AgreedKeys {
    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        self.notice_restores(cx);
        let key = cx.facts.random.below(work.names);
        let floor = self.keys.entry(key).or_default().last_key_value().map_or(0, |(version, _)| *version);
        let name = format!("a{key}");
        let is_in_rollout = cx.facts.is_rolling && cx.ready().contains(&node);
        let mut call = Call { key, at: cx.stage.now, is_in_rollout, floor, value: None, expects: None };
        let ticket = if cx.facts.random.chance(0.3) {
            cx.with(node, |services, core, now| services.committee().read(core, now, &name).ok()).flatten()
        } else {
            let (serial, value) = cx.value(work.bytes);
            (call.value, call.expects) = (Some(serial), cx.facts.random.chance(0.5).then_some(floor));
            let condition = call.expects.map_or(Condition::Always, Condition::Version);
            cx.ask(node, &Command::Write { key: name, value: Some(value), condition })
        };
        ticket.map(|ticket| self.calls.insert((node, cx.life(node), ticket), call)).is_some()
    }

    fn hear(&mut self, cx: &mut Cx<'_>, node: usize, output: &Output<u64>) -> Check {
        let (ticket, answer) = match output {
            Output::Committee(ClientNews::Answer { ticket, answer }) => (ticket, answer.as_ref()),
            Output::Committee(ClientNews::Refused { ticket, .. }) => (ticket, None),
            _ => return Ok(()),
        };
        self.notice_restores(cx);
        let (Some(call), Some(answer)) = (self.calls.remove(&(node, cx.life(node), *ticket)), answer) else {
            return Ok(());
        };
        self.answered.insert(node, cx.stage.now);
        if call.is_in_rollout && cx.must_decide(call.at) {
            let pause = Some(cx.stage.now.since(call.at));
            if pause > cx.facts.rollout_pause {
                cx.facts.rollout_pause = pause;
                cx.facts.longest_call = format!("n{node} has received no response to {call:?}{}", cx.views());
            }
        }
        if cx.follows_replaced_committee(node) {
            return Ok(());
        }
        // Decisions may be undone until the seats with old logs have met the others.
        if cx.facts.has_old_log && call.at < Instant::ZERO + cx.spec.calm() + MEETING {
            self.keys.clear();
            return Ok(());
        }
        let network = &cx.spec.network;
        let has_fast_link = network.rate.is_none() && network.thin.as_ref().is_none_or(|thin| thin.node != node);
        if let Some(sync) = cx.pace().filter(|_| has_fast_link && call.at > Instant::ZERO + MEETING)
            && cx.stage.now.since(call.at) > MEETING / 2 + SYNCS * sync
        {
            let time = cx.stage.now.since(call.at);
            return Err(format!("agreed: n{node} waits {time:?} for an answer, with syncs of {sync:?}"));
        }
        let versions = self.keys.entry(call.key).or_default();
        while versions.len() > REMEMBERED {
            versions.pop_first();
        }
        check(versions, &call, answer).map_err(|why| format!("agreed: n{node} got {why} for {call:?}"))
    }

    fn pending(&mut self, cx: &mut Cx<'_>) -> Option<String> {
        self.calls.retain(|(node, life, _), _| cx.runs(*node, *life));
        let ((node, ..), call) = self.calls.iter().find(|((node, ..), _)| cx.must_answer(*node))?;
        Some(format!("n{node} has received no response to {call:?}"))
    }

    fn waits_since(&self, node: usize, life: usize) -> Option<Instant> {
        let own = self.calls.iter().filter(|((at, of, _), _)| (*at, *of) == (node, life));
        own.map(|(_, call)| call.at).min().map(|at| self.answered.get(&node).map_or(at, |last| at.max(*last)))
    }
}

impl AgreedKeys {
    /// Begins a new history after a restore, which takes the keys back to older versions.
    fn notice_restores(&mut self, cx: &Cx<'_>) {
        if self.restores < cx.facts.replaced.len() {
            self.restores = cx.facts.replaced.len();
            self.keys.clear();
            self.calls.values_mut().for_each(|call| call.floor = 0);
        }
    }
}

/// Adds an answer to the history of its key.
fn check(versions: &mut BTreeMap<u64, Version>, call: &Call, answer: &Answer<Reply>) -> Check {
    let (version, value, replaces) = match (answer, call.value) {
        (Answer::Machine(Reply::Done(version)), Some(value)) if *version > call.floor => {
            (*version, Some(value), call.expects)
        }
        (Answer::Machine(Reply::Conflict(version)), Some(_)) if call.expects.is_some_and(|it| it != *version) => {
            (*version, None, None)
        }
        (Answer::Machine(Reply::Value(read)), None) => {
            (read.version, Some(serial_of(&read.value).ok_or("a value that nobody wrote")?), None)
        }
        (Answer::Machine(Reply::Unknown), None) => (0, None, None),
        (Answer::Machine(Reply::Full), Some(_)) => return Ok(()),
        _ => return Err(format!("the answer {answer:?}")),
    };
    if version < call.floor {
        return Err(format!("the old version {version}"));
    }
    if value.is_some() && versions.iter().any(|(other, known)| *other != version && known.value == value) {
        return Err(format!("a value that was written twice, in version {version}"));
    }
    let known = versions.entry(version).or_default();
    if value.is_some_and(|value| *known.value.get_or_insert(value) != value) {
        return Err(format!("a second value for version {version}"));
    }
    known.replaces = known.replaces.or(replaces);
    let mut pairs = versions.keys().zip(versions.iter().skip(1));
    match pairs.find(|(before, (_, next))| next.replaces.is_some_and(|expected| expected < **before)) {
        Some((before, (next, _))) => Err(format!("a compare-and-set to version {next} that missed version {before}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks writes, each as its floor, the version that it expects, and the version that it got.
    fn history(writes: &[(u64, Option<u64>, u64)]) -> Check {
        let mut versions = BTreeMap::new();
        writes.iter().zip(1..).try_for_each(|(&(floor, expects, version), value)| {
            let call = Call { key: 0, at: Instant::ZERO, is_in_rollout: false, floor, value: Some(value), expects };
            check(&mut versions, &call, &Answer::Machine(Reply::Done(version)))
        })
    }

    #[test]
    fn only_linearizable_histories_pass() {
        assert_eq!(history(&[(0, None, 5), (0, Some(0), 3), (5, Some(5), 9)]), Ok(()));
        assert!(history(&[(0, Some(0), 3), (0, Some(0), 5)]).is_err(), "both replace version 0");
        assert!(history(&[(0, Some(0), 5), (0, None, 3)]).is_err(), "version 3 came between");
        assert!(history(&[(0, None, 5), (5, None, 3)]).is_err(), "the later call is ordered first");
        assert!(history(&[(0, None, 5), (0, None, 5)]).is_err(), "one version has two values");
    }
}
