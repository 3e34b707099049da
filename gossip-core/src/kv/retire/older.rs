//! Lets a member of 0.1.3 or older join a cluster that has ledgers.
//!
//! It cannot read their keys, so it would wait for their writes for ever, and request them again and again. This node
//! therefore tells it of all writes but those. To claim fewer writes is always safe.

use gossip_crdt::Context;

use super::roll_call::PROBE;
use crate::identity::Identity;
use crate::kv::{Intent, KvState};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};

impl<P: Peer> KvState<P> {
    /// Asks a joining member for its version, if that matters and is not known.
    pub(in crate::kv) fn greet_joiner(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>) {
        if !self.retiring.has_had_ledger {
            return;
        }
        let joiners = &mut self.retiring.joiners;
        if joiners.len() > 2 * cx.table.live().len() {
            let is_live = |member: Identity| {
                let row = cx.table.find(member.id).map(|index| cx.table.row(index));
                row.is_some_and(|row| row.member == member && row.status.is_live())
            };
            joiners.retain(|member, _| is_live(*member));
        }
        if joiners.entry(from.sender).or_default().is_none() {
            self.intents.push(cx.stats, Target::answer(from), Intent::RequestReceipt(PROBE));
        }
    }

    pub(in crate::kv) fn note_version(&mut self, member: Identity, is_older: bool) {
        if let Some(known) = self.retiring.joiners.get_mut(&member) {
            *known = Some(is_older);
        }
    }

    /// Returns the writes that a member cannot read. None while its version is awaited.
    pub(in crate::kv) fn unreadable_by(&mut self, cx: &mut Cx<'_, P>, addr: &P) -> Option<Context<Identity>> {
        let member = cx.table.find_addr(addr).map(|index| cx.table.row(index).member);
        match member.and_then(|member| self.retiring.joiners.get(&member)) {
            None | Some(Some(false)) => Some(Context::new()),
            Some(Some(true)) => {
                let keys = self.retiring.watched.iter().filter(|(_, watched)| watched.ledger_bytes > 0);
                Some(keys.filter_map(|(key, _)| self.store.get(key)).flat_map(|held| held.dots()).collect())
            }
            Some(None) => {
                self.intents.push(cx.stats, Target::to(addr.clone()), Intent::RequestReceipt(PROBE));
                None
            }
        }
    }
}
