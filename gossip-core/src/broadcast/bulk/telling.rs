//! Uploads large payloads: announces the available parts to other members, and sends those that they request.

use core::ops::Range;
use core::time::Duration;

use gossip_collections::SmallVec;

use super::body::{BLOCK, Body};
use super::partners::{MAX_BLOCKS, MAX_SERVED, PartnerSlot};
use super::pushed::is_pushed;
use super::{ALL, Bulk, Intent, USELESS};
use crate::lane::Lane;
use crate::membership::MemberIndex;
use crate::path::congestion::fetch_window::stamp;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::wire::broadcast::ShortId;
use crate::wire::bulk::{Get, Part, Run, runs};
use crate::wire::{Item as _, List, NoSpace, Writer, tag};

/// Minimum time for which an interested member receives announcements. Members using the first wire version renew their
/// interest every second.
pub(super) const INTEREST: Duration = Duration::from_secs(4);
/// Maximum number of payloads handled per availability query.
pub(in crate::broadcast) const MAX_WANTED: usize = 16;
/// Maximum number of parts queued for even the fastest partner. `MAX_BLOCK` limits the parts in one offer.
const MAX_QUEUED: usize = 2048;
const MAX_BLOCK: u32 = 8192;
/// Super-seeding ends if no new part is requested for this many typical response timeouts.
const STALL_WAITS: u32 = 16;
/// Maximum number of parts reported at a time.
const MAX_TOLD: usize = 64;

impl<P: Peer> Bulk<P> {
    pub(super) fn handle_want(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, bodies: List<'_, ShortId>) {
        let Some(slot) = self.partners.find(row).or_else(|| self.add_partner(cx, row)) else {
            cx.stats.bulk_unserved += 1;
            return;
        };
        self.tick_soon(cx);
        for short in bodies.iter().take(MAX_WANTED) {
            let Some(partner) = self.partners.get_mut(slot) else { return };
            match self.bodies.get_mut(short) {
                Some(body) if !body.open => {
                    body.touched = cx.now;
                    // The partner may have missed earlier offers.
                    partner.to_show = partner.blocks.len();
                    self.show_more(cx, slot, short);
                }
                known => {
                    known.into_iter().filter(|body| body.is_whole()).for_each(|body| body.touched = cx.now);
                    partner.tell(short);
                }
            }
        }
        if let Some(partner) = self.partners.get_mut(slot) {
            partner.wanted = Some(cx.now);
        }
        self.talk(cx, slot);
    }

    /// Offers a partner parts that have not been offered to anyone else (super-seeding).
    fn show_more(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot, short: ShortId) {
        let Some(body) = self.bodies.get_mut(short).filter(|body| !body.open) else { return };
        let Some(partner) = self.partners.get_mut(slot) else { return };
        let count = block_len(partner.uptake.parts());
        while partner.shown < count * MAX_BLOCKS as u32 {
            let Some(block) = body.show(count, partner.is_abroad) else { break };
            partner.show(short, block);
        }
        self.talk(cx, slot);
    }

    pub(super) fn handle_get(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot, get: &Get<'_>) {
        let Some(partner) = self.partners.get_mut(slot) else { return };
        let Some(body) = self.bodies.get_mut(get.body) else {
            partner.tell(get.body);
            self.talk(cx, slot);
            return;
        };
        let rtt = partner.path.map_or_else(|| cx.table.round_trip(partner.row), |path| path.round_trip);
        let mut opens = false;
        let max_queued = cx.budget.cap_small(MAX_QUEUED).min(partner.uptake.parts() as usize).max(MAX_SERVED);
        for part in get.parts().take(max_queued) {
            let is_on_way = is_pushed(&body.manifest) && partner.is_on_way(cx.now, rtt, get.body, part);
            if !body.have.contains(part) || is_on_way || partner.serve.contains(&(get.body, part)) {
                continue;
            }
            if partner.serve.len() >= max_queued || !partner.may_have(get.body, body.parts()) {
                cx.stats.bulk_unserved += 1;
            } else {
                partner.serve.push_back((get.body, part));
                partner.shown = partner.shown.saturating_sub(1);
                opens |= body.sends(cx.now, part);
            }
        }
        if body.is_whole() {
            body.touched = cx.now;
        }
        partner.wanted = partner.wanted.map(|_| cx.now);
        let shows = !body.open && partner.shown <= block_len(partner.uptake.parts()) * (MAX_BLOCKS as u32 - 1);
        if opens {
            // Do not announce the full payload, or everyone would download from this node. Members that are missing
            // parts will discover it by polling.
            self.partners.iter_mut().for_each(|(_, partner)| partner.hide(get.body));
            if body.is_shown_twice() {
                // The local and remote zones do not exchange their parts, so each needs the rest from this node.
                self.add_news(get.body, ALL);
            }
        }
        if shows {
            self.show_more(cx, slot, get.body);
        }
        self.serve(cx, slot);
    }

