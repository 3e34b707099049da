//! Workload for locks and roles (leader election).
//!
//! Checks that each has at most one holder in real time, that fencing tokens increase, that no lease expires early, and
//! that waiters are served. A holder must keep its lock while other members join and leave.
//!
//! A holder works until it releases the lock or its lease expires. If its member is killed or suspended, it works until
//! the end of the lease, like the slowest command that `gossip lock` allows.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_committee::registry::{self, Change, ClaimId, ClientNews, Held, Name};
use gossip_core::Instant;
use gossip_member::{Output, TIME_TO_STOP};

use super::{Alarm, Check, Cx, Reached, Workload};
use crate::scenario::spec::{Kind, Work};

#[derive(Default)]
pub(super) struct Locks {
    /// The claims that were not released, by member, life and number.
    claims: BTreeMap<(usize, usize, u64), Claim>,
    /// By lock: the token of its last holder.
    tokens: BTreeMap<usize, u64>,
    /// The newest height whose state a member has shown, and the holder and the waiters of each lock in it.
    queues: (u64, BTreeMap<Name, Vec<ClaimId>>),
}

struct Claim {
    lock: usize,
    lasts: Duration,
    /// Once it has held the lock: its id, and the end of its lease in real time.
    hold: Option<(Option<ClaimId>, Instant)>,
}

impl Claim {
    fn holds(&self, now: Instant) -> bool {
        self.hold.is_some_and(|(_, until)| until > now)
    }
}

