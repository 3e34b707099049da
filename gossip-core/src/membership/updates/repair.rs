//! Anti-entropy of the member table, for updates that gossip missed. Two members whose fingerprints differ find the
//! buckets that differ, and exchange their records.
//!
//! Packets may be lost. No state of a conversation is kept, so a lost packet costs one more round.

use core::time::Duration;

use gossip_collections::{SmallVec, backoff};

use crate::config::MembershipConfig;
use crate::membership::table::buckets::LOG_BUCKETS;
use crate::membership::table::row::MemberIndex;
use crate::membership::{Applied, Intent, Membership, Table};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::time::Instant;
use crate::wire::membership::{Section, TableDigest, TablePage};
use crate::wire::{NoSpace, Writer, tag};

/// Maximum number of runs of differing buckets answered at a time, and of packets for each run.
const MAX_RUNS: usize = 4;
const PAGES_PER_RUN: u8 = 2;
/// A digest comes from a joiner if this node knows more members than this for each of its buckets.
const JOINERS_BUCKET: usize = 64;
/// Number of times that a joiner asks for missing members, before it relies on fingerprints that differ.
const CATCH_UP_TRIES: u8 = 24;
/// Number of records, about two datagrams' worth, above which a transfer may take the stream lane.
const LARGE: usize = 64;
/// Maximum number of members that get a part of the table in a period. In a cluster that just forms, everybody asks the
/// few members that are known already, and their uplinks have to carry answers to probes, too.
const MAX_SERVED: u32 = 5;
const PERIOD: Duration = Duration::from_millis(250);
/// Number of records at which the answer to a page ends.
const MAX_CORRECTIONS: usize = 128;

/// Number of comparisons without a change of the table after which the pause between two doubles, and how often it does.
/// The tables may differ for good, as when one of them is full.
const BRISK_COMPARISONS: u8 = 8;
const MAX_DOUBLINGS: u8 = 7;

/// A part of the table to send.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PageIntent {
    pub(in crate::membership) first: u32,
    pub(in crate::membership) last: u32,
    pub(in crate::membership) answer: bool,
    /// Maximum number of packets.
    pub(in crate::membership) pages: u8,
}

/// The peer to compare the table with next, and the time.
#[derive(Debug)]
pub(in crate::membership) struct Repair<P> {
    with: Option<P>,
    at: Option<Instant>,
    last: Instant,
    /// Number of live members that a contact knew, and how often members are still asked for the missing ones.
    expected: usize,
    tries: u8,
    told: Instant,
    pages: u16,
    /// Number of comparisons since the table last changed, and its fingerprint then.
    fruitless: u8,
    fingerprint: u32,
    /// Number of members served in the period that began then.
    served: (Instant, u32),
}

impl<P: Peer> Repair<P> {
    pub(in crate::membership) fn new(now: Instant) -> Self {
        Self {
            with: None,
            at: None,
            last: now,
            expected: 0,
            tries: 0,
            told: now,
            pages: 0,
            fruitless: 0,
            fingerprint: 0,
            served: (now, 0),
        }
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.at
    }

    /// Schedules a comparison with a peer whose fingerprint differs. It takes place soon, at a random time: usually the
    /// missing updates are still on their way, and both ends would ask at once.
    pub(in crate::membership) fn mismatch(&mut self, cx: &mut Cx<'_, P>, peer: &P) {
        let interval = cx.config.membership.sync_pause();
        let has_changed = core::mem::replace(&mut self.fingerprint, cx.table.fingerprint()) != self.fingerprint;
        if has_changed || cx.now.since(self.last) > backoff(interval * 2, MAX_DOUBLINGS, MAX_DOUBLINGS) {
            self.fruitless = 0;
        }
        if self.is_backing_off() && cx.now < self.last + self.back_off(interval) {
            return;
        }

        self.with = Some(peer.clone());
        let jitter = Duration::from_micros(cx.rng.below(interval.as_micros() as usize / 2) as u64);
        self.at.get_or_insert_with(|| cx.now.max(self.last + interval) + jitter);
    }

    fn is_backing_off(&self) -> bool {
        self.fruitless > BRISK_COMPARISONS
    }

    /// Lengthens a pause while comparisons bring nothing.
    fn back_off(&self, pause: Duration) -> Duration {
        backoff(pause, self.fruitless.saturating_sub(BRISK_COMPARISONS), MAX_DOUBLINGS)
    }

    /// Ends the backoff, because a comparison has shown a difference that further ones will mend.
    pub(in crate::membership) fn expect_progress(&mut self) {
        self.fruitless = 0;
    }

