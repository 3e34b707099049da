//! Verdicts by quorum, similar to Rapid (Suresh et al., ATC 2018 §4.1). A member that gets no answer notifies only the
//! observers of the suspect, and each of them pings the suspect itself. When enough of them got no answer for long
//! enough, one announces the verdict. Others ping the suspect before they believe it. An answer to any member ends the
//! suspicion.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::allowance::Allowance;
use super::checks::{Check, Claimed, Stage};
use super::observers::{self, MAX_RANKED};
use crate::config::Safeguard;
use crate::event::MemberChange;
use crate::identity::Identity;
use crate::membership::table::row::{ME, MemberIndex};
use crate::membership::{Intent, Membership, Status};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::wire::membership::{Claim, Suspicion};

/// Number of pings that a suspect gets in quick succession. After that it gets one per period.
const BRISK_PINGS: u8 = 24;

impl<P: Peer> Membership<P> {
    /// How long the member may be silent: as configured, adapted to refutations, queues, loss and its round trip.
    pub(in crate::membership) fn patience(&self, cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
        let config = &cx.config.membership;
        let patience = cx.table.notes(index).lenience().patience(cx.now, &config.suspicion);
        cx.table.loss.stretch(patience.max(cx.uplink.least_patience(cx.now))) + self.slowness(cx, index)
    }

    /// How much longer than `probe_timeout` an answer of the member may take.
    fn slowness(&self, cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
        self.patience_for_ack(cx, index).saturating_sub(cx.config.membership.probe_timeout)
    }

    /// Suspects a member that does not answer although others do.
    pub(in crate::membership) fn suspect(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        check.stage = Stage::Suspected;
        cx.stats.probes_failed += 1;
        cx.stats.suspicions += 1;
        cx.table.set_doubt(index, true);
        self.tell(cx, index, MemberChange::Suspect);
        self.next_round(cx, index);
    }

    /// Takes the next step against a suspect: decides, or pings it again and notifies its observers.
    pub(super) fn next_round(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        let ranked = observers::ranked(cx.table, index, MAX_RANKED);
        let (me, config, patience) = (cx.me.id, &cx.config.membership, self.patience(cx, index));
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        check.case().ranked = ranked;
        check.case().accuse(cx.now, cx.table, me, patience);
        if self.speaks(cx, index) {
            return self.clear(cx, index, true);
        }
        if self.decide(cx, index) {
            return;
        }
        self.ping(cx, index, None);
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        let tenths = |time: Duration| u8::try_from(time.as_millis() / 100).unwrap_or(u8::MAX);
        let silent = cx.now.since(check.since);
        let suspicion = Suspicion { suspect: check.member, age: tenths(silent), patience: tenths(patience) };
        let case = check.case();
        let brisk = case.pings < BRISK_PINGS;
        // The observers are notified first to make them ping, then while too few confirmed, and before the decision.
        let settled = case.accusers.len() >= case.needed(&config.suspicion);
        let soon = silent + config.probe_interval >= patience;
        if case.pings == 0 || (case.pings % 4 == 0 || !brisk) && (soon || !settled) {
            case.spares = case.spares.saturating_add(u8::from(!settled));
            for observer in case.to_tell(&config.suspicion, cx.table).iter().filter(|observer| **observer != ME) {
                let to = Target::member(cx.table, *observer);
                self.intents.push(cx.stats, to, Intent::Suspicion(suspicion));
            }
        }
        case.pings = case.pings.saturating_add(1);
        let pause = if brisk { config.probe_interval / 4 } else { config.probe_interval };
        let decision = check.since + patience;
        let next = cx.now + pause;
        check.until = if decision > cx.now { next.min(decision) } else { next };
        let until = check.until;
        self.checks.wake(until);
    }

