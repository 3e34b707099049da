//! Anti-entropy. Two members whose fingerprints differ compare their causal contexts page by page. Each sends what is
//! left of the writes that the other has not seen. A delta may be cut anywhere: it is complete for the range of
//! versions that it names.

use alloc::vec::Vec;

use gossip_collections::SmallVec;
use gossip_crdt::Dot;

use super::news::Refused;
use super::pull::Span;
use crate::identity::Identity;
use crate::kv::data::context::{encode_beyond, max_writers, missing};
use crate::kv::data::item::Item;
use crate::kv::data::join::Joined;
use crate::kv::data::key::Key;
use crate::kv::sending::push::with_entry;
use crate::kv::{Intent, KvState};
use crate::lane::Lane;
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::time::Instant;
use crate::wire::kv::{ContextPage, Delta, Entry, Previous, Seen, State};
use crate::wire::{Item as _, NoSpace, Writer, tag};

/// Maximum number of datagrams that answer a page. `FRAMES_PER_PAGE` is the same for frames of the stream lane.
pub(in crate::kv) const PACKETS_PER_PAGE: u8 = 12;
const FRAMES_PER_PAGE: u8 = 4;
/// Number of versions up to which a difference is small. About as many fit into the datagrams that answer a page.
const MANY_VERSIONS: u64 = 64;
/// Maximum number of bytes in a page for the writes of one writer that were seen beyond a hole.
pub(in crate::kv) const MAX_BEYOND: usize = 96;
/// Number of differing pages after which the keys are compared as well.
const LOOK_CLOSER: u32 = 16;
/// Maximum number of ranges that answer a page.
pub(in crate::kv) const MAX_RANGES: usize = 128;

/// A writer, and the first and last of its versions, both included.
pub(crate) type Range = (Identity, u64, u64);

/// Ranges of versions to send.
#[derive(Clone, Debug)]
pub(crate) struct DeltaIntent {
    pub(in crate::kv) ranges: SmallVec<[Range; 2]>,
    /// Maximum number of packets.
    pub(in crate::kv) packets: u8,
    /// Whether the receiver lacks more than these ranges.
    pub(in crate::kv) more: bool,
}

impl<P: Peer> KvState<P> {
    /// Writes a page of the context.
    pub(in crate::kv) fn write_context(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Target<P>,
        (span, reply): (Span, bool),
        packet: &mut Writer<'_>,
    ) {
        let mut writers = self.context.writers_after(span.after).peekable();
        let fingerprints = (self.context.fingerprint(), self.store.fingerprint_of_all());
        let (mut last, mut is_cut) = (None, false);
        let written = packet.section(tag::KV_CONTEXT, |w| {
            let (flags_at, flags) = ContextPage::write_range(w, fingerprints, span.after, reply)?;
            w.items(|w| {
                let is_over = last.zip(span.through).is_some_and(|(last, through)| last >= through);
                let Some((writer, runs)) = writers.peek().filter(|_| !is_over) else { return Ok(false) };
                let through = self.context.through(*writer);
                let beyond = encode_beyond(runs, through, MAX_BEYOND);
                Seen::new(*writer, through, &beyond).write(w)?;
                last = writers.next().map(|(writer, _)| writer);
                Ok(true)
            });
            is_cut = writers.peek().is_some();
            if !is_cut {
                return Ok(());
            }
            if last.is_none() {
                return Err(NoSpace);
            }
            w.patch(flags_at, &[flags | ContextPage::CUT]);
            Ok(())
        });
        drop(writers);
        if let Some(last) = last.filter(|_| is_cut && written.is_ok() && span.through.is_none()) {
            self.note_cut(cx, to, last, reply);
        }
    }

