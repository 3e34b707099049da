//! Finds out when this node has seen all writes that the pages of another member's context have listed.

use alloc::vec::Vec;

use super::pull::Span;
use crate::identity::Identity;
use crate::kv::data::context::{Context, missing};
use crate::wire::kv::ContextPage;

/// Maximum number of runs that are awaited for one writer. A writer that was killed may leave gaps between its writes.
const MAX_RUNS: usize = 8;

/// The part of the member's writers that its pages have listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Listed {
    Through(Option<Identity>),
    All,
}

#[derive(Debug)]
pub(in crate::kv) struct Coverage {
    listed: Listed,
    /// Listed writers, each with the first and the last counter of a run of writes that the member has.
    awaited: Vec<(Identity, (u64, u64))>,
}

impl Coverage {
    pub(in crate::kv) fn new() -> Self {
        Self { listed: Listed::Through(None), awaited: Vec::new() }
    }

    pub(in crate::kv) fn is_complete(&self) -> bool {
        self.listed == Listed::All && self.awaited.is_empty()
    }

    /// Ends the wait, because both fingerprints are equal.
    pub(in crate::kv) fn complete(&mut self) {
        self.listed = Listed::All;
        self.awaited.clear();
    }

    /// Returns the writers that no page has listed yet.
    pub(in crate::kv) fn unlisted(&self) -> Option<Span> {
        let Listed::Through(after) = self.listed else { return None };
        Some(Span { after, through: None })
    }

    /// Drops the awaited writes that have arrived.
    pub(in crate::kv) fn update(&mut self, context: &Context) {
        self.awaited.retain(|(writer, run)| !missing(&[*run], context.seen(*writer).into_iter()).is_empty());
    }

    /// Awaits the writes of a page. Returns whether the page continues the list.
    pub(in crate::kv) fn note_page(&mut self, page: &ContextPage<'_>, max_writers: usize) -> bool {
        let listed = self.listed;
        if Listed::Through(page.after) > listed {
            return false;
        }
        let new = page.writers.iter().filter(|seen| Listed::Through(Some(seen.writer)) > listed);
        for seen in new {
            let room = max_writers.saturating_mul(MAX_RUNS).saturating_sub(self.awaited.len());
            for run in seen.runs().take(room.min(MAX_RUNS)) {
                self.awaited.push((seen.writer, run));
            }
        }

        let last = page.writers.iter().last().map(|seen| seen.writer);
        self.listed = listed.max(if page.cut { Listed::Through(last) } else { Listed::All });
        self.listed > listed
    }
}
