//! Workload that writes and deletes a new agreed (linearizable) key in each call. No later read may find the key.

use std::collections::BTreeMap;

use gossip_committee::registry::{ClientNews, Command, Condition, Reply};
use gossip_committee::{Answer, Ticket};
use gossip_member::Output;

use super::{Check, Cx, Reached, Workload};
use crate::scenario::spec::Work;

#[derive(Default)]
pub(super) struct Deletes {
    /// The calls without an answer, by member, life and ticket.
    calls: BTreeMap<(usize, usize, Ticket), (Step, String)>,
    deleted: Vec<String>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Write,
    Delete,
    Read,
}

impl Deletes {
    fn call(&mut self, cx: &mut Cx<'_>, node: usize, step: Step, key: String) -> bool {
        let write = |value| Command::Write { key: key.clone(), value, condition: Condition::Always };
        let ticket = match step {
            Step::Write => cx.ask(node, &write(Some(b"v".to_vec()))),
            Step::Delete => cx.ask(node, &write(None)),
            Step::Read => {
                cx.with(node, |services, core, now| services.committee().read(core, now, &key).ok()).flatten()
            }
        };
        ticket.map(|ticket| self.calls.insert((node, cx.life(node), ticket), (step, key))).is_some()
    }
}

impl Workload for Deletes {
    fn act(&mut self, cx: &mut Cx<'_>, node: usize, _: &Work) -> bool {
        if !self.deleted.is_empty() {
            let key = self.deleted[cx.facts.random.below(self.deleted.len())].clone();
            self.call(cx, node, Step::Read, key);
        }
        let key = format!("d{}", cx.serial());
        self.call(cx, node, Step::Write, key)
    }

    fn hear(&mut self, cx: &mut Cx<'_>, node: usize, output: &Output<u64>) -> Check {
        let (ticket, answer) = match output {
            Output::Committee(ClientNews::Answer { ticket, answer }) => (ticket, answer.as_ref()),
            Output::Committee(ClientNews::Refused { ticket, .. }) => (ticket, None),
            _ => return Ok(()),
        };
        let Some(((step, key), answer)) = self.calls.remove(&(node, cx.life(node), *ticket)).zip(answer) else {
            return Ok(());
        };
        // Stale logs and restores can roll decisions back.
        if cx.facts.has_old_log || !cx.facts.replaced.is_empty() {
            return Ok(());
        }
        match (step, answer) {
            (Step::Write, Answer::Machine(Reply::Done(_))) => _ = self.call(cx, node, Step::Delete, key),
            (Step::Write, Answer::Machine(Reply::Full)) => {}
            (Step::Delete, Answer::Machine(Reply::Done(_))) => self.deleted.push(key),
            (Step::Read, Answer::Machine(Reply::Unknown)) => cx.facts.count(Reached::ReadOfDeleted),
            _ => return Err(format!("agreed: n{node} got {answer:?} for the {step:?} of {key}")),
        }
        Ok(())
    }

    fn pending(&mut self, cx: &mut Cx<'_>) -> Option<String> {
        self.calls.retain(|(node, life, _), _| cx.runs(*node, *life));
        let ((node, ..), (step, key)) = self.calls.iter().find(|((node, ..), _)| cx.must_answer(*node))?;
        Some(format!("n{node} has received no response to the {step:?} of {key}"))
    }
}