    pub(in crate::kv) fn handle_context(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, page: ContextPage<'_>) {
        self.note_page(from.addr);
        if page.fingerprints.1 == self.store.fingerprint_of_all() {
            self.take_context(cx, from, page);
            return;
        }
        let mut theirs = page.writers.iter().peekable();
        let end = if page.cut { page.writers.iter().last().map(|seen| seen.writer) } else { None };
        self.withdraw_answers(from.addr, Span { after: page.after, through: end });
        let mut ranges: SmallVec<[Range; 2]> = SmallVec::new();
        let size = |runs: &[(u64, u64)]| runs.iter().fold(0_u64, |sum, run| sum.saturating_add(run.1 - run.0 + 1));
        // The number of writes that are missing here, and the first and last of their writers.
        let (mut lacking, mut lacks, mut more) = (0_u64, None, false);
        let mut lack = |writer: Identity, runs: &[(u64, u64)]| {
            if !runs.is_empty() {
                lacking = lacking.saturating_add(size(runs));
                let (first, last) = lacks.unwrap_or((writer, writer));
                lacks = Some((writer.min(first), writer.max(last)));
            }
        };
        let runs_of = |seen: Seen<'_>| seen.runs().collect::<SmallVec<[(u64, u64); 4]>>();
        let mine =
            self.context.writers_after(page.after).take_while(|(writer, _)| end.is_none_or(|end| *writer <= end));
        for (writer, runs) in mine {
            // Writers that only the other member knows come before this one.
            while let Some(seen) = theirs.next_if(|seen| seen.writer < writer) {
                lack(seen.writer, &runs_of(seen));
            }
            let seen = theirs.next_if(|seen| seen.writer == writer);
            let seen: SmallVec<[(u64, u64); 4]> = seen.iter().flat_map(Seen::runs).collect();
            lack(writer, &missing(&seen, runs.iter().copied()));
            for (first, last) in missing(runs, seen.into_iter()) {
                more |= ranges.len() == MAX_RANGES;
                if ranges.len() < MAX_RANGES {
                    ranges.push((writer, first, last));
                }
            }
        }
        theirs.for_each(|seen| lack(seen.writer, &runs_of(seen)));
        let versions = ranges.iter().fold(0_u64, |sum, (_, first, last)| sum.saturating_add(last - first + 1));
        // If both have seen the same but hold different entries, one of them has lost something. Contexts are rarely
        // equal under constant writes, so compare now and then as well, but not while one side still lacks many
        // versions.
        if lacking.max(versions) <= MANY_VERSIONS {
            self.mismatches = self.mismatches.wrapping_add(1);
            // The difference is in other pages, of which there may be many.
            let is_elsewhere = lacking + versions == 0 && (page.cut || page.after.is_some());
            let is_same = page.fingerprints.0 == self.context.fingerprint();
            if is_same || is_elsewhere || self.mismatches % LOOK_CLOSER == 0 {
                self.compare(cx, from);
            }
        }
        self.hear(cx, from, page);
        if lacking == 0 && ranges.is_empty() && page.after.is_none() && !page.cut {
            self.stability.has_all(from.sender);
        }
        if !ranges.is_empty() {
            // Several members may answer the same request. Begin at a random range, so that their first packets differ.
            let first = cx.rng.below(ranges.len());
            ranges.rotate_left(first);
            let to = self.answer_target(cx, from.addr, &ranges, versions);
            let packets = if to.lane == Lane::Stream { FRAMES_PER_PAGE } else { PACKETS_PER_PAGE };
            self.intents.push(cx.stats, to, Intent::Delta(DeltaIntent { ranges, packets, more }));
        }
        if let Some((first, last)) = lacks.filter(|_| !page.reply) {
            self.pull_from(cx, from, Span::of(first, last));
        }
    }

    /// Drops the queued ranges of these writers for a member, because its new page shows what it still lacks.
    fn withdraw_answers(&mut self, member: &P, span: Span) {
        self.intents.retain(|to, intent| match intent {
            Intent::Delta(delta) if to.addr == *member => {
                delta.ranges.retain(|(writer, ..)| !span.contains(*writer));
                !delta.ranges.is_empty()
            }
            _ => true,
        });
    }

