//! Workload for proposals with a single voter, which approves a quarter of them and rejects another quarter. The rest
//! must expire, but not before their deadlines.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_committee::registry::{Change, ClientNews, Command, Outcome, Reply};
use gossip_committee::{Answer, Ticket};
use gossip_core::Instant;
use gossip_member::Output;

use super::{Check, Cx, Reached, Workload};
use crate::scenario::spec::Work;

/// The decided time follows the clocks of the seats, which may be this much faster than real time.
const HASTE: f64 = 0.02;

/// The text of a proposal is the real time in microseconds before which it must not expire.
#[derive(Default)]
pub(super) struct Proposals {
    /// The calls without an answer: member, life and ticket.
    calls: BTreeSet<(usize, usize, Ticket)>,
}

/// The vote on a proposal, if it gets one.
fn vote_on(id: u64) -> Option<bool> {
    [Some(true), None, Some(false), None][(id % 4) as usize]
}

impl Workload for Proposals {
    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        let time = cx.work_time(work.lasts).as_millis() as u64 + 1000;
        let earliest = cx.stage.now + Duration::from_millis(time).mul_f64(1.0 - HASTE);
        let (text, voters) = (earliest.as_micros().to_string(), vec![cx.facts.ids[node]]);
        let ticket = cx.ask(node, &Command::Propose { text, percent: 100, time, voters });
        ticket.is_some_and(|ticket| self.calls.insert((node, cx.life(node), ticket)))
    }

    fn hear(&mut self, cx: &mut Cx<'_>, node: usize, output: &Output<u64>) -> Check {
        if let Output::Committee(ClientNews::Answer { ticket, answer }) = output
            && self.calls.remove(&(node, cx.life(node), *ticket))
            && let Some(Answer::Machine(Reply::Done(id))) = *answer
            && let Some(yes) = vote_on(id)
        {
            cx.ask(node, &Command::Vote { id, yes, reason: String::new() });
        }
        let Output::Committee(ClientNews::Decided(_, changes)) = output else { return Ok(()) };
        for change in changes {
            if let Change::Poll { id, outcome: outcome @ (Outcome::Accepted | Outcome::Rejected) } = change {
                cx.facts.count(Reached::Vote);
                if vote_on(*id) != Some(*outcome == Outcome::Accepted) {
                    return Err(format!("proposals: number {id} is {outcome:?} after the vote {:?}", vote_on(*id)));
                }
            }
            let Change::Poll { id, outcome: Outcome::Expired } = change else { continue };
            let earliest = cx.committee(node, |it| it.machine()?.polls.get(*id)?.text.parse::<u64>().ok()).flatten();
            let early = earliest.map_or(Duration::ZERO, |micros| Instant::from_micros(micros).since(cx.stage.now));
            if !early.is_zero() {
                return Err(format!("proposals: number {id} expires {early:?} early"));
            }
        }
        Ok(())
    }

    fn pending(&mut self, cx: &mut Cx<'_>) -> Option<String> {
        let open = cx.live().into_iter().find_map(|node| {
            cx.committee(node, |it| {
                let mut polls = it.machine().filter(|_| it.has_vote())?.polls.iter();
                polls.find(|(_, poll)| poll.outcome == Outcome::Open).map(|(id, _)| (node, id))
            })?
        });
        open.filter(|_| cx.can_decide()).map(|(node, id)| format!("proposal {id} is open at n{node}"))
    }
}
