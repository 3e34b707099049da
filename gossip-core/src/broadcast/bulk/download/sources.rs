//! Chooses the members to download from.

use core::time::Duration;

use gossip_collections::SmallVec;

use crate::broadcast::bulk::capacity::base_timeout;
use crate::broadcast::bulk::partners::{Partner, PartnerSlot};
use crate::broadcast::bulk::upload::INTEREST;
use crate::broadcast::bulk::zone::Transfer;
use crate::broadcast::bulk::{Bulk, DOWNLOAD_STALL_TIMEOUTS, PARTNER_IDLE_TIMEOUTS};
use crate::identity::NodeId;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::Cx;

/// Number of partners to download from.
const PARTNERS: usize = 10;
/// Maximum number of download partners in this node's own zone. It applies only if the zone has other members.
const LOCAL_PARTNERS: usize = 6;
/// Number of download partners allowed in addition to `PARTNERS` if this node's zone has other members. The extra slots
/// are for members that bring payloads into the zone: publishers, neighbours that push parts, and the zone's gateway
/// (the member that downloads from other zones).
const SOURCES: usize = 4;

impl<P: Peer> Bulk<P> {
    /// Returns how many more download partners may be added in remote zones or in the local zone. If this node's zone
    /// has no other members, a single quota covers both.
    fn free_partner_slots(&self, is_remote: bool) -> usize {
        let is_source = self.partners.iter().filter(|(_, partner)| partner.is_source);
        let taken = is_source.filter(|(_, partner)| !self.zone.is_shared() || partner.is_remote == is_remote).count();
        let local_quota = self.zone.members.len().min(LOCAL_PARTNERS);
        let quota = if is_remote || local_quota == 0 { PARTNERS - local_quota } else { local_quota };
        quota.saturating_sub(taken)
    }

    /// Adds a member as a download partner, unless the quota is full.
    pub(in crate::broadcast::bulk) fn try_add_source(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) {
        if self.free_partner_slots(cx.table.is_in_remote_zone(row)) > 0 {
            self.add_source(cx, row);
        }
    }

    /// Adds a member as a download partner, ignoring the per-zone quotas but not the overall limit.
    pub(in crate::broadcast::bulk) fn add_source(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) {
        let max = if self.zone.is_shared() { PARTNERS + SOURCES } else { PARTNERS };
        if self.partners.iter().filter(|(_, partner)| partner.is_source).count() >= max {
            return;
        }
        let mut found = self.partners.find(row).or_else(|| self.add_partner(cx, row));
        if found.is_none() {
            // Evict a partner that this node only uploads to.
            let upload_only = self.partners.iter().filter(|(_, partner)| !partner.is_source);
            let evicted = upload_only.min_by_key(|(slot, partner)| (partner.wanted, *slot)).map(|(slot, _)| slot);
            evicted.into_iter().for_each(|evicted| self.remove_partner(evicted));
            found = self.add_partner(cx, row);
        }
        let Some(slot) = found else { return };
        if let Some(partner) = self.partners.get_mut(slot).filter(|partner| !partner.is_source) {
            partner.is_source = true;
            (partner.heard, partner.source_since, partner.ask_at) = (cx.now, cx.now, cx.now);
        }
    }

    /// Adds a payload's origin as a download partner. If the quota is full, the origin replaces a partner that has sent
    /// no part for `idle_timeout`.
    pub(in crate::broadcast::bulk) fn add_origin_as_source(
        &mut self,
        cx: &mut Cx<'_, P>,
        origin: NodeId,
        idle_timeout: Duration,
    ) {
        let Some(row) = cx.table.find(origin).filter(|row| cx.table.row(*row).status.is_live()) else { return };
        let is_source = || self.partners.iter().filter(|(_, partner)| partner.is_source);
        if is_source().count() >= PARTNERS && is_source().all(|(_, partner)| partner.row != row) {
            let oldest =
                is_source().map(|(slot, partner)| (partner.last_part_at.max(partner.source_since), slot)).min();
            if let Some((_, slot)) = oldest.filter(|(used, _)| cx.now >= *used + idle_timeout) {
                self.partners.get_mut(slot).into_iter().for_each(|partner| partner.is_source = false);
                self.release(slot);
            }
        }
        self.add_source(cx, row);
    }

    /// Decides which payloads to fetch from other zones.
    ///
    /// The top-ranked members of the zone also download directly from the publisher or from the zone's gateway (the
    /// member that fetches from other zones), because those two are the first to have the payload.
    pub(in crate::broadcast::bulk) fn choose_sources(&mut self, cx: &mut Cx<'_, P>) {
        if !core::mem::take(&mut self.bodies.has_zone_restrictions) {
            return;
        }
        let mut last_source = None;
        for at in 0..self.bodies.active_len() {
            let body = self.bodies.active_mut(at).map(|(_, body)| body);
            let Some(body) = body.filter(|body| !body.crosses_zones && !body.is_complete()) else { continue };
            let origin = cx.table.find(body.message.id.origin).filter(|row| cx.table.row(*row).status.is_live());
            let transfer = Transfer {
                is_origin_local: origin.is_some_and(|row| !cx.table.is_in_remote_zone(row)),
                wait: origin.map_or(Duration::ZERO, |row| cx.table.response_timeout(row)).max(base_timeout(cx)),
                age: cx.now.since(body.announced),
                silence: cx.now.since(body.announced.max(self.received_at)),
            };
            let crosses_zones = self.zone.has_turn(&transfer);
            body.crosses_zones = crosses_zones;
            self.bodies.has_zone_restrictions |= !crosses_zones;
            if !self.zone.is_shared() {
                continue;
            }

            if crosses_zones {
                self.partners.iter_mut().for_each(|(_, partner)| partner.ask_again |= partner.is_remote);
            }
            let source = if crosses_zones || transfer.is_origin_local { origin } else { self.zone.gateway };
            if let Some(row) = source.filter(|_| self.zone.rank < LOCAL_PARTNERS && source != last_source) {
                last_source = source;
                self.add_source(cx, row);
            }
        }
    }