    /// Chooses the lane of an answer. Many versions go as frames, unless the last frames were lost or are late.
    fn answer_target(&mut self, cx: &mut Cx<'_, P>, to: &P, ranges: &[Range], versions: u64) -> Target<P> {
        if versions <= MANY_VERSIONS || self.frames_in_flight.is_awaited(cx.now, to, ranges) {
            return Target::to(to.clone());
        }
        Target::patient(cx, to.clone())
    }

    /// Looks in a page for writes under this node's id and for acknowledgements.
    fn hear(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, page: ContextPage<'_>) {
        for seen in page.writers.iter() {
            let last = seen.runs().last().map_or(0, |run| run.1);
            self.check_memory(cx, seen.writer, last);
            self.awaiting.receive(cx, from.sender.id, &seen);
        }
    }

    /// Takes over the context of a member that holds the same entries and tombstones. Nothing is left there of the
    /// writes that only that member has seen, so nothing is left of them here either.
    fn take_context(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, page: ContextPage<'_>) {
        self.hear(cx, from, page);
        let max = max_writers(cx.config);
        for seen in page.writers.iter() {
            for (first, last) in seen.runs() {
                cx.stats.kv_postponed += u64::from(!self.context.add(cx.hashes, max, seen.writer, first, last));
            }
        }
        if page.fingerprints.0 == self.context.fingerprint() {
            self.stability.has_all(from.sender);
        } else if !page.reply {
            let through = page.writers.iter().last().filter(|_| page.cut).map(|seen| seen.writer);
            self.send_context(cx, from.addr.clone(), Span { after: page.after, through }, true);
        }
    }

    /// Writes as many ranges as fit, and queues the rest.
    pub(in crate::kv) fn write_delta(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Target<P>,
        intent: DeltaIntent,
        packet: &mut Writer<'_>,
    ) {
        let DeltaIntent { mut ranges, packets, more } = intent;
        let (mut done, mut passed_over, mut empty) = (0, 0, packet.len());
        while let Some((writer, first, last)) = ranges.get(done).copied() {
            let is_last = packets == 1 || more && done + 1 == ranges.len();
            let through = self.write_range(cx.now, (writer, first, last), is_last, packet, &|_, _| None);
            if let Some(through) = through.filter(|_| to.lane == Lane::Stream) {
                self.frames_in_flight.sent(cx.now, &to.addr, Dot::new(writer, through));
            }
            match through {
                Some(through) if through == last => done += 1,
                Some(through) => {
                    ranges[done].1 = through + 1;
                    break;
                }
                // The first entry fits no packet of this node. Announce its parts and go on with the next entry. The
                // receiver counts the write as unseen until it has the parts.
                None if packet.len() == empty && passed_over < MAX_RANGES => {
                    passed_over += 1;
                    let entry = self.store.written(writer, first, last).next();
                    if let Some((counter, key, item)) = &entry {
                        if self.announce_parts(cx, key, item, &Dot::new(writer, *counter), packet).is_ok() {
                            empty = packet.len();
                        }
                    }
                    match entry.map(|(counter, ..)| counter) {
                        Some(counter) if counter < last => ranges[done].1 = counter + 1,
                        _ => done += 1,
                    }
                }
                None => break,
            }
        }
        ranges.drain(..done);
        if !ranges.is_empty() && packets > 1 {
            let rest = Intent::Delta(DeltaIntent { ranges, packets: packets - 1, more });
            self.intents.push(cx.stats, to.clone(), rest);
        }
    }

