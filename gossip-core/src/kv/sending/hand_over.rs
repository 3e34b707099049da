//! Finds out which heirs have the writes of this node, and shows the others what they lack.

use crate::heirs::{HeirSet, Heirs};
use crate::kv::repair::pull::Span;
use crate::kv::{Intent, KvState};
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::wire::kv::Seen;

#[derive(Debug, Default)]
pub(crate) struct WriteHandOver {
    /// Counter of the last write to hand over.
    last: u64,
    /// Heirs that have all writes up to that one.
    holders: HeirSet,
    /// Whether an heir was offered the writes in this round. One is enough, because heirs exchange them.
    is_offered: bool,
}

impl WriteHandOver {
    pub(crate) fn begin<P: Peer>(&mut self, cx: &Cx<'_, P>, kv: &mut KvState<P>) {
        kv.push_at = kv.push_at.map(|at| at.min(cx.now));
        if self.last != kv.counter.1 {
            *self = Self { last: kv.counter.1, ..Self::default() };
        }
    }

    pub(crate) fn unconfirmed<P: Peer>(&self, kv: &KvState<P>) -> u64 {
        self.last.saturating_sub(kv.confirmed)
    }

    pub(crate) fn is_held_by(&self, heir: HeirSet) -> bool {
        self.last == 0 || self.holders & heir != 0
    }

    pub(crate) fn ask<P: Peer>(&mut self, cx: &mut Cx<'_, P>, kv: &mut KvState<P>, heirs: &Heirs) {
        self.is_offered = false;
        for (_, to) in heirs.live(cx.table).filter(|(heir, _)| !self.is_held_by(*heir)) {
            kv.intents.push(cx.stats, to, Intent::AskReceipt);
        }
    }

    /// Returns whether the receipt confirms something new.
    pub(crate) fn handle_receipt<P: Peer>(
        &mut self,
        cx: &mut Cx<'_, P>,
        kv: &mut KvState<P>,
        from: &Source<'_, P>,
        heir: HeirSet,
        seen: &Seen<'_>,
    ) -> bool {
        let (writer, written) = kv.counter;
        if seen.writer != writer || self.is_held_by(heir) {
            return false;
        }
        kv.confirmed = kv.confirmed.max(seen.through.min(written));
        if seen.through >= self.last {
            self.holders |= heir;
            return true;
        }
        if !core::mem::replace(&mut self.is_offered, true) {
            kv.send_context(cx, from.addr.clone(), Span::of(writer, writer), false);
        }
        false
    }
}
