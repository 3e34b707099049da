//! Detects a second committee in the cluster, a *rival*, and halts this seat so that the two cannot both grant a lock.
//!
//! The notice names only one of the two. The seats of the other ask the listed seats whether they vote in that
//! committee, and report their own committee to them. A rival is *confirmed* only by its own seats, and only if it has
//! a quorum, so neither a forged notice nor a leftover seat of a former committee halts anything.
//!
//! A halted seat neither proposes nor votes. To the other seats it looks like one that has crashed, so the replicated
//! state does not depend on what each seat has seen. Restored committees need none of this, because they
//! [replace](super::restore) their rivals.

pub(super) mod reports;
mod saved;

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use self::saved::Listing;
use super::notice::Notice;
use super::restore::is_restored;
use crate::census::table::{CENSUS, VOTING};
use crate::committee::{Committee, HeldOutput};
use crate::heartbeat::HEARTBEAT_INTERVAL;
use crate::log::record::SavedRivals;
use crate::machine::Machine;
use crate::registry::LEASE_MS;
use crate::state::MAX_SEATS;
use crate::wire::bytes::{Put, Reader};
use crate::wire::message::Message;
use crate::wire::note::Note;

/// Interval between queries to the seats of a rival.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Number of queries that a member may acknowledge without responding before it no longer counts as a rival's seat.
const MAX_IGNORED_CHECKS: u8 = 6;
/// Time for which the committee in a foreign notice can be confirmed, before this seat overwrites the notice.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time within which a rival halts and its leases expire. Even a rival that is too small to halt this seat pauses it
/// for that long.
const PAUSE: Duration = Duration::from_millis(LEASE_MS).saturating_add(HEARTBEAT_INTERVAL);
/// Minimum interval between two pauses, so that one member cannot keep the committee paused.
const PAUSE_INTERVAL: Duration = Duration::from_secs(600);
/// Maximum number of members that are tracked as seats of rivals.
const MAX_RIVAL_SEATS: usize = 4 * MAX_SEATS;

#[derive(Debug, Default)]
pub(super) struct Rivals {
    seats: BTreeMap<NodeId, RivalSeat>,
    foreign: Option<ForeignNotice>,
    paused_at: Option<Instant>,
    is_halted: bool,
    check_at: Option<Instant>,
    /// The last record of rivals in the log.
    saved: SavedRivals,
}

/// A member that claims to vote in another committee.
#[derive(Debug)]
struct RivalSeat {
    committee: u64,
    /// Since when that committee is known to have a quorum.
    confirmed_at: Option<Instant>,
    listing: Listing,
    /// Whether the member has acknowledged a message since the last check.
    has_acked: bool,
    ignored_checks: u8,
}

/// The notice of another committee.
#[derive(Debug)]
struct ForeignNotice {
    committee: u64,
    since: Instant,
    /// Whether this seat's committee is to take over the notice.
    is_refuted: bool,
}

impl Rivals {
    /// Returns when a rival was first confirmed, and the seats of all confirmed rivals.
    fn report(&self) -> Option<(Instant, Vec<NodeId>)> {
        let since = self.seats.values().filter_map(|seat| seat.confirmed_at).min()?;
        Some((since, self.confirmed().map(|(id, _)| id).collect()))
    }

    /// Returns the committee whose notice this seat may overwrite.
    pub(super) fn refuted(&self) -> Option<u64> {
        self.foreign.as_ref().filter(|foreign| foreign.is_refuted).map(|foreign| foreign.committee)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.check_at
    }

    /// Iterates over the seats of confirmed rivals, each with the id of its committee.
    fn confirmed(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.seats.iter().filter(|(_, seat)| seat.confirmed_at.is_some()).map(|(id, seat)| (*id, seat.committee))
    }

    /// Returns the number of seats of the largest confirmed rival.
    fn largest(&self) -> usize {
        let size = |committee| self.confirmed().filter(|(_, other)| *other == committee).count();
        self.confirmed().map(|(_, committee)| size(committee)).max().unwrap_or(0)
    }

    fn is_paused(&self, now: Instant) -> bool {
        self.paused_at.is_some_and(|at| now < at + PAUSE)
    }

