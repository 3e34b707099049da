//! Hands off this node's writes to other members before it leaves the cluster.
//!
//! In each round, the node asks its handoff targets for a *receipt*, in which a target lists which of this node's
//! writes it has seen. If a target is missing any writes, the node starts anti-entropy with that target.

use crate::handoff_targets::{HandoffTargets, TargetSet};
use crate::kv::repair::pull::Span;
use crate::kv::{Intent, KvState};
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::wire::kv::Seen;

/// Tracks which handoff targets have confirmed this node's writes while it leaves.
#[derive(Debug, Default)]
pub(crate) struct WriteHandoff {
    /// The counter of the last write to hand off, or 0 if this node has written nothing.
    last_counter: u64,
    /// The targets that have confirmed all writes up to `last_counter`.
    confirmed_targets: TargetSet,
    /// Whether this round has started anti-entropy with a target. One target per round is enough, because the targets
    /// forward the writes.
    has_started_repair: bool,
}

impl WriteHandoff {
    /// Starts the handoff and flushes unsent writes immediately. Earlier receipts remain valid unless this node has
    /// written since.
    pub(crate) fn begin<P: Peer>(&mut self, cx: &Cx<'_, P>, kv: &mut KvState<P>) {
        kv.push_at = kv.push_at.map(|at| at.min(cx.now));
        if self.last_counter != kv.last_write.counter {
            *self = Self { last_counter: kv.last_write.counter, ..Self::default() };
        }
    }

    /// Returns how many of the writes being handed off are not yet known to have reached another member.
    pub(crate) fn unconfirmed<P: Peer>(&self, kv: &KvState<P>) -> u64 {
        self.last_counter.saturating_sub(kv.confirmed_through)
    }

    /// Whether this target has confirmed all writes, or there is nothing to hand off.
    pub(crate) fn is_held_by(&self, target: TargetSet) -> bool {
        self.last_counter == 0 || self.confirmed_targets & target != 0
    }

    /// Starts a round of the handoff by requesting a receipt from each live target that has not yet confirmed all of
    /// this node's writes.
    pub(crate) fn ask<P: Peer>(&mut self, cx: &mut Cx<'_, P>, kv: &mut KvState<P>, targets: &HandoffTargets) {
        self.has_started_repair = false;
        for (_, to) in targets.live(cx.table).filter(|(target, _)| !self.is_held_by(*target)) {
            kv.intents.push(cx.stats, to, Intent::RequestReceipt(kv.last_write.writer));
        }
    }

    /// Handles a handoff target's receipt, which lists the writes that it has seen. Returns true the first time that
    /// the target confirms all of this node's writes.
    pub(crate) fn handle_receipt<P: Peer>(
        &mut self,
        cx: &mut Cx<'_, P>,
        kv: &mut KvState<P>,
        from: &Source<'_, P>,
        target: TargetSet,
        receipt: &Seen<'_>,
    ) -> bool {
        let writer = kv.last_write.writer;
        if receipt.writer != writer || self.is_held_by(target) {
            return false;
        }

        kv.confirmed_through = kv.confirmed_through.max(receipt.through.min(kv.last_write.counter));
        if receipt.through >= self.last_counter {
            self.confirmed_targets |= target;
            return true;
        }

        // Send the target the list of this node's writes, so that it requests the missing ones.
        if !self.has_started_repair {
            self.has_started_repair = true;
            kv.send_context(cx, from.addr.clone(), Span::of(writer, writer), false);
        }
        false
    }
}