    /// Declares the member down if it has been silent for long enough towards enough observers. Returns whether it did.
    fn decide(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) -> bool {
        let config = &cx.config.membership.suspicion;
        let patience = self.patience(cx, index);
        let Some(Check { stage: Stage::Suspected, since, attempts, case: Some(case), .. }) =
            self.checks.get(cx.table, index)
        else {
            return false;
        };
        // An observer that still gets no answer repeats its suspicion within this time.
        let slowness = self.slowness(cx, index);
        let validity = cx.config.membership.probe_interval * 5 / 2 + slowness;
        let silent = cx.now.since(*since);
        let confirmed = case.confirmed(cx.now, cx.table, validity, silent);
        let enough = !cx.config.keeps(Safeguard::Confirmations) || confirmed.len() >= case.needed(config);
        let enough = enough && silent >= patience && *attempts >= cx.table.loss.unlikely();
        let accused = case.accusers.first().map(|accuser| accuser.by);
        if !enough || self.would_be_alone(cx) {
            return false;
        }
        self.declare_down(cx, index, accused, confirmed);
        true
    }

    /// Handles a claim that a member is down or has left. It is believed if the member does not answer here either.
    pub(in crate::membership) fn hear_claim(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, claimed: Claimed) {
        if self.checks.get(cx.table, index).is_none() {
            self.ask(cx, index, None);
        }
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        if check.stage == Stage::Suspected {
            return self.believe(cx, index, claimed);
        }
        if check.claim.is_none() {
            check.claim = Some(claimed);
            cx.stats.claims += 1;
            self.hurry(cx, index);
            // The claim is passed on at once, unless many proved false. Receivers drop it if the member answers.
            if !self.wariness.is_wary(cx.now) {
                self.spread(cx, index);
            }
        }
    }

    /// Speeds up the check of a member that others report down: its remaining pings follow soon.
    fn hurry(&mut self, cx: &Cx<'_, P>, index: MemberIndex) {
        let soon = cx.now + self.spacing(cx, index);
        if let Some(check) = self.checks.get_mut(cx.table, index) {
            (check.stage, check.until) = (Stage::Direct, check.until.min(soon));
            self.checks.wake(soon);
        }
    }

    pub(super) fn believe(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, claimed: Claimed) {
        let case = self.checks.close(cx.table, index).and_then(|check| check.case);
        if claimed.claim != Claim::Left && self.would_be_alone(cx) {
            if cx.table.row(index).status == Status::Suspect {
                cx.table.set_doubt(index, false);
                self.tell(cx, index, MemberChange::Up);
            }
            return;
        }
        self.enter(cx, index, claimed);
        if let (Some(case), Some(verdict)) = (case, cx.table.notes_mut(index).verdict_mut()) {
            verdict.accused = case.accusers.first().map(|accuser| accuser.by);
            verdict.confirmed = case.accusers.iter().map(|accuser| accuser.by).collect();
        }
    }

    /// Ends the check of a member that is alive. If its answer is fresh, all accusers and notified observers get a
    /// VETO. An answer that was read late says nothing about the present.
    pub(in crate::membership) fn clear(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, fresh: bool) {
        let Some(check) = self.checks.close(cx.table, index) else { return };
        if check.claim.is_some() {
            self.updates.remove(index);
            cx.stats.claims_dismissed += 1;
            self.wariness.dismissed(cx.now);
            cx.table.notes_mut(index).trouble_mut().dismissed = fresh.then_some(cx.now);
        }
        self.acquit(cx, index, &check);
        let Some(case) = check.case.filter(|_| fresh) else { return };
        let told = if case.pings > 0 { case.to_tell(&cx.config.membership.suspicion, cx.table) } else { &[] };
        let mut concerned: SmallVec<[MemberIndex; 16]> = told.iter().copied().collect();
        concerned.extend(case.accusers.iter().filter_map(|accuser| cx.table.find(accuser.by)));
        concerned.sort_unstable();
        concerned.dedup();
        for at in concerned.into_iter().filter(|at| *at != ME) {
            if let Some(row) = cx.table.get(at) {
                self.intents.push(cx.stats, Target::to(row.addr.clone()), Intent::Veto(check.member));
            }
        }
    }