    /// Begins to ask random members for missing ones, soon and often, after a contact with `expected` members let this
    /// node in. So the contact need not send the whole table to each joiner.
    pub(in crate::membership) fn catch_up(&mut self, now: Instant, config: &MembershipConfig, expected: usize) {
        (self.expected, self.tries) = (expected, CATCH_UP_TRIES);
        self.at = Some(now + config.sync_pause() / 4);
    }

    fn is_catching_up(&self) -> bool {
        self.tries > 0
    }

    /// Returns the number of live members that failure detection assumes.
    ///
    /// A joiner that has only ever known its contact uses the count from WELCOME. Otherwise it would take itself for
    /// one of two members, and declare the contact down without waiting for other observers.
    pub(in crate::membership) fn estimated_live(&self, table: &Table<P>) -> usize {
        let reported = if table.peak() <= 2 { self.expected } else { 0 };
        table.live().len().max(reported)
    }

    /// Whether to send the latest changes to a peer whose fingerprint differs, because it most likely lacks them.
    pub(in crate::membership) fn may_tell_newest(&mut self, now: Instant, interval: Duration) -> bool {
        let may = now.since(self.told) >= self.back_off(interval);
        if may {
            self.told = now;
        }
        may
    }

    /// Whether another member may get a part of the table. If not, it asks somebody else soon.
    pub(in crate::membership) fn may_serve(&mut self, now: Instant) -> bool {
        if now >= self.served.0 + PERIOD {
            self.served = (now, 0);
        }
        self.served.1 += 1;
        self.served.1 <= MAX_SERVED
    }

    /// Returns the number of the next page. Numbers repeat, so a member may have this one from an old page. Its record
    /// is then left out of this answer, but not of the next.
    fn number_page(&mut self) -> u16 {
        self.pages = self.pages.wrapping_add(1).max(1);
        self.pages
    }

    /// Returns the peer to compare with if it is time, or `Some(None)` for a random one.
    fn due(&mut self, now: Instant, config: &MembershipConfig, live: usize) -> Option<Option<P>> {
        self.at.filter(|at| *at <= now)?;
        self.at = None;
        self.last = now;
        self.tries = self.tries.saturating_sub(1);
        if self.tries > 0 && live + live / 8 < self.expected {
            self.at = Some(now + config.sync_pause() / 4);
            return Some(None);
        }
        self.tries = 0;
        self.fruitless = self.fruitless.saturating_add(1);
        Some(self.with.take())
    }
}

impl<P: Peer> Membership<P> {
    /// Sends a digest when it is time for one.
    pub(in crate::membership) fn repair(&mut self, cx: &mut Cx<'_, P>) {
        let live = cx.table.live().len();
        let was_catching_up = self.repair.is_catching_up();
        let Some(with) = self.repair.due(cx.now, &cx.config.membership, live) else { return };
        if was_catching_up && !self.repair.is_catching_up() {
            // In a rolling restart the others soon forget who has left.
            self.ask_about_former_members(cx);
        }
        let partner = || self.random_partner(cx).map(|index| cx.table.row(index).addr.clone());
        if let Some(peer) = with.or_else(partner) {
            cx.stats.table_syncs += 1;
            self.intents.push(cx.stats, Target::to(peer), Intent::Digest);
        }
    }

    /// Picks a member to ask for missing ones. A joiner does not know the relays of members behind NAT yet, so it
    /// prefers those that have responded to it.
    fn random_partner(&self, cx: &mut Cx<'_, P>) -> Option<MemberIndex> {
        let responder = cx.table.paths.connectivity.uses_relays().then(|| self.responders.random(cx.rng)).flatten();
        let responder = responder.filter(|index| cx.table.live_row(*index).is_some());
        responder.or_else(|| cx.table.sample(cx.rng, 1, |_| true).first().copied())
    }

    /// Writes a digest with about eight members per bucket.
    pub(in crate::membership) fn write_digest(&self, cx: &Cx<'_, P>, packet: &mut Writer<'_>) {
        let buckets = (cx.table.live().len() / 8).next_power_of_two();
        let log_buckets = (buckets.ilog2() as u8).min(LOG_BUCKETS);
        let hashes: SmallVec<[u8; 3 << LOG_BUCKETS]> = cx.table.bucket_sums(log_buckets).flatten().collect();
        let section = Section::<P>::TableDigest(TableDigest { log_buckets, hashes: &hashes });
        _ = packet.section(section.tag(), |w| section.write(w));
    }

