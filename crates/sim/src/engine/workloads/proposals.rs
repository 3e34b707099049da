//! Proposals on which nobody votes. Each expires, and none before its time.

use std::time::Duration;

use gossip_committee::registry::{Change, ClientNews, Command, Outcome};
use gossip_core::Instant;
use gossip_member::Output;

use super::{Check, Cx, Workload};
use crate::scenario::spec::Work;

/// The decided time follows the clocks of the seats, which may be this much faster than real time.
const HASTE: f64 = 0.02;

/// The text of a proposal is the real time in microseconds before which it must not expire.
#[derive(Default)]
pub(super) struct Proposals;

impl Workload for Proposals {
    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        let time = cx.work_time(work.lasts).as_millis() as u64 + 1000;
        let earliest = cx.stage.now + Duration::from_millis(time).mul_f64(1.0 - HASTE);
        let (text, voters) = (earliest.as_micros().to_string(), vec![cx.facts.ids[node]]);
        cx.ask(node, &Command::Propose { text, percent: 100, time, voters }).is_some()
    }

    fn hear(&mut self, cx: &mut Cx<'_>, node: usize, output: &Output<u64>) -> Check {
        let Output::Committee(ClientNews::Decided(_, changes)) = output else { return Ok(()) };
        for change in changes {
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
