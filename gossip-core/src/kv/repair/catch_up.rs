//! Finds out when this node has all writes that another member had.
//!
//! Equal fingerprints show that at once, but are rare under constant writes. Differing ones make the other member send
//! the pages of its context. The writes that these pages list are then awaited.
//!
//! A node with older state may then still hold a value that one of these writes has replaced. So it also compares entries.

use alloc::boxed::Box;

use super::coverage::Coverage;
use crate::identity::Identity;
use crate::kv::KvState;
use crate::kv::data::context::max_writers;
use crate::kv::forget::inquiry::Intent;
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::wire::kv::Section;

/// Number of round trips for the exchange of differing entries. One that fits no packet is announced, and then fetched.
const EXCHANGE_ROUNDS: u8 = 3;
/// Nothing acknowledges that exchange, so a further comparison checks it. Under constant writes each one finds more.
const MAX_COMPARISONS: u8 = 3;

/// The state of [`Node::catch_up`](crate::Node::catch_up).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CatchUp {
    /// The member has not answered since the last call.
    Silent,
    /// The member answers, and may have writes that this node lacks.
    Behind,
    /// This node has all writes that the member had at the first call.
    Done,
    /// The same, but that member is still joining, and may lack writes itself.
    Joining,
}

/// The progress of the comparison of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Entries {
    Unchecked,
    Comparing,
    /// The entries that differ are in flight, until this many more fingerprints have come.
    Exchanging(u8),
    Checked,
}

type Track<P> = fn(&mut KvState<P>, &mut Cx<'_, P>, &Source<'_, P>, &Section<'_>);

#[derive(Debug)]
pub(in crate::kv) struct CatchingUp<P> {
    /// Reads a section. It is a pointer, so that a program which never catches up does not link that code.
    pub(in crate::kv) track: Track<P>,
    source: Identity,
    has_answered: bool,
    /// Whether the source is joining. `None` before its first fingerprint, which tells that.
    is_joining: Option<bool>,
    coverage: Coverage,
    entries: Entries,
    comparisons: u8,
}

impl<P: Peer> KvState<P> {
    pub(crate) fn catch_up(&mut self, source: Identity) -> CatchUp {
        let mut state = self.catching_up.take().filter(|state| state.source == source).unwrap_or_else(|| {
            Box::new(CatchingUp {
                track: Self::track_catch_up,
                source,
                has_answered: false,
                is_joining: None,
                coverage: Coverage::new(),
                entries: if self.context.writers() > 0 { Entries::Unchecked } else { Entries::Checked },
                comparisons: 0,
            })
        });
        state.coverage.update(&self.context);
        if state.coverage.is_complete() && state.entries == Entries::Checked {
            return if state.is_joining == Some(true) { CatchUp::Joining } else { CatchUp::Done };
        }
        let has_answered = core::mem::take(&mut state.has_answered);
        self.catching_up = Some(state);
        if has_answered { CatchUp::Behind } else { CatchUp::Silent }
    }

    pub(crate) fn hear_joining(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>) {
        self.steady_writes.note_joiner(cx.now);
        #[cfg(feature = "values")]
        self.greet_joiner(cx, from);
        if let Some(state) = self.catching_up.as_mut().filter(|state| state.source == from.sender) {
            state.is_joining = Some(true);
        }
    }

    /// Reads the fingerprints and pages of the source.
    #[cold]
    fn track_catch_up(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, section: &Section<'_>) {
        let own_fingerprint = self.fingerprint();
        let Some(state) = self.catching_up.as_mut().filter(|state| state.source == from.sender) else { return };
        let is_first_answer = !core::mem::replace(&mut state.has_answered, true);
        if let Section::Summary(_) = section {
            state.is_joining.get_or_insert(false);
        }
        match section {
            Section::Summary(fingerprint) if *fingerprint == own_fingerprint => {
                state.coverage.complete();
                state.entries = Entries::Checked;
            }
            Section::Summary(_) if is_first_answer && state.coverage.is_complete() => self.check_entries(cx, from),
            Section::Summary(_) if is_first_answer => {
                // Under steady writes, only a joining member gets pages without asking.
                if let Some(span) = state.coverage.unlisted().filter(|_| !self.is_joining) {
                    self.send_inquiry(cx, from.addr, Intent::AskPage(span.after));
                }
                self.steady_writes.note_joiner(cx.now);
                self.pull_at_once(cx.now, from.addr);
            }
            Section::Context(page) if state.is_joining.is_some() => {
                state.coverage.note_page(page, max_writers(cx.config, cx.budget));
            }
            _ => (),
        }
    }

    /// Takes the next step of the comparison with the source. Only one comparison runs at a time.
    fn check_entries(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>) {
        let Some(state) = &mut self.catching_up else { return };
        match state.entries {
            Entries::Unchecked | Entries::Comparing if self.comparison.running.is_some() => {}
            Entries::Unchecked => {
                state.entries = Entries::Comparing;
                state.comparisons += 1;
                self.comparison.has_found_own = false;
                self.compare(cx, from);
            }
            Entries::Comparing => state.entries = Entries::Exchanging(EXCHANGE_ROUNDS),
            Entries::Exchanging(rounds @ 2..) => state.entries = Entries::Exchanging(rounds - 1),
            Entries::Exchanging(_) if self.comparison.has_found_own && state.comparisons < MAX_COMPARISONS => {
                state.entries = Entries::Unchecked;
            }
            Entries::Exchanging(_) | Entries::Checked => state.entries = Entries::Checked,
        }
    }
}