    /// Writes a writer's entries from `first` on. `shorter` may give a change to send instead of a whole key. Returns
    /// the last version that the section covers, or none if there was no room.
    pub(in crate::kv) fn write_range(
        &self,
        now: Instant,
        (writer, first, last): Range,
        more: bool,
        packet: &mut Writer<'_>,
        shorter: &dyn Fn(&Key, &Item) -> Option<Vec<u8>>,
    ) -> Option<u64> {
        let mut entries = self.store.written(writer, first, last).peekable();
        let mut through = last;
        let section = packet.section(tag::KV_DELTA, |w| {
            w.u8(u8::from(more))?;
            w.id(writer.id)?;
            w.varint(writer.generation)?;
            w.u64(first - 1)?;
            let through_at = w.position();
            w.u64(last)?;
            let mut previous = Previous::new(first - 1);
            let written = w.items(|w| {
                let Some((counter, key, item)) = entries.peek() else { return Ok(false) };
                let dot = Dot::new(writer, *counter);
                let change = shorter(key, item);
                let alone = item.alone(&dot);
                with_entry(key, alone.as_ref().unwrap_or(item), &dot, now, |entry| {
                    let state = change.as_deref().map_or(entry.state, State::Full);
                    previous.write(&Entry { state, ..*entry }, w)
                })?;
                entries.next();
                Ok(true)
            });
            if let Some((counter, ..)) = entries.peek() {
                through = counter - 1;
                if written == 0 && through < first {
                    return Err(NoSpace);
                }
                w.patch(through_at, &through.to_be_bytes());
            }
            Ok(())
        });
        section.ok().map(|()| through)
    }

    /// Takes a part of an answer.
    pub(in crate::kv) fn handle_answered(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, delta: Delta<'_>) {
        let (before, writer) = (self.context.fingerprint(), delta.writer);
        if self.handle_delta(cx, delta) && from.is_known() {
            self.mismatch(cx, from.addr);
        }
        let is_new = self.context.fingerprint() != before;
        let torn = Some(Dot::new(writer, delta.after)).filter(|dot| dot.counter > 0 && !self.context.contains(dot));
        self.note_part(cx, from.addr, is_new, delta.more, torn);
    }

    /// Takes in writes. Returns whether some build on writes that are missing here.
    pub(in crate::kv) fn handle_delta(&mut self, cx: &mut Cx<'_, P>, delta: Delta<'_>) -> bool {
        let writer = delta.writer;
        self.check_memory(cx, writer, delta.through);
        if !self.context.has_place(max_writers(cx.config), writer) {
            cx.stats.kv_dropped += 1;
            return false;
        }
        let (mut first, mut is_readable, mut is_ahead) = (delta.after + 1, true, false);
        // Refused entries, and all writes that they show, stay unseen. So they are sent again.
        let mut refused: SmallVec<[u64; 4]> = SmallVec::new();
        for entry in delta.entries() {
            if is_readable {
                self.note_range(cx, (writer, first, entry.counter - 1), &refused);
                first = entry.counter;
            }
            match self.read_news(cx, &entry) {
                Ok(None) => (),
                // It might show any of the writes that follow, so none of them counts as seen.
                Err(Refused::Unreadable) => is_readable = false,
                Err(Refused::Ahead(counters)) => {
                    is_ahead = true;
                    refused.extend(counters.into_iter().filter(|at| !self.context.contains(&Dot::new(writer, *at))));
                    refused.sort_unstable();
                }
                Ok(Some((key, item))) => {
                    // The write that replaced a stale entry may still be on its way, and brings what is still live.
                    let is_stale = item.is_stale(self.context.dots());
                    if self.take(cx, &key, &item) == Joined::Full || is_stale {
                        let is_left_out = |dot: &&Dot<_>| dot.writer == writer && !self.context.contains(dot);
                        refused.extend(item.dots().iter().filter(is_left_out).map(|dot| dot.counter));
                        refused.sort_unstable();
                    }
                }
            }
        }
        if is_readable {
            self.note_range(cx, (writer, first, delta.through), &refused);
        }
        is_ahead
    }

    /// Notes a range as seen, except for the writes in `but`, which ascend.
    fn note_range(&mut self, cx: &mut Cx<'_, P>, (writer, mut first, last): Range, but: &[u64]) {
        let max = max_writers(cx.config);
        let holes = but.iter().copied().filter(|hole| (first..=last).contains(hole));
        let ends = holes.map(|hole| (hole - 1, hole.saturating_add(1))).chain([(last, last)]);
        for (end, next) in ends.collect::<SmallVec<[_; 4]>>() {
            if first <= end && !self.context.add(cx.hashes, max, writer, first, end) {
                cx.stats.kv_postponed += 1;
            }
            first = next;
        }
    }
}