    fn record_seat(&mut self, id: NodeId, committee: u64) {
        let known = self.seats.get(&id);
        if known.is_some() || self.seats.len() < MAX_RIVAL_SEATS {
            let confirmed_at = known.filter(|seat| seat.committee == committee).and_then(|seat| seat.confirmed_at);
            let listing = known.map(|seat| seat.listing).unwrap_or_default();
            self.seats.insert(id, RivalSeat { committee, confirmed_at, listing, has_acked: false, ignored_checks: 0 });
        }
    }

    /// Records that a rival has a quorum. Returns whether that is news for any of its seats.
    fn confirm(&mut self, now: Instant, committee: u64) -> bool {
        let mut is_news = false;
        for seat in self.seats.values_mut().filter(|seat| seat.committee == committee) {
            is_news |= seat.confirmed_at.is_none();
            seat.confirmed_at.get_or_insert(now);
        }
        if is_news && self.paused_at.is_none_or(|at| now.since(at) >= PAUSE_INTERVAL) {
            self.paused_at = Some(now);
        }
        is_news
    }

    /// Removes the members that have left or no longer vote in a rival. An unreachable member stays, because its
    /// committee may be deciding on the other side of a partition.
    fn remove_former_seats<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let announced = self.foreign.as_ref().map(|foreign| foreign.committee);
        self.seats.retain(|id, seat| {
            seat.ignored_checks += u8::from(std::mem::take(&mut seat.has_acked));
            let is_member = seat.listing.review(node, now, *id);
            let is_relevant = seat.confirmed_at.is_some() || announced == Some(seat.committee);
            is_member && is_relevant && seat.ignored_checks < MAX_IGNORED_CHECKS
        });
    }
}

impl<M: Machine> Committee<M> {
    /// Returns whether this member rejects commands, because the cluster has a second committee.
    ///
    /// A halted seat has stopped voting, and stays halted across a restart. A member without a seat learns of the halt
    /// from the seats, once it uses the committee.
    pub fn is_halted(&self) -> bool {
        self.discovery.rivals.is_halted || self.discovery.halt_reports.halted_since.is_some()
    }

    /// Returns when a second committee was detected, and its seats as far as this member knows them.
    pub(crate) fn rival(&self) -> Option<(Instant, Vec<NodeId>)> {
        self.discovery.rivals.report().or_else(|| {
            let since = self.discovery.halt_reports.halted_since?;
            Some((since, self.foreign_notice().map(|notice| notice.seats.clone()).unwrap_or_default()))
        })
    }

    /// Handles a member's report that it has a seat in `committee`, and that this committee has a quorum.
    pub(crate) fn handle_rival_note(&mut self, now: Instant, from: NodeId, committee: u64) {
        if self.can_have_rivals() && committee != self.wire_id() {
            self.discovery.rivals.record_seat(from, committee);
            self.revision += u64::from(self.discovery.rivals.confirm(now, committee));
        }
    }

    /// Handles a datagram of another committee. Only responses to [`Self::ask_rival_seat`] matter.
    pub(crate) fn handle_rival_datagram(&mut self, now: Instant, from: NodeId, committee: u64, mut reader: Reader<'_>) {
        let is_voting =
            matches!(Message::read(&mut reader), Some(Message::Bound { query: CENSUS, height: VOTING, .. }));
        if !is_voting || !self.can_have_rivals() {
            return;
        }
        let notice = self.foreign_notice().filter(|it| it.committee == committee && it.seats.contains(&from));
        let quorum = notice.map(|notice| notice.faults.quorum(notice.seats.len()));

        let rivals = &mut self.discovery.rivals;
        if quorum.is_some() || rivals.seats.get(&from).is_some_and(|seat| seat.committee == committee) {
            rivals.record_seat(from, committee);
        }
        let voters = rivals.seats.values().filter(|seat| seat.committee == committee).count();
        if quorum.is_some_and(|quorum| voters >= quorum) {
            self.revision += u64::from(rivals.confirm(now, committee));
        }
    }

    /// Records that a member has acknowledged a message.
    pub(crate) fn record_rival_ack(&mut self, from: NodeId) {
        if let Some(seat) = self.discovery.rivals.seats.get_mut(&from) {
            seat.has_acked = true;
        }
    }

    /// Queries the seats of rivals if that is due, and decides whether this seat is halted.
    pub(crate) fn review_rivals<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        if !self.can_have_rivals() {
            self.revision += u64::from(!self.discovery.rivals.seats.is_empty());
            self.discovery.rivals.seats.clear();
            self.save_rivals(now, true);
            self.discovery.rivals = Rivals::default();
            return;
        }