    /// Adds random members as partners, along with the origins of payloads that no partner can supply.
    pub(in crate::broadcast::bulk) fn find_partners(&mut self, cx: &mut Cx<'_, P>) {
        let is_shared = self.zone.is_shared();
        if is_shared || self.free_partner_slots(true) > 0 {
            self.fall_back_to_origins(cx);
        }
        if is_shared && self.free_partner_slots(false) > 0 {
            // A partial shuffle samples without replacement.
            let count = self.zone.members.len();
            for at in 0..count.min(LOCAL_PARTNERS) {
                self.zone.members.swap(at, at + cx.rng.below(count - at));
                self.try_add_source(cx, self.zone.members[at]);
            }
        }

        let is_asked = |row| self.partners.iter().any(|(_, partner)| partner.row == row && partner.is_source);
        let fits = |row| !is_asked(row) && (!is_shared || cx.table.is_in_remote_zone(row));
        for row in cx.table.pick(cx.rng, self.free_partner_slots(true), fits) {
            self.try_add_source(cx, row);
        }
    }

    fn fall_back_to_origins(&mut self, cx: &mut Cx<'_, P>) {
        let idle_timeout = cx.table.typical_response_timeout() * PARTNER_IDLE_TIMEOUTS;
        // Later downloads have waited for less time.
        let overdue = self.bodies.active().map(|(_, body)| body).take_while(|body| cx.now >= body.since + idle_timeout);
        let has_no_source =
            overdue.filter(|body| !body.is_complete() && body.have.is_empty() && body.is_held_by_nobody());
        let origins = has_no_source.filter_map(|body| cx.table.find(body.message.id.origin));
        let live: SmallVec<MemberIndex, 4> =
            origins.filter(|row| cx.table.row(*row).status.is_live()).take(4).collect();
        for row in live {
            self.add_source(cx, row);
        }
    }

    /// Removes partners that have departed or are idle in both directions.
    pub(in crate::broadcast::bulk) fn drop_partners(&mut self, cx: &mut Cx<'_, P>) {
        let lacking = self.bodies.fetching() > 0;
        let idle_timeout = cx.table.typical_response_timeout() * PARTNER_IDLE_TIMEOUTS;
        let all: SmallVec<PartnerSlot, 24> = self.partners.iter().map(|(slot, _)| slot).collect();
        for slot in all {
            let Some(partner) = self.partners.get_mut(slot) else { continue };
            let is_live =
                cx.table.is_member(partner.row, partner.member) && cx.table.is_live_at(partner.row, &partner.addr);
            partner.is_remote = is_live && cx.table.is_in_remote_zone(partner.row);
            let was = partner.is_source;
            partner.is_source &= lacking && cx.now < partner.heard + idle_timeout;
            let stops = was && !partner.is_source;
            let wants =
                partner.wanted.max(partner.used).is_some_and(|wanted| cx.now < wanted + idle_timeout.max(INTEREST));
            if !is_live || !(partner.is_source || wants) {
                self.remove_partner(slot);
            } else if stops {
                self.release(slot);
            }
        }
    }

    /// Selects a single source for each payload that failed its checksum, and replaces a source that has stalled.
    pub(super) fn choose_sole_sources(&mut self, cx: &Cx<'_, P>) {
        let now = cx.now;
        let stall = cx.table.typical_response_timeout() * DOWNLOAD_STALL_TIMEOUTS;
        self.corrupt.retain(|short| self.bodies.get(*short).is_some_and(|body| !body.is_complete()));
        for short in &self.corrupt {
            let Some(body) = self.bodies.get_mut(*short).filter(|body| body.is_active) else { continue };
            let stalled =
                body.sole_source.take_if(|(_, since)| now >= body.touched.max(*since) + stall).map(|(slot, _)| slot);
            if body.sole_source.is_some() {
                continue;
            }
            let trusted = |partner: &Partner<P>| partner.is_source && !body.corrupt_sources.contains(&partner.row);
            let can = self.partners.iter().filter(|(slot, partner)| trusted(partner) && body.is_held_by(*slot));
            let next =
                can.map(|(slot, _)| slot).min_by_key(|slot| (stalled.is_some_and(|stalled| *slot <= stalled), *slot));
            if next != stalled {
                // Discard the parts from other partners, so that any corruption can be attributed to this one.
                body.have.clear();
                body.asked.clear();
            }
            body.sole_source = next.map(|next| (next, now));
        }
    }
}