    pub(super) fn serve(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot) {
        let full = self.intents.is_full(Lane::Datagram);
        let Some(partner) = self.partners.get_mut(slot).filter(|partner| !partner.serves && !full) else { return };
        if !partner.serve.is_empty() {
            partner.serves = true;
            let to = partner.target();
            self.intents.push(cx.stats, to, Intent::Part(slot));
        }
    }

    /// Ends super-seeding for payloads whose offered parts are not being requested.
    pub(super) fn open_stuck(&mut self, cx: &Cx<'_, P>) {
        let patience = cx.table.typical_response_timeout() * STALL_WAITS;
        let stuck = |body: &Body| !body.open && cx.now >= body.since + patience;
        let stuck: SmallVec<[ShortId; 4]> =
            self.bodies.unsettled().filter(|(_, body)| stuck(body)).map(|(short, _)| short).collect();
        for short in stuck {
            self.open(short);
        }
    }

    /// Ends super-seeding, so that any member may request any part.
    pub(in crate::broadcast) fn open(&mut self, short: ShortId) {
        let Some(body) = self.bodies.get_mut(short).filter(|body| !body.open) else { return };
        body.open = true;
        self.partners.iter_mut().for_each(|(_, partner)| partner.hide(short));
        self.add_news(short, ALL);
    }

    /// Announces newly received parts to interested partners.
    pub(super) fn tell_news(&mut self, cx: &mut Cx<'_, P>) {
        let end = self.end_of_news();
        let interest = (cx.table.typical_response_timeout() * USELESS).max(INTEREST);
        let curious = self.partners.iter().filter(|(_, partner)| {
            partner.told < end && partner.wanted.is_some_and(|wanted| cx.now < wanted + interest)
        });
        let curious: SmallVec<[PartnerSlot; 24]> = curious.map(|(slot, _)| slot).collect();
        for slot in curious {
            self.talk(cx, slot);
        }
    }

    pub(super) fn write_talk(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot, packet: &mut Writer<'_>) {
        if let Some(partner) = self.partners.get_mut(slot) {
            partner.talks = false;
        }
        let before = packet.len();
        self.write_questions(cx, slot, packet);
        self.write_shown(slot, packet);
        self.write_news(slot, packet);
        self.write_told(slot, packet);
        let end = self.end_of_news();
        let Some(partner) = self.partners.get_mut(slot) else { return };
        let left = !partner.to_get.is_empty()
            || partner.to_show > 0
            || !partner.to_tell.is_empty()
            || (partner.told < end && partner.wanted.is_some());
        if left && packet.len() > before {
            self.talk(cx, slot);
        }
    }

    fn write_shown(&mut self, slot: PartnerSlot, packet: &mut Writer<'_>) {
        let Some(partner) = self.partners.get_mut(slot) else { return };
        while partner.to_show > 0 {
            let Some((short, block)) = partner.blocks.get(partner.blocks.len() - partner.to_show) else { return };
            if write_runs(packet, *short, one_run(block)).is_err() {
                return;
            }
            partner.to_show -= 1;
        }
    }