    pub(in crate::membership) fn handle_digest(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        digest: TableDigest<'_>,
    ) {
        if !from.is_known() || !self.is_running() {
            return;
        }
        let mine = cx.table.bucket_sums(digest.log_buckets);
        let differs: SmallVec<[bool; 1 << LOG_BUCKETS]> =
            mine.zip(digest.hashes.chunks(3)).map(|(mine, theirs)| mine != theirs).collect();
        let width = 1_u64 << (32 - digest.log_buckets);
        let start = cx.rng.below(differs.len());
        let mut runs = 0;
        let mut at = 0;
        // A joiner asks many members, so one page from each is enough.
        let joins = cx.table.live().len() > JOINERS_BUCKET << digest.log_buckets;
        let (most, pages) = if joins { (1, 1) } else { (MAX_RUNS, PAGES_PER_RUN) };
        if !self.repair.may_serve(cx.now) {
            return;
        }
        while at < differs.len() && runs < most {
            // A run ends at the end of the table, where the walk continues at the front.
            let first = (start + at) % differs.len();
            let len = differs[first..].iter().take(differs.len() - at).take_while(|differs| **differs).count();
            if len > 0 {
                let page = PageIntent {
                    first: (first as u64 * width) as u32,
                    last: ((first + len) as u64 * width - 1) as u32,
                    answer: true,
                    pages,
                };
                let records = cx.table.live().len() * len / differs.len();
                let to = from.addr.clone();
                let to = if records > LARGE { Target::preferring_stream(cx, to) } else { Target::to(to) };
                self.intents.push(cx.stats, to, Intent::Page(page));
                runs += 1;
            }
            at += len.max(1);
        }
    }

    /// Writes as much of a part of the table as fits, and queues the rest.
    pub(in crate::membership) fn write_page(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Target<P>,
        page: PageIntent,
        packet: &mut Writer<'_>,
    ) {
        let (found, covered) = cx.table.range(page.first, page.last, packet.room() / 20);
        let mut last = covered;
        let section = packet.section(tag::TABLE_PAGE, |w| {
            w.u8(u8::from(page.answer))?;
            w.u32(page.first)?;
            let last_at = w.position();
            w.u32(last)?;
            let mut members = found.iter();
            let written = w.items(|w| {
                let Some(index) = members.next() else { return Ok(false) };
                self.write_record(cx.table, *index, w).map(|()| true)
            });
            if let Some(next) = found.get(written) {
                last = cx.table.position(*next).saturating_sub(1).max(page.first);
                w.patch(last_at, &last.to_be_bytes());
            }
            if written == 0 && !found.is_empty() { Err(NoSpace) } else { Ok(()) }
        });
        if section.is_err() {
            return;
        }
        if last < page.last && page.pages > 1 {
            let rest = PageIntent { first: last + 1, pages: page.pages - 1, ..page };
            self.intents.push(cx.stats, to.clone(), Intent::Page(rest));
        }
    }

    /// Merges a page into the table, and answers with the records that are missing or older there.
    pub(in crate::membership) fn handle_page(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        page: &TablePage<'_, P>,
    ) {
        let number = self.repair.number_page();
        let mut better: SmallVec<[MemberIndex; 4]> = SmallVec::new();
        let catching_up = self.repair.is_catching_up();
        for record in page.records.iter() {
            let unknown = cx.table.find(record.member.id).is_none();
            let applied = self.apply(cx, &record, false);
            let Some(index) = cx.table.find(record.member.id) else { continue };
            if catching_up && unknown {
                // Only this node lacked the member, so there is nothing to spread.
                self.updates.remove(index);
            }
            if applied == Applied::Older && self.may_correct(cx, from, index) {
                better.push(index);
            }
            cx.table.notes_mut(index).page = number;
        }
        if !page.answer || !from.is_known() || !self.is_running() {
            return;
        }
        let mut first = page.first;
        while better.len() < MAX_CORRECTIONS {
            let (mine, covered) = cx.table.range(first, page.last, MAX_CORRECTIONS);
            better.extend(mine.into_iter().filter(|index| cx.table.notes(*index).page != number));
            if covered >= page.last {
                break;
            }
            first = covered + 1;
        }
        if !better.is_empty() {
            let to = from.addr.clone();
            let to = if better.len() > LARGE { Target::preferring_stream(cx, to) } else { Target::to(to) };
            self.intents.push(cx.stats, to, Intent::Records(better));
        }
    }
}
