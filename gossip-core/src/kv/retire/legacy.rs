//! Lets a member of version 0.1.3 or older join a cluster whose counters have ledgers (see `ledgers`).
//!
//! Such a member cannot decode keys with ledgers, so it would request their writes repeatedly and never finish joining.
//! This node therefore omits those writes from what it advertises to that member. Advertising fewer writes is always
//! safe.

use gossip_crdt::Context;

use super::version_check::VERSION_PROBE;
use crate::identity::Identity;
use crate::kv::{Intent, KvState};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};

impl<P: Peer> KvState<P> {
    /// Requests a joining member's software version, unless it is already known. This is only needed if the store has
    /// ever held a compacted counter (a ledger), which older versions cannot decode.
    pub(in crate::kv) fn request_joiner_version(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>) {
        if !self.retirement.has_had_ledger {
            return;
        }
        let joiners = &mut self.retirement.joiners;
        if joiners.len() > 2 * cx.table.live().len() {
            let is_live = |member: Identity| {
                let row = cx.table.find(member.id).map(|index| cx.table.row(index));
                row.is_some_and(|row| row.member == member && row.status.is_live())
            };
            joiners.retain(|member, _| is_live(*member));
        }
        if joiners.entry(from.sender).or_default().is_none() {
            self.intents.push(cx.stats, Target::answer(from), Intent::RequestReceipt(VERSION_PROBE));
        }
    }

    pub(in crate::kv) fn record_version(&mut self, member: Identity, is_legacy: bool) {
        if let Some(known) = self.retirement.joiners.get_mut(&member) {
            *known = Some(is_legacy);
        }
    }

    /// Returns the writes that the member at `addr` cannot decode. If the member's software version is still unknown,
    /// requests the version again and returns `None`.
    pub(in crate::kv) fn unreadable_by(&mut self, cx: &mut Cx<'_, P>, addr: &P) -> Option<Context<Identity>> {
        let member = cx.table.find_addr(addr).map(|index| cx.table.row(index).member);
        match member.and_then(|member| self.retirement.joiners.get(&member)) {
            None | Some(Some(false)) => Some(Context::new()),
            Some(Some(true)) => {
                let keys = self.retirement.tracked.iter().filter(|(_, tracked)| tracked.ledger_bytes > 0);
                Some(keys.filter_map(|(key, _)| self.store.get(key)).flat_map(|stored| stored.dots()).collect())
            }
            Some(None) => {
                self.intents.push(cx.stats, Target::to(addr.clone()), Intent::RequestReceipt(VERSION_PROBE));
                None
            }
        }
    }
}
