//! Makes sure that other members have this node's writes before it leaves the cluster.
//!
//! The *heirs* are the members that a leaving node hands its state to. In each round, the node asks them for a
//! *receipt*, which says which of its writes they have seen. If an heir lacks some, the node starts anti-entropy with it.

use crate::heirs::{HeirSet, Heirs};
use crate::kv::repair::pull::Span;
use crate::kv::{Intent, KvState};
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::wire::kv::Seen;

/// Tracks which heirs have confirmed the writes of this node while it leaves.
#[derive(Debug, Default)]
pub(crate) struct WriteHandOver {
    /// The counter of the last write to hand over, or 0 if this node has written nothing.
    last_counter: u64,
    /// The heirs that have confirmed all writes up to `last_counter`.
    confirmed_heirs: HeirSet,
    /// Whether this round has started anti-entropy with an heir. One is enough: the heirs pass the writes on.
    has_started_repair: bool,
}

impl WriteHandOver {
    /// Starts the hand-over, and makes unsent writes due at once. Earlier receipts stay valid unless this node has
    /// written since.
    pub(crate) fn begin<P: Peer>(&mut self, cx: &Cx<'_, P>, kv: &mut KvState<P>) {
        kv.push_at = kv.push_at.map(|at| at.min(cx.now));
        if self.last_counter != kv.last_write.counter {
            *self = Self { last_counter: kv.last_write.counter, ..Self::default() };
        }
    }

    /// Returns the number of writes to hand over that no other member is known to have.
    pub(crate) fn unconfirmed<P: Peer>(&self, kv: &KvState<P>) -> u64 {
        self.last_counter.saturating_sub(kv.confirmed_through)
    }

    /// Whether this heir has confirmed all writes, or there is nothing to hand over.
    pub(crate) fn is_held_by(&self, heir: HeirSet) -> bool {
        self.last_counter == 0 || self.confirmed_heirs & heir != 0
    }

    /// Starts a round: requests a receipt from each live heir that has not confirmed all writes.
    pub(crate) fn ask<P: Peer>(&mut self, cx: &mut Cx<'_, P>, kv: &mut KvState<P>, heirs: &Heirs) {
        self.has_started_repair = false;
        for (_, target) in heirs.live(cx.table).filter(|(heir, _)| !self.is_held_by(*heir)) {
            kv.intents.push(cx.stats, target, Intent::RequestReceipt(kv.last_write.writer));
        }
    }

    /// Handles an heir's receipt. Returns true if it is the first one in which this heir confirms all writes.
    pub(crate) fn handle_receipt<P: Peer>(
        &mut self,
        cx: &mut Cx<'_, P>,
        kv: &mut KvState<P>,
        from: &Source<'_, P>,
        heir: HeirSet,
        receipt: &Seen<'_>,
    ) -> bool {
        let writer = kv.last_write.writer;
        if receipt.writer != writer || self.is_held_by(heir) {
            return false;
        }

        kv.confirmed_through = kv.confirmed_through.max(receipt.through.min(kv.last_write.counter));
        if receipt.through >= self.last_counter {
            self.confirmed_heirs |= heir;
            return true;
        }

        // Send the heir the list of this node's writes, so that it requests those that it lacks.
        if !self.has_started_repair {
            self.has_started_repair = true;
            kv.send_context(cx, from.addr.clone(), Span::of(writer, writer), false);
        }
        false
    }
}