    fn acquit(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, check: &Check) {
        if check.stage != Stage::Suspected || !cx.table.row(index).status.is_live() {
            return;
        }
        if cx.now.since(check.since) * 2 >= self.patience(cx, index) {
            cx.table.notes_mut(index).trouble_mut().lenience.refuted(cx.now);
        }
        cx.table.set_doubt(index, false);
        self.tell(cx, index, MemberChange::Up);
    }

    /// Handles a report that a suspect did not answer another member. Only the suspect's observers follow it up.
    pub(in crate::membership) fn handle_suspicion(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        suspicion: Suspicion,
    ) {
        if !from.is_known() || !self.is_running() {
            return;
        }
        let to = Target::to(from.addr.clone());
        if suspicion.suspect == *cx.me {
            if Self::heeds(cx, from) {
                self.intents.push(cx.stats, to, Intent::Veto(suspicion.suspect));
            }
            return;
        }
        let Some(index) = cx.table.find(suspicion.suspect.id) else { return };
        let row = cx.table.row(index);
        if row.member != suspicion.suspect || !row.status.is_live() {
            if Self::heeds(cx, from) {
                self.intents.push(cx.stats, to, Intent::Records(SmallVec::from_slice(&[index])));
            }
            return;
        }
        if self.checks.get(cx.table, index).is_none_or(|check| check.case.is_none()) {
            let ranked = observers::ranked(cx.table, index, MAX_RANKED);
            if !ranked.contains(&ME) {
                return;
            }
            if self.checks.get(cx.table, index).is_none() {
                if !Self::heeds(cx, from) {
                    return;
                }
                self.ask(cx, index, None);
                // The accuser has asked helpers already. On a slow path there is no time to begin with direct pings.
                if self.patience_for_ack(cx, index) > cx.config.membership.probe_timeout / 4 {
                    self.ask_helpers(cx, index);
                }
            }
            let Some(check) = self.checks.get_mut(cx.table, index) else { return };
            check.case().ranked = ranked;
        }
        // This node slept, so the report may be old. It is a reason to ping the suspect, but no confirmation.
        if cx.now < self.waking_until {
            return;
        }
        // A confirmation counts only if it comes from the accuser's own address.
        let by_itself = |row: MemberIndex| {
            let row = cx.table.row(row);
            row.member == from.sender && row.addr == *from.addr
        };
        if !from.row.is_some_and(by_itself) {
            return;
        }
        let patience = self.patience(cx, index);
        let lenience = cx.table.notes(index).lenience();
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        // Reports of others account for at most half of the time that the suspect may be silent.
        let age = Duration::from_millis(u64::from(suspicion.age) * 100).min(patience / 2);
        let silent_since = cx.now.saturating_sub(age);
        // An accuser that has missed the suspect's last return counts an earlier silence, too.
        if !lenience.was_refuted_after(silent_since) {
            check.since = check.since.min(silent_since);
        }
        let theirs = Duration::from_millis(u64::from(suspicion.patience) * 100);
        // The decision waits for the next ping, because a node that slept reads many old reports at once.
        check.case().accuse(cx.now, cx.table, from.sender.id, theirs);
    }

    /// Whether a suspicion from this address may cause a packet. Each member has an allowance.
    fn heeds(cx: &mut Cx<'_, P>, from: &Source<'_, P>) -> bool {
        let accuser = cx.table.find_addr(from.addr).or(from.row).unwrap_or(ME);
        cx.table.notes_mut(accuser).trouble_mut().suspicions.take(cx.now, Allowance::SUSPICIONS)
    }

    /// Handles a report that a suspected member answered somebody else.
    pub(in crate::membership) fn handle_veto(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, member: Identity) {
        if !from.is_known() || !cx.config.keeps(Safeguard::Veto) {
            return;
        }
        let Some(index) = cx.table.find(member.id) else { return };
        if self.checks.get(cx.table, index).is_some_and(|check| check.member == member && check.case.is_some()) {
            cx.stats.vetoes += 1;
            self.clear(cx, index, false);
        }
    }
}
