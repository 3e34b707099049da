//! Lazy push for membership updates, as in Plumtree (Leitao, Pereira, Rodrigues, SRDS 2007 §3).
//!
//! An ordinary update is sent in full once and then announced with five-byte *notices*, and members that are missing
//! the record request it. Failures and departures are always sent in full. A notice is a sixth of the size of a full
//! record. This saves bandwidth when many members join, because most transmissions then go to members that already have
//! the update.

use core::time::Duration;

use gossip_collections::{SmallVec, VecDeque};

use super::queue::UpdateQueue;
use crate::membership::table::Table;
use crate::membership::table::row::{MemberIndex, Row};
use crate::membership::{Intent, Membership};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::stats::Stats;
use crate::time::Instant;
use crate::wire::List;
use crate::wire::membership::Notice;
use crate::wire::{Item as _, Writer, tag};

/// Number of notices (short announcements) sent per update. With this many, about one member in a thousand misses the
/// update (Demers et al., PODC 1987 §1.4), and receives it through anti-entropy instead.
const NOTICES: u8 = 7;
/// Number of notices (short announcements) for a member that has refuted its failure. All members heard that it was
/// down, so the correction must reach all of them quickly.
const RECOVERY_NOTICES: u8 = 10;
/// Maximum number of outstanding record requests. The same limit applies to the number of records sent in response to
/// one request.
const MAX_REQUESTED: usize = 256;

/// The updates to announce with notices, and this node's outstanding record requests.
#[derive(Debug)]
pub(in crate::membership) struct Lazy {
    pub(in crate::membership) queue: UpdateQueue,
    /// Whether the packet being built should carry notices (short announcements of updates).
    pub(in crate::membership) due: bool,
    /// The deadline and short name of each outstanding request, sorted by deadline. A record is not requested again
    /// before its deadline.
    asked: VecDeque<(Instant, u32)>,
}

impl Lazy {
    pub(in crate::membership) fn new() -> Self {
        Self { queue: UpdateQueue::new(), due: false, asked: VecDeque::new() }
    }

    /// Whether to request a record now. If so, further requests for it are suppressed for `timeout`.
    fn should_request(&mut self, stats: &mut Stats, now: Instant, timeout: Duration, name: u32) -> bool {
        while self.asked.front().is_some_and(|(until, _)| *until <= now) {
            self.asked.pop_front();
        }
        if self.asked.iter().any(|(_, asked)| *asked == name) {
            return false;
        }
        let has_capacity = self.asked.len() < MAX_REQUESTED;
        if has_capacity {
            self.asked.push_back((now + timeout, name));
        }
        stats.dropped_intents += u64::from(!has_capacity);
        has_capacity
    }

    pub(in crate::membership) fn write<P: Peer>(table: &Table<P>, members: &[MemberIndex], packet: &mut Writer<'_>) {
        let mut rows = members.iter().filter_map(|index| table.get(*index));
        packet.list(tag::NOTICES, |w| rows.next().map_or(Ok(false), |row| notice(row).write(w).map(|()| true)));
    }

    pub(in crate::membership) fn write_request(names: &[u32], packet: &mut Writer<'_>) {
        let mut names = names.iter();
        packet.list(tag::RECORD_REQUEST, |w| names.next().map_or(Ok(false), |name| w.u32(*name).map(|()| true)));
    }
}

fn notice_limit<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> u8 {
    if cx.table.state(index).refutations().was_refuted(cx.now) { RECOVERY_NOTICES } else { NOTICES }
}

fn notice<P>(row: &Row<P>) -> Notice {
    Notice { name: row.short, incarnation: row.incarnation }
}

impl<P: Peer> Membership<P> {
    pub(in crate::membership) fn handle_notices(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        notices: List<'_, Notice>,
    ) {
        let mut missing: SmallVec<u32, 4> = SmallVec::new();
        for Notice { name, incarnation } in notices.iter() {
            let known = cx.table.find_short(name, from.addr);
            match known {
                // Another member is announcing the same update, so count that as one of this node's transmissions, as
                // `handle_update` does.
                Some(index) if cx.table.row(index).incarnation == incarnation && self.lazy.queue.contains(index) => {
                    self.lazy.queue.sent(index, notice_limit(cx, index));
                }
                Some(index) if cx.table.row(index).incarnation >= incarnation => {}
                // The table is full of live members, so the record would be rejected.
                None if cx.table.live().len() >= cx.config.membership.max_members => {}
                // Records are never requested from an unknown address. Do not mark this one as requested, because that
                // would keep this node from requesting it from another member.
                _ if !from.is_known() => {}
                _ if self.lazy.should_request(
                    cx.stats,
                    cx.now,
                    cx.config.membership.effective_sync_interval() / 2,
                    name,
                ) =>
                {
                    missing.push(name);
                }
                _ => {}
            }
        }
        if !missing.is_empty() {
            self.intents.push(cx.stats, Target::to(from.addr.clone()), Intent::RecordRequest(missing));
        }
    }

    pub(in crate::membership) fn handle_record_request(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        names: List<'_, u32>,
    ) {
        if !from.is_known() {
            return;
        }
        self.send_former_left(cx, from, |name| names.iter().take(MAX_REQUESTED).any(|asked| asked == name));
        let members: SmallVec<MemberIndex, 4> =
            names.iter().take(MAX_REQUESTED).filter_map(|name| cx.table.find_short(name, from.addr)).collect();
        if !members.is_empty() {
            self.intents.push(cx.stats, Target::to(from.addr.clone()), Intent::Records(members));
        }
    }

    pub(in crate::membership) fn write_notices(&mut self, cx: &Cx<'_, P>, packet: &mut Writer<'_>) {
        if self.lazy.queue.len() == 0 {
            return;
        }
        let mut cursor = self.lazy.queue.cursor();
        packet.list(tag::NOTICES, |w| {
            let Some(index) = self.lazy.queue.next(&mut cursor) else { return Ok(false) };
            notice(cx.table.row(index)).write(w)?;
            self.lazy.queue.sent(index, notice_limit(cx, index));
            Ok(true)
        });
    }

    /// Counts one full transmission of an update. After the last one, the update is announced with notices, unless it
    /// reports a failure or departure.
    pub(in crate::membership) fn count_transmission(&mut self, cx: &Cx<'_, P>, index: MemberIndex) {
        self.updates.sent(index, self.transmissions(cx, index));
        let claimed = self.checks.get(cx.table, index).is_some_and(|check| check.claim.is_some());
        if !self.updates.contains(index) && cx.table.row(index).status.is_live() && !claimed {
            self.lazy.queue.put(index);
        }
    }
}