    fn write_news(&mut self, slot: PartnerSlot, packet: &mut Writer<'_>) {
        let (end, first) = (self.end_of_news(), self.first_news);
        let Some(partner) = self.partners.get_mut(slot) else { return };
        if partner.wanted.is_none() {
            partner.told = end;
        }
        if partner.told < first {
            // The announcement queue has overflowed, so send full reports instead.
            partner.to_tell = self.bodies.keys().map(|short| (short, 0)).collect();
            partner.told = end;
        }
        while partner.told < end {
            let at = (partner.told - first) as usize;
            let Some((short, _)) = self.news.get(at).copied() else { return };
            let news = self.news.range(at..).take_while(|(body, _)| *body == short).take(MAX_TOLD);
            let mut parts: SmallVec<[u32; MAX_TOLD]> = news.map(|(_, part)| *part).collect();
            let count = parts.len() as u64;
            let Some(body) = self.bodies.get(short) else {
                partner.told += count;
                continue;
            };
            let written = if parts.contains(&ALL) {
                write_runs(packet, short, one_run(&(0..body.parts())))
            } else {
                let held = body.held_by(slot);
                parts.retain(|part| held.is_none_or(|held| !held.contains(*part)));
                parts.sort_unstable();
                parts.dedup();
                if parts.is_empty() { Ok(()) } else { write_runs(packet, short, runs(parts.into_iter())) }
            };
            if written.is_err() {
                return;
            }
            partner.told += count;
        }
    }

    /// Writes full availability reports.
    fn write_told(&mut self, slot: PartnerSlot, packet: &mut Writer<'_>) {
        let Some(partner) = self.partners.get_mut(slot) else { return };
        while let Some((short, first)) = partner.to_tell.front().copied() {
            let body = self.bodies.get(short);
            let next = match body {
                None => write_runs(packet, short, one_run(&(0..0))).ok(),
                Some(body) if !body.open || body.have.is_empty() => Some(()),
                Some(body) if body.have.is_full() => write_runs(packet, short, one_run(&(0..body.parts()))).ok(),
                Some(body) => {
                    let mut bits = body.have.bytes(first);
                    let mut written = 0;
                    let fits = packet.section(tag::BODY_HAVE, |w| {
                        short.write(w)?;
                        w.u8(1)?;
                        w.varint(u64::from(first))?;
                        written = w.items(|w| bits.next().map_or(Ok(false), |byte| w.u8(byte).map(|()| true)));
                        if written == 0 { Err(NoSpace) } else { Ok(()) }
                    });
                    let next = first + 8 * written as u32;
                    if fits.is_ok() && next < body.parts() {
                        partner.to_tell[0].1 = next;
                        return;
                    }
                    fits.ok()
                }
            };
            if next.is_none() {
                return;
            }
            partner.to_tell.pop_front();
        }
    }

    pub(super) fn write_part(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot, packet: &mut Writer<'_>) {
        let Some(partner) = self.partners.get_mut(slot) else { return };
        partner.serves = false;
        while let Some((short, number)) = partner.serve.pop_front() {
            let Some(bytes) = self.bodies.get(short).and_then(|body| body.part(number)) else { continue };
            let part = Part { body: short, number, sent: stamp(cx.now), bytes };
            if packet.section(tag::BODY_PART, |w| part.write(w)).is_err() {
                // The origin has a larger MTU, so this part does not fit into this node's datagrams.
                cx.stats.bulk_unserved += 1;
                continue;
            }
            partner.note_sent(cx.uplink.backlog.leaves_at(cx.now, bytes.len()), short, number);
            partner.uptake.count(cx.now, cx.table.round_trip(partner.row));
            cx.stats.bulk_served += 1;
            self.bodies
                .get_mut(short)
                .filter(|body| body.is_whole())
                .into_iter()
                .for_each(|body| body.touched = cx.now);
            break;
        }
        self.serve(cx, slot);
    }
}

/// Returns the offer size, in parts, for a partner that downloads `uptake` parts per round trip. Several offers are
/// outstanding at a time, so that its congestion window can grow.
fn block_len(uptake: u32) -> u32 {
    uptake.clamp(BLOCK, MAX_BLOCK)
}

/// Returns a range as one run, or no run if it is empty.
fn one_run(range: &Range<u32>) -> impl Iterator<Item = Run> + use<> {
    let run = Run { gap: range.start, more: range.end.saturating_sub(range.start + 1) };
    (!range.is_empty()).then_some(run).into_iter()
}

fn write_runs(packet: &mut Writer<'_>, short: ShortId, mut runs: impl Iterator<Item = Run>) -> Result<(), NoSpace> {
    packet.section(tag::BODY_HAVE, |w| {
        short.write(w)?;
        w.u8(0)?;
        runs.try_for_each(|run| run.write(w))
    })
}
