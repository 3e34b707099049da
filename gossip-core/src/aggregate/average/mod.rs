//! Estimates aggregates by gossip averaging, in clusters too large to replicate every update to every member.
//!
//! The key-value store records which members contribute, but its values may be stale. Members average their current
//! values pairwise, in wall-clock *periods* of [`ROUNDS`] probe intervals. Each member starts a period with its own
//! value and converges on the common average. That result is used to answer queries during the next period. If the
//! store is up to date, no averaging takes place and nothing is sent.

mod exchange;
mod extremes;
mod sums;

use alloc::string::String;
use alloc::vec::Vec;

use gossip_collections::BTreeMap;

use self::exchange::Exchange;
pub use self::extremes::Extremes;
pub(crate) use self::extremes::{MAX_HASHES, MAX_TOP};
pub(crate) use self::sums::MAX_BUCKETS;
pub use self::sums::Sums;
use super::{Contribution, PREFIX, StoredContribution, find};
use crate::budget::Budget;
use crate::identity::NodeId;
use crate::kv::{Kv, KvState, Scope};
use crate::lane::Lane;
use crate::peer::Peer;
use crate::protocol::{Cx, Intents, Source, Target, Urgency};
use crate::time::Instant;
use crate::wire::average::Average;
use crate::wire::{Writer, tag};

/// Number of rounds in an averaging period, each lasting one probe interval. Without packet loss, the error falls below
/// 1e-6 after 26 rounds.
const ROUNDS: u64 = 32;
/// Number of averaging requests sent to an unresponsive peer before choosing another.
const MAX_ATTEMPTS: u8 = 4;
/// Maximum number of unresponsive peers that this node keeps sending averaging requests to.
const MAX_UNRESPONSIVE: usize = 8;
/// The convergence threshold. An averaging result is used only if the members' estimates differ by at most this
/// fraction.
const MAX_GAP: f64 = 0.02;
/// Maximum number of aggregates that are averaged at the same time.
const MAX_RUNS: usize = 16;
/// The memory budget charged for each aggregate that is being averaged, in units of `Budget::rows`. An aggregate is
/// expensive because it stores sums for each peer that it has been averaged with.
const ROWS_PER_RUN: usize = 256;
/// Maximum number of queued packets. A request that is dropped at this limit is retried later.
const MAX_INTENTS: usize = 512;

/// A packet that is queued for sending. It is encoded only when the driver polls for it.
#[derive(Clone, Debug)]
pub(crate) enum Intent {
    Request { name: String, partner: NodeId },
    Response { name: String, requester: NodeId },
}

impl Urgency for Intent {}

/// The averaging state of one aggregate during one period.
#[derive(Debug)]
struct Run {
    exchange: Exchange,
    extremes: Extremes,
    /// The peer whose averaging response is outstanding, and the number of requests sent to it.
    partner: Option<(NodeId, u8)>,
    /// Peers that were sent an averaging request earlier and never responded.
    unresponsive: Vec<NodeId>,
}

/// The estimate of one aggregate at the end of an averaging period.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Averaged {
    pub(crate) sums: Sums,
    pub(crate) extremes: Extremes,
    /// The relative difference between this estimate and those of other members when the period ended.
    pub(crate) gap: f64,
}

impl Averaged {
    /// Whether the result is plausible. A faulty member may have sent sums that no set of values could produce.
    fn is_plausible(&self) -> bool {
        let [count, sum, squares] = self.sums.totals;
        let Extremes { lowest, top, .. } = &self.extremes;
        count > 0.0
            && (sum / count).is_finite()
            && (squares / count).is_finite()
            && top.first().is_some_and(|(highest, _)| lowest <= highest)
    }
}

/// The state of the gossip averaging protocol.
#[derive(Debug)]
pub(crate) struct Averages<P> {
    intents: Intents<P, Intent>,
    /// Local contributions that have not been written to the store yet, each with its Unix time in milliseconds.
    deferred: BTreeMap<String, (f64, u64)>,
    period: u64,
    runs: BTreeMap<String, Run>,
    results: BTreeMap<String, Averaged>,
    /// When the next averaging requests are due. They are sent twice per probe interval.
    turn: Instant,
    is_half: bool,
    /// When this node last searched the store for an unknown aggregate name. This rate-limits the searches.
    searched: Option<Instant>,
}