impl Workload for Locks {
    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        let (lock, life) = (cx.facts.random.below(work.names), cx.life(node));
        if self.claims.range((node, life, 0)..(node, life + 1, 0)).any(|(_, claim)| claim.lock == lock) {
            return true;
        }
        let kind = if lock % 2 == 0 { registry::Kind::Lock } else { registry::Kind::Role };
        let name = Name { kind, text: format!("l{lock}") };
        let claimed = cx.with(node, |services, core, now| services.committee().claim(core, now, name, String::new()));
        let Some(Ok((number, _))) = claimed else { return false };
        self.claims.insert((node, life, number), Claim { lock, lasts: work.lasts, hold: None });
        true
    }

    fn hear(&mut self, cx: &mut Cx<'_>, node: usize, output: &Output<u64>) -> Check {
        let Output::Committee(news) = output else { return Ok(()) };
        let (now, life) = (cx.stage.now, cx.life(node));
        self.check_kept(cx)?;
        self.claims.retain(|(node, life, _), claim| claim.holds(now) || cx.runs(*node, *life));
        let own = self.claims.range((node, life, 0)..(node, life + 1, 0)).map(|((.., number), _)| *number);
        own.collect::<Vec<_>>().into_iter().try_for_each(|number| self.follow(cx, (node, life, number)))?;
        match news {
            ClientNews::Claim { number, held: Held::Ended }
                if self.claims.get(&(node, life, *number)).is_some_and(|claim| claim.hold.is_none()) =>
            {
                self.alarm(cx, node, *number);
            }
            ClientNews::Decided(moment, changes) => {
                self.check_order(cx, node, moment.height)?;
                let has_expired = |id| {
                    changes
                        .iter()
                        .any(|it| matches!(it, Change::Ended { claim, expired: true, .. } if Some(*claim) == id))
                };
                for ((holder, ..), claim) in &self.claims {
                    if let Some((_, until)) = claim.hold.filter(|(id, until)| *until > now && has_expired(*id)) {
                        let early = until.since(now);
                        return Err(format!("locks: the lease of n{holder} for l{} ends {early:?} early", claim.lock));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn alarm(&mut self, cx: &mut Cx<'_>, node: usize, number: u64) {
        self.claims.remove(&(node, cx.life(node), number));
        cx.with(node, |services, core, now| services.committee().release(core, now, number));
    }

    fn stopping(&mut self, cx: &mut Cx<'_>, node: usize) {
        let life = cx.life(node);
        let own = self.claims.range((node, life, 0)..(node, life + 1, 0)).map(|((.., number), _)| *number);
        own.collect::<Vec<_>>().into_iter().for_each(|number| self.alarm(cx, node, number));
        let is_held = self.claims.values().any(|claim| claim.holds(cx.stage.now));
        cx.facts.count_if(is_held && cx.facts.is_rolling, Reached::LockInRollout);
    }

    fn pending(&mut self, cx: &mut Cx<'_>) -> Option<String> {
        let mut claims = self.claims.iter();
        let ((node, ..), claim) = claims.find(|((node, life, _), _)| cx.runs(*node, *life) && cx.must_answer(*node))?;
        Some(format!("n{node} is waiting for l{}", claim.lock))
    }
}

impl Locks {
    /// Fails if a claim has overtaken an earlier one in the queue.
    fn check_order(&mut self, cx: &mut Cx<'_>, node: usize, height: u64) -> Check {
        if height <= self.queues.0 || cx.facts.has_old_log {
            return Ok(());
        }
        let queues = cx.committee(node, |committee| {
            let locks = committee.machine().filter(|_| committee.moment().height == height)?.locks.iter();
            Some(locks.map(|(name, lock)| (name.clone(), lock.claims.iter().map(|it| it.id).collect())).collect())
        });
        let Some(queues) = queues.flatten() else { return Ok(()) };
        let (_, former) = std::mem::replace(&mut self.queues, (height, queues));
        for (name, queue) in &self.queues.1 {
            let Some(before) = former.get(name) else { continue };
            let staying: Vec<ClaimId> = before.iter().copied().filter(|id| queue.contains(id)).collect();
            if !queue.starts_with(&staying) {
                return Err(format!("locks: the queue of {} was {before:?}, and is {queue:?}", name.text));
            }
            cx.facts.count_if(staying.first().is_some_and(|first| *first != before[0]), Reached::WaiterServed);
        }
        Ok(())
    }

    /// Fails if a holder has to stop, because its lease was not renewed in time.
    fn check_kept(&self, cx: &Cx<'_>) -> Check {
        for ((node, life, _), claim) in &self.claims {
            if let Some((_, until)) = claim.hold
                && until < cx.stage.now + TIME_TO_STOP
                && cx.runs(*node, *life)
                && (cx.must_decide(until.min(cx.stage.now)) || cx.pace().is_some())
            {
                return Err(format!("locks: n{node} loses l{} without a fault", claim.lock));
            }
        }
        Ok(())
    }

    /// Records the lease of a claim that its member considers granted.
    fn follow(&mut self, cx: &mut Cx<'_>, key @ (node, _, number): (usize, usize, u64)) -> Check {
        let state = cx.with(node, |services, _, now| {
            let client = services.committee();
            (client.held(number, now), client.valid_until(), client.claim_id(number))
        });
        let Some((Held::Granted(token), Some(until), id)) = state else { return Ok(()) };
        let (now, until, lock) = (cx.stage.now, cx.hosts[node].clock.shared(until), self.claims[&key].lock);
        if until <= now {
            return Ok(());
        }
        let mut others = self.claims.iter().filter(|(other, claim)| **other != key && claim.lock == lock);
        if let Some(((other, ..), _)) = others.find(|(_, claim)| claim.holds(now)) {
            return Err(format!("locks: n{node} and n{other} hold l{lock} at the same time"));
        }
        let Some(claim) = self.claims.get_mut(&key) else { return Ok(()) };
        if claim.hold.replace((id, until)).is_none() {
            if let Some(last) = self.tokens.insert(lock, token).filter(|last| *last >= token) {
                return Err(format!("locks: n{node} holds l{lock} with the token {token}, after {last}"));
            }
            let time = cx.work_time(claim.lasts);
            cx.after(time, node, Alarm::Workload(Kind::Lock, number));
        }
        Ok(())
    }
}