        let announced = self.foreign_notice().map(|notice| notice.committee);
        let rivals = &mut self.discovery.rivals;
        if announced != rivals.foreign.as_ref().map(|foreign| foreign.committee) {
            rivals.foreign = announced.map(|committee| ForeignNotice { committee, since: now, is_refuted: false });
        }
        let is_check_due = rivals.check_at.is_none_or(|at| at <= now);
        if rivals.foreign.is_none() && rivals.seats.is_empty() {
            rivals.check_at = None;
        } else if is_check_due {
            rivals.check_at = Some(now + CHECK_INTERVAL);
            self.check_rivals(node, now);
        }

        self.save_rivals(now, is_check_due);
        let is_halted = self.must_halt(now);
        self.revision += u64::from(is_halted != self.discovery.rivals.is_halted);
        self.discovery.rivals.is_halted = is_halted;
    }

    /// A seat that was started without its key pair has no vote, but must not forget its rivals.
    fn can_have_rivals(&self) -> bool {
        self.own_index().is_some() && !is_restored(self.moment().height)
    }

    fn foreign_notice(&self) -> Option<&Notice> {
        self.discovery.notice().filter(|notice| notice.committee != self.wire_id())
    }

    /// Returns whether a rival is large enough to halt this seat, or a smaller one may still have lock holders.
    fn must_halt(&self, now: Instant) -> bool {
        let rivals = &self.discovery.rivals;
        self.has_large_rival() || rivals.largest() > 0 && rivals.is_paused(now)
    }

    /// Returns whether a rival is large enough to halt this seat until an operator intervenes.
    ///
    /// The word of one member, or of as many as may be Byzantine, does not halt a committee of several seats. If such a
    /// rival is real, it is the smaller of the two, and halts itself.
    fn has_large_rival(&self) -> bool {
        let rival_seats = self.discovery.rivals.largest();
        if rival_seats == 0 {
            return false;
        }
        let own_seats = self.seats().len();
        let threshold = self.faults().honest_threshold(own_seats).max(2).min(own_seats);
        rival_seats >= threshold
    }

    fn check_rivals<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let rivals = &mut self.discovery.rivals;
        let seat_count = rivals.seats.len();
        rivals.remove_former_seats(node, now);
        self.revision += u64::from(rivals.seats.len() != seat_count);

        let mut asked: BTreeMap<NodeId, u64> = rivals.seats.iter().map(|(id, seat)| (*id, seat.committee)).collect();
        if let Some(notice) = self.foreign_notice() {
            let mut listed: Vec<NodeId> = notice.seats.iter().copied().take(2 * MAX_SEATS).collect();
            listed.retain(|id| *id != self.me);
            asked.extend(listed.iter().map(|id| (*id, notice.committee)));
            self.contest_notice(now, &listed);
        }
        for (id, committee) in asked {
            self.ask_rival_seat(id, committee);
        }
    }

    /// Reports this committee to the seats that a foreign notice lists, because they cannot see the conflict in their
    /// replica. Takes the notice over if their committee cannot halt this one, so that members find the one that works.
    fn contest_notice(&mut self, now: Instant, listed: &[NodeId]) {
        let Some(since) = self.discovery.rivals.foreign.as_ref().map(|foreign| foreign.since) else { return };
        // The other seats may be alive, but belong to a newer committee.
        self.request_bounds(CENSUS, self.other_seats().into_iter());
        let has_quorum = self.would_have_quorum(&self.seats(), since);
        if has_quorum {
            for id in listed {
                self.send_note(*id, Note::Rival(self.wire_id()));
            }
        }

        let is_refuted = has_quorum && !self.must_halt(now) && now.since(since) >= NOTICE_TIMEOUT;
        if let Some(foreign) = &mut self.discovery.rivals.foreign {
            foreign.is_refuted = is_refuted;
        }
        self.discovery.must_announce |= is_refuted;
    }

    /// Asks a member whether it votes in another committee, with the census query of that committee.
    fn ask_rival_seat(&mut self, id: NodeId, committee: u64) {
        let mut bytes = Vec::new();
        bytes.put_fixed(committee);
        Message::NeedBound(CENSUS).write(&mut bytes);
        Message::Version.write(&mut bytes);
        self.hold_for_network(HeldOutput::Datagram(id, bytes));
    }
}
