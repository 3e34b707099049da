//! The on-disk encoding of the [members that a node knew before its restart](super): a count, followed by one entry per
//! member. The numbers below are field sizes in bytes. "Missing since" is a Unix time in minutes, or 0 if the member
//! was live.
//!
//! ```text
//! count 4, (id 16, generation 8, missing since 4, address length 1, address, metadata length 2, metadata)...
//! ```

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::sort_by_key;

use super::list::{FormerMember, FormerMembers, MAX_REQUESTS};
use crate::identity::{Identity, NodeId};
use crate::membership::table::row::{ME, MemberIndex};
use crate::membership::{Membership, Status};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::snapshot::{Reader, list, put_addr};
use crate::time::Instant;

/// Maximum number of members saved. It is small because every change rewrites the whole list.
const MAX_SAVED: usize = 256;
/// Flag in the "missing since" field for a member that is written off (long dead, and no longer counted towards a
/// majority). Releases up to 0.1.4 interpret a flagged value as meaning that the member has only just gone missing.
const WRITTEN_OFF: u32 = 1 << 31;

impl<P: Peer> Membership<P> {
    /// Writes all members except this node and those that have left. In a large cluster only the members with the
    /// lowest ids are saved, which gives an unbiased sample. Members that have been written off as long dead come last.
    pub(crate) fn put_known_members(&self, cx: &Cx<'_, P>, out: &mut Vec<u8>) {
        let rows = cx.table.rows().filter(|row| row.status != Status::Left).map(|row| row.member.id);
        let missing = self.former.iter().filter(|former| former.status == Some(Status::Down));
        let mut ids: Vec<NodeId> = rows.chain(missing.map(|former| former.member.id)).collect();
        ids.retain(|id| *id != cx.table.row(ME).member.id);
        sort_by_key(&mut ids, |id| (self.minority.written_off.contains(*id), *id));

        list(out, ids.into_iter().take(MAX_SAVED), |out, id| {
            let is_written_off = self.minority.written_off.contains(id);
            if let Some(former) = self.former.get(id) {
                former.put(out, is_written_off);
            } else if let Some(index) = cx.table.find(id) {
                FormerMember::of_row(cx, index).put(out, is_written_off);
            }
        });
    }

    /// Restores the members decoded by [`FormerMember::read_all`], except those that have been missing for too long.
    pub(crate) fn restore_known_members(&mut self, cx: &Cx<'_, P>, mut members: Vec<FormerMember<P>>) {
        let now = unix_minutes(cx, cx.now);
        members.truncate(MAX_SAVED);
        members.retain_mut(|former| {
            if former.missing_since == 0 {
                former.missing_since = now;
            }
            let minutes = now.saturating_sub(former.missing_since & !WRITTEN_OFF);
            Duration::from_secs(u64::from(minutes) * 60) <= cx.config.membership.forget_after
        });
        self.set_former_members(cx, members);
    }

    /// Replaces the list of members known from before the restart with the one read from disk.
    fn set_former_members(&mut self, cx: &Cx<'_, P>, mut members: Vec<FormerMember<P>>) {
        members.retain(|former| cx.table.find(former.member.id).is_none());
        sort_by_key(&mut members, |former| former.member.id);
        members.dedup_by_key(|former| former.member.id);
        for earlier in self.former.iter() {
            self.minority.written_off.remove(earlier.member.id);
        }
        for former in members.iter_mut().filter(|former| former.missing_since & WRITTEN_OFF != 0) {
            former.missing_since &= !WRITTEN_OFF;
            self.minority.written_off.insert(former.member.id);
        }
        let config = &cx.config.membership;
        self.address_book.record_ids_known();
        self.former = FormerMembers {
            down: members.len(),
            left: 0,
            members,
            visible_at: Some(cx.now + config.join_timeout),
            expires_at: cx.now + config.forget_after,
            requests_left: MAX_REQUESTS,
        };
    }
}

impl<P: Peer> FormerMember<P> {
    fn of_row(cx: &Cx<'_, P>, index: MemberIndex) -> Self {
        let row = cx.table.row(index);
        let state = cx.table.state(index);
        Self {
            member: row.member,
            addr: row.addr.clone(),
            metadata: state.profile().map(|profile| profile.metadata.clone()).unwrap_or_default(),
            missing_since: state.verdict().map_or(0, |verdict| unix_minutes(cx, verdict.at)),
            status: None,
        }
    }

    fn put(&self, out: &mut Vec<u8>, is_written_off: bool) {
        let missing_since = self.missing_since.min(WRITTEN_OFF - 1) | if is_written_off { WRITTEN_OFF } else { 0 };
        out.extend_from_slice(self.member.id.as_bytes());
        out.extend_from_slice(&self.member.generation.to_be_bytes());
        out.extend_from_slice(&missing_since.to_be_bytes());
        put_addr(out, &self.addr);
        out.extend_from_slice(&(self.metadata.len() as u16).to_be_bytes());
        out.extend_from_slice(&self.metadata);
    }

    /// Decodes the output of [`Membership::put_known_members`].
    pub(crate) fn read_all(reader: &mut Reader<'_>) -> Option<Vec<Self>> {
        reader.list(|reader| {
            let member = Identity::new(NodeId::from_bytes(reader.array()?), u64::from_be_bytes(reader.array()?));
            let missing_since = reader.u32()?;
            let addr = reader.addr()?;
            let metadata_len = u16::from_be_bytes(reader.array()?);
            let metadata = reader.bytes(metadata_len.into())?.into();
            Some(Self { member, addr, metadata, missing_since, status: Some(Status::Down) })
        })
    }
}

/// Converts a past instant to Unix time in minutes.
fn unix_minutes<P>(cx: &Cx<'_, P>, at: Instant) -> u32 {
    let seconds = Duration::from_millis(cx.unix_ms()).saturating_sub(cx.now.since(at)).as_secs();
    u32::try_from(seconds / 60).unwrap_or(u32::MAX)
}