impl<P: Peer> Averages<P> {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            intents: Intents::new(MAX_INTENTS),
            deferred: BTreeMap::new(),
            period: 0,
            runs: BTreeMap::new(),
            results: BTreeMap::new(),
            turn: now,
            is_half: false,
            searched: None,
        }
    }

    /// Records a local contribution whose write to the store is deferred.
    pub(crate) fn keep(&mut self, name: &str, number: f64, unix_ms: u64) {
        self.deferred.insert(name.into(), (number, unix_ms));
    }

    /// Discards a deferred contribution that has been written or withdrawn.
    pub(crate) fn remove_deferred(&mut self, name: &str) {
        self.deferred.remove(name);
    }

    /// Returns an aggregate's estimate from the last averaging period. There is none if the values in the store were up
    /// to date, because no averaging took place.
    pub(crate) fn result(&self, name: &str) -> Option<&Averaged> {
        self.results.get(name)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        (!self.runs.is_empty()).then_some(self.turn)
    }

    pub(crate) fn poll_intent(&mut self, lane: Lane) -> Option<(Target<P>, Intent)> {
        self.intents.pop(lane)
    }

    pub(crate) fn has_intents(&self) -> bool {
        !self.intents.is_empty()
    }

    /// Starts a period or round if one is due. Returns the name and value of each deferred contribution that the caller
    /// should now write to the store.
    ///
    /// At the start of each period, every member decides at random whether to write its deferred contributions, so that
    /// `kv.exact_aggregates` members do so on average. At all other times, the list is empty.
    pub(crate) fn handle_timeout(&mut self, cx: &mut Cx<'_, P>, kv: &KvState<P>) -> Vec<(String, f64)> {
        let interval = cx.config.membership.probe_interval;
        let period = cx.unix_ms() / (interval.as_millis().max(1) as u64 * ROUNDS);
        let mut outdated = Vec::new();
        if period != self.period {
            self.begin(cx, kv, period);
            let (live, limit) = (cx.table.live().len(), cx.config.kv.exact_aggregates);
            if cx.rng.below(live) < limit {
                outdated.extend(self.deferred.iter().map(|(name, (number, _))| (name.clone(), *number)));
            }
        }
        if !self.runs.is_empty() && cx.now >= self.turn {
            self.turn = cx.now + interval / 2;
            self.is_half = !self.is_half;
            self.ask(cx);
        }
        outdated
    }

    /// Ends the current averaging period, and starts the next for the aggregates whose stored values are out of date.
    fn begin(&mut self, cx: &mut Cx<'_, P>, kv: &KvState<P>, period: u64) {
        let is_next = period == self.period + 1;
        self.period = period;
        self.results.clear();
        for (name, run) in core::mem::take(&mut self.runs) {
            let gap = run.exchange.gap();
            if is_next && gap <= MAX_GAP && run.extremes.is_new {
                let sums = run.exchange.estimate().clone();
                let averaged = Averaged { sums, extremes: run.extremes, gap };
                if averaged.is_plausible() {
                    self.results.insert(name, averaged);
                }
            }
        }
        // Skip the first period after startup, because other members may still be counting this node's previous
        // generation.
        if is_next {
            let names: Vec<String> = self.results.keys().chain(self.deferred.keys()).cloned().collect();
            names.into_iter().for_each(|name| self.start(cx, kv, name));
        }
    }

    pub(crate) fn keep_to(&mut self, budget: &Budget) {
        self.intents.keep_to(budget);
    }

    fn start(&mut self, cx: &mut Cx<'_, P>, kv: &KvState<P>, name: String) {
        if self.runs.contains_key(&name) || self.runs.len() >= MAX_RUNS.min(cx.budget.rows / ROWS_PER_RUN) {
            return;
        }
        if self.runs.is_empty() {
            // Start at a random offset, so that members do not all send simultaneously.
            let interval = cx.config.membership.probe_interval;
            self.turn = cx.now + interval.mul_f64(f64::from(cx.rng.u32() >> 8) / f64::from(1_u32 << 24));
        }
        let (me, deferred) = (*cx.me, self.deferred.get(&name).copied());
        let own =
            deferred.or_else(|| match find(&kv.facade(cx.now), cx.unix_ms(), me.id, &[PREFIX, &name].concat())? {
                StoredContribution { value: Some(Contribution::Number(number)), written, .. } => {
                    Some((number, written))
                }
                _ => None,
            });
        let (sums, extremes) = own.map_or_else(Default::default, |(number, since)| {
            let hash = (cx.hashes.body(&number.to_bits().to_be_bytes()) >> 32) as u32;
            (Sums::of(number), Extremes::of(number, me.id, hash, since, deferred.is_some()))
        });
        self.runs
            .insert(name, Run { exchange: Exchange::new(sums), extremes, partner: None, unresponsive: Vec::new() });
    }

    /// Sends an averaging request for each aggregate.
    ///
    /// If the last request is still unanswered, it is repeated, for up to `MAX_ATTEMPTS` attempts in total. Otherwise,
    /// the request goes to a random peer in the first half of a round, and to a previously unresponsive peer in the
    /// second half. Unresponsive peers are retried because they may already have applied their side of the exchange.
    fn ask(&mut self, cx: &mut Cx<'_, P>) {
        for (name, run) in &mut self.runs {
            let is_live = |id| cx.table.find(id).is_some_and(|row| cx.table.row(row).status.is_live());
            run.exchange.keep(is_live);
            run.unresponsive.retain(|id| is_live(*id));
            if let Some((id, _)) = run.partner.take_if(|(id, attempts)| *attempts == MAX_ATTEMPTS || !is_live(*id)) {
                run.unresponsive.truncate(MAX_UNRESPONSIVE - 1);
                run.unresponsive.push(id);
            }
            let partner = match run.partner {
                Some((id, _)) => id,
                None if self.is_half => {
                    let Some(row) = cx.table.sample(cx.rng, 1, |_| true).first().copied() else { continue };
                    cx.table.row(row).member.id
                }
                None => {
                    let Some(id) = run.unresponsive.first().copied() else { continue };
                    run.unresponsive.rotate_left(1);
                    id
                }
            };
            let Some(row) = cx.table.find(partner) else { continue };
            if self.is_half || run.partner.is_some() {
                run.partner = Some((partner, run.partner.map_or(1, |(_, attempts)| attempts + 1)));
            }
            let to = Target::member(cx.table, row);
            self.intents.push(cx.stats, to, Intent::Request { name: name.clone(), partner });
        }
    }

    /// Handles an averaging request or response.
    pub(crate) fn handle(&mut self, cx: &mut Cx<'_, P>, kv: &KvState<P>, from: &Source<'_, P>, tag: u8, body: &[u8]) {
        let (sender, Ok(average)) = (from.sender.id, Average::read(body)) else {
            cx.stats.aggregates_refused += 1;
            return;
        };
        if average.period != self.period {
            return;
        }
        if !self.runs.contains_key(average.name) {
            if tag != tag::AVERAGE_ASK || !self.is_known(cx, kv, sender, average.name) {
                cx.stats.aggregates_refused += 1;
                return;
            }
            self.start(cx, kv, average.name.into());
        }
        let Some(run) = self.runs.get_mut(average.name) else { return };
        run.extremes.add(&average.extremes);
        if tag == tag::AVERAGE_ASK {
            if run.exchange.answer(sender, average.version, &average.sums) {
                let intent = Intent::Response { name: average.name.into(), requester: sender };
                self.intents.push(cx.stats, Target::answer(from), intent);
            }
        } else {
            run.exchange.take(sender, average.version, average.sums);
            run.partner = run.partner.filter(|(partner, _)| *partner != sender);
            run.unresponsive.retain(|unresponsive| *unresponsive != sender);
        }
    }

    /// Returns whether a live member is known to contribute to the aggregate `name`.
    ///
    /// The sender and this node are checked first. The other members are scanned at most once per probe interval, and
    /// the result is `false` if that scan is skipped.
    fn is_known(&mut self, cx: &Cx<'_, P>, kv: &KvState<P>, sender: NodeId, name: &str) -> bool {
        let (kv, key): (Kv<'_>, _) = (kv.facade(cx.now), [PREFIX, name].concat());
        let contributes = |id| kv.key(Scope::Own(id), key.as_bytes()).is_some();
        if contributes(sender) || contributes(cx.me.id) {
            return true;
        }
        let interval = cx.config.membership.probe_interval;
        if self.searched.is_some_and(|at| cx.now < at + interval) {
            return false;
        }
        self.searched = Some(cx.now);
        cx.table.rows().any(|row| row.status.is_live() && contributes(row.member.id))
    }

    pub(crate) fn write(&self, intent: &Intent, packet: &mut Writer<'_>) {
        let (Intent::Request { name, .. } | Intent::Response { name, .. }) = intent;
        let Some(Run { exchange, extremes, .. }) = self.runs.get(name) else { return };
        let (tag, version, sums) = match intent {
            Intent::Request { partner, .. } => (tag::AVERAGE_ASK, exchange.version(*partner), exchange.estimate()),
            Intent::Response { requester, .. } => {
                let Some(flow) = exchange.sent(*requester) else { return };
                (tag::AVERAGE_ANSWER, flow.version, &flow.total)
            }
        };
        let average = Average { period: self.period, name, version, extremes: extremes.clone(), sums: sums.clone() };
        // If the section does not fit, nothing is sent, and queries fall back to the stored values.
        _ = packet.section(tag, |w| average.write(w));
    }
}
