//! Joining a cluster: contacts are asked in turn until each has answered or its time is over.

use alloc::vec::Vec;
use core::hash::Hasher as _;
use core::time::Duration;

use siphasher::sip::SipHasher24;

use crate::config::MembershipConfig;
use crate::error::CommandError;
use crate::identity::{Identity, NodeId};
use crate::membership::Status;
use crate::membership::table::Table;
use crate::peer::Peer;
use crate::random::Rng;
use crate::time::Instant;

/// Maximum number of contacts remembered.
pub(super) const MAX_CONTACTS: usize = 64;
/// Number of questions to each contact after which the time between two of them doubles, and how often it does. Many
/// members may join through one contact behind a slow link.
const BRISK: u32 = 3;
const MAX_DOUBLINGS: u32 = 2;
/// Longest time to wait for a contact's second answer, in units of `join_retry`. The contact may have been down before.
const LONGEST_WAIT: u32 = 8;
/// Number of further questions that repeat a cookie. A join then does not start over for each lost packet. Later
/// questions have none, because a contact that has restarted may be unable to read those with a cookie.
const COOKIE_REPEATS: u8 = 2;
/// Length of a cookie period. A cookie is valid in the period in which it was made, and in the next one.
const COOKIE_LIFE: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct Contact<P> {
    addr: P,
    /// End of the time in which the contact is asked; `None` if it is not being asked.
    asked_until: Option<Instant>,
    /// Whether the application still has to hear of the outcome.
    report: bool,
    /// Whether a failure was reported already.
    failed: bool,
    /// When the contact is forgotten, unless the application gave it. A late answer counts until then.
    passing: Option<Instant>,
    /// When the first question was sent that the contact has not answered with a cookie.
    asked: Option<Instant>,
    /// The contact's last cookie, and the number of questions that will still repeat it.
    cookie: u64,
    cookie_repeats: u8,
    /// End of the time in which a single question may be answered.
    retried: Option<Instant>,
    /// Whether a member was seen at this address since the application gave it.
    met: bool,
    /// Whether the questions ask to merge the contact's cluster with this one.
    merges: bool,
    /// Whether they do so once a member that this node remembers has answered.
    awaits_return: bool,
}

impl<P> Contact<P> {
    /// `passing` is `None` if the application gave the contact.
    fn new(addr: P, asked_until: Option<Instant>, passing: Option<Instant>) -> Self {
        let given = passing.is_none();
        Self {
            addr,
            asked_until,
            report: given,
            failed: false,
            passing,
            asked: None,
            cookie: 0,
            cookie_repeats: 0,
            retried: None,
            met: false,
            merges: given,
            awaits_return: false,
        }
    }

    fn may_answer(&self) -> bool {
        self.asked_until.is_some() || self.passing.is_some() || self.retried.is_some()
    }
}

/// Contacts to ask. Those that the application gave are kept.
#[derive(Debug)]
pub(in crate::membership) struct Joining<P> {
    contacts: Vec<Contact<P>>,
    turn: usize,
    next: Option<Instant>,
    /// When the next contact has its turn. Questions to `hurried` go out in between.
    turn_at: Instant,
    hurried: Option<P>,
    /// Number of questions since a contact was added or answered.
    questions: u32,
    stranger: Option<Stranger<P>>,
    /// The address of the last member that was asked because this node has missed its restart.
    restarted: Option<P>,
    pub(in crate::membership) company: Company,
}

/// The other live members of this node, when it last asked a contact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Company {
    /// There were none, at so many questions in a row.
    None {
        questions: u8,
    },
    /// None of them was heard.
    Unheard,
    Heard,
}

/// An unknown node that probes this one.
#[derive(Debug)]
struct Stranger<P> {
    sender: Identity,
    addr: P,
    /// When the unknown sender is asked to let this node in, if it is still unknown.
    at: Instant,
}

impl<P: Peer> Joining<P> {
    pub(in crate::membership) fn new() -> Self {
        Self {
            contacts: Vec::new(),
            turn: 0,
            next: None,
            turn_at: Instant::ZERO,
            hurried: None,
            questions: 0,
            stranger: None,
            restarted: None,
            company: Company::None { questions: 0 },
        }
    }

    pub(in crate::membership) fn add(
        &mut self,
        now: Instant,
        config: &MembershipConfig,
        addr: P,
    ) -> Result<(), CommandError> {
        let asked_until = Some(now + config.join_timeout);
        let known = self.contacts.iter().position(|contact| contact.addr == addr);
        // A contact that the application did not give makes room, or else one that is not being asked.
        let passing = || {
            let over = |contact: &Contact<P>| contact.asked_until.is_none();
            let passing = self.contacts.iter().position(|contact| contact.passing.is_some());
            passing.or_else(|| self.contacts.iter().position(over))
        };
        let known = if self.contacts.len() == MAX_CONTACTS { known.or_else(passing) } else { known };
        let contact = Contact::new(addr, asked_until, None);
        match known {
            Some(at) => self.contacts[at] = contact,
            None if self.contacts.len() == MAX_CONTACTS => {
                return Err(CommandError::TooManyContacts { max: MAX_CONTACTS });
            }
            None => self.contacts.push(contact),
        }
        self.again(now);
        Ok(())
    }

    pub(super) fn remove(&mut self, addr: &P) {
        self.contacts.retain(|contact| contact.addr != *addr);
    }

    /// Asks a contact for the time `asked_for`, if there is room for it. The application does not hear of the outcome.
    pub(in crate::membership) fn add_quietly(
        &mut self,
        now: Instant,
        asked_for: Duration,
        config: &MembershipConfig,
        addr: &P,
    ) {
        let (asked_until, passing) = (Some(now + asked_for), Some(now + config.join_timeout));
        let contact = Contact::new(addr.clone(), asked_until, passing);
        match self.contacts.iter().position(|known| known.addr == *addr) {
            Some(at) if self.contacts[at].passing.is_some() => self.contacts[at] = contact,
            None if self.contacts.len() < MAX_CONTACTS => self.contacts.push(contact),
            _ => return,
        }
        self.next = Some(now);
    }

    /// Asks an address once, unless it is being asked. The application's join ends when its contact is a member. Later
    /// questions merge no clusters, because the address may belong to another one by then.
    pub(in crate::membership) fn ask_once(
        &mut self,
        now: Instant,
        config: &MembershipConfig,
        addr: &P,
        was_member: bool,
    ) {
        match self.contacts.iter_mut().find(|contact| contact.addr == *addr) {
            Some(contact) if contact.asked_until.is_some() => (),
            Some(contact) if contact.passing.is_none() => {
                contact.merges = !(contact.met || was_member);
                contact.asked_until = Some(now + config.join_retry);
                (contact.asked, contact.retried) = (None, Some(now + config.join_timeout));
                self.next = Some(now);
            }
            _ => self.add_quietly(now, config.join_retry, config, addr),
        }
    }

    /// Hurries the question of [`Self::ask_once`] to a contact that may have restarted.
    pub(in crate::membership) fn await_return(
        &mut self,
        now: Instant,
        config: &MembershipConfig,
        addr: &P,
        merges: bool,
    ) {
        let Some(at) = self.contacts.iter().position(|contact| contact.addr == *addr) else { return };
        let contact = &mut self.contacts[at];
        contact.merges |= merges;
        contact.awaits_return = true;
        // The time of the last question may end before this one is sent. A report to the application is not put off.
        if !contact.report || contact.failed {
            contact.asked_until = contact.asked_until.max(Some(now + config.join_retry));
        }
        self.hurried = Some(addr.clone());
        self.next = Some(now);
    }

    /// Notes that a known member has answered at this address: one of the table, or one from before this node's restart.
    pub(in crate::membership) fn has_returned(&mut self, addr: &P) {
        for contact in self.contacts.iter_mut().filter(|contact| contact.addr == *addr) {
            contact.merges |= contact.awaits_return;
        }
    }

    /// Whether a join of the application has no outcome yet.
    #[cfg(any(feature = "broadcast", feature = "kv"))]
    pub(in crate::membership) fn is_under_way(&self) -> bool {
        self.contacts.iter().any(|contact| contact.report && !contact.failed)
    }

    /// Notes that the table has a row with this address.
    pub(in crate::membership) fn met(&mut self, addr: &P) {
        self.contacts.iter_mut().filter(|contact| contact.addr == *addr).for_each(|contact| contact.met = true);
    }

    /// Whether a join at this address may merge two clusters.
    pub(super) fn merges(&self, addr: &P) -> bool {
        self.contacts.iter().any(|contact| contact.addr == *addr && contact.merges)
    }

    /// Asks a contact again although its time was over, because the node is alone.
    pub(in crate::membership) fn retry(&mut self, now: Instant, config: &MembershipConfig, rng: &mut Rng) {
        if self.next.is_some() || self.contacts.is_empty() {
            return;
        }
        let at = rng.below(self.contacts.len());
        let contact = &mut self.contacts[at];
        (contact.asked_until, contact.merges) = (Some(now + config.join_retry), contact.passing.is_none());
        self.next = Some(now);
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        [self.next, self.stranger.as_ref().map(|stranger| stranger.at)].into_iter().flatten().min()
    }

    /// Remembers an unknown node that probes this one. Usually the news of it is still on its way. Otherwise this node
    /// lost its memory, or two clusters are to become one. One unknown sender at a time is enough for that.
    pub(in crate::membership) fn notice(
        &mut self,
        now: Instant,
        config: &MembershipConfig,
        sender: Identity,
        addr: &P,
    ) {
        let at = now + config.sync_pause() * 2;
        self.stranger.get_or_insert_with(|| Stranger { sender, addr: addr.clone(), at });
    }

    /// Asks an unknown sender to let this node in, unless it is known by now. It is asked only once, so a forged
    /// address receives no more than one question at a time.
    pub(in crate::membership) fn meet(&mut self, now: Instant, config: &MembershipConfig, table: &Table<P>) {
        let Some(Stranger { sender, addr, .. }) = self.stranger.take_if(|stranger| stranger.at <= now) else { return };
        let row = table.find(sender.id).map(|index| table.row(index));
        let has_restarted = row.is_some_and(|row| row.member.generation < sender.generation);
        let has_moved = row.is_some_and(|row| row.member == sender && row.status == Status::Down && row.addr != addr);
        if row.is_none() || has_restarted || has_moved {
            self.add_quietly(now, config.join_retry * 2 / 3, config, &addr);
        }
        if has_restarted {
            self.ask_once(now, config, &addr, true);
            self.restarted = Some(addr);
        }
    }

    /// Whether the member at this address is known to run in a newer generation than the table has.
    pub(in crate::membership) fn has_restarted(&self, addr: &P) -> bool {
        self.restarted.as_ref() == Some(addr)
    }

    /// Returns a contact whose time is over, if the application has to hear of it.
    pub(in crate::membership) fn expired(&mut self, now: Instant) -> Option<P> {
        self.contacts.retain(|contact| contact.passing.is_none_or(|until| until > now));
        self.contacts.iter_mut().for_each(|contact| _ = contact.retried.take_if(|until| *until <= now));
        let over = |contact: &&mut Contact<P>| contact.asked_until.is_some_and(|until| until <= now);
        while let Some(contact) = self.contacts.iter_mut().find(over) {
            contact.asked_until = None;
            if contact.report && !core::mem::replace(&mut contact.failed, true) {
                return Some(contact.addr.clone());
            }
        }
        None
    }

    /// Returns the contact to ask now, and the cookie for the question, or 0.
    pub(in crate::membership) fn due(&mut self, now: Instant, config: &MembershipConfig) -> Option<(P, u64)> {
        self.next.filter(|next| *next <= now)?;
        if let Some(addr) = self.take_hurried(now, config) {
            return Some((addr, 0));
        }
        let count = self.contacts.len();
        let asked = |at: &usize| self.contacts[at % count].asked_until.is_some();
        let Some(at) = (self.turn..self.turn + count).find(asked) else {
            self.next = None;
            return None;
        };
        self.turn = (at + 1) % count;
        // At first each contact is asked once per `join_retry`, however many there are.
        let waiting = self.contacts.iter().filter(|contact| contact.asked_until.is_some()).count() as u32;
        self.questions = self.questions.saturating_add(1);
        let doublings = (self.questions / waiting).saturating_sub(BRISK).min(MAX_DOUBLINGS);
        self.turn_at = now + config.join_retry / waiting * (1 << doublings);
        self.next = Some(self.turn_at);
        let contact = &mut self.contacts[at % count];
        contact.asked.get_or_insert(now);
        let cookie = if contact.cookie_repeats > 0 { contact.cookie } else { 0 };
        contact.cookie_repeats = contact.cookie_repeats.saturating_sub(1);
        Some((contact.addr.clone(), cookie))
    }

    /// Returns the contact of [`Self::await_return`]. The others keep their turns, however often it is hurried.
    fn take_hurried(&mut self, now: Instant, config: &MembershipConfig) -> Option<P> {
        let addr = self.hurried.take()?;
        self.contacts.iter_mut().find(|contact| contact.addr == addr)?.asked.get_or_insert(now);
        let do_others_wait = self.contacts.iter().any(|contact| contact.addr != addr && contact.asked_until.is_some());
        self.next = Some(if do_others_wait { self.turn_at } else { now + config.join_retry });
        Some(addr)
    }

    /// Whether an answer from this contact is expected: it is being asked, or it may still answer late.
    #[cfg(feature = "sealed")]
    pub(in crate::membership) fn is_asked(&self, addr: &P) -> bool {
        self.contacts.iter().any(|contact| contact.addr == *addr && contact.may_answer())
    }

    /// Whether the last question to this contact has no cookie yet.
    pub(in crate::membership) fn awaits_cookie(&self, addr: &P) -> bool {
        self.contacts.iter().any(|contact| contact.addr == *addr && contact.asked.is_some())
    }

    /// Whether to answer a cookie from this contact. Only the first one after a question counts, because a slow contact
    /// sends one for each repeated question. Its next answer may take as long, so no contact is asked before.
    pub(in crate::membership) fn takes_cookie(
        &mut self,
        now: Instant,
        config: &MembershipConfig,
        addr: &P,
        cookie: u64,
    ) -> bool {
        let contact = self.contacts.iter_mut().find(|contact| contact.addr == *addr && contact.may_answer());
        let Some(contact) = contact else { return false };
        let Some(asked) = contact.asked.take() else { return false };
        contact.cookie = cookie;
        contact.cookie_repeats = COOKIE_REPEATS;
        let wait = (now.since(asked) * 3 / 2).min(config.join_retry * LONGEST_WAIT);
        self.next = self.next.map(|next| next.max(now + wait));
        true
    }

    /// Whether the application gave this address as a contact.
    pub(super) fn is_given(&self, addr: &P) -> bool {
        self.contacts.iter().any(|contact| contact.addr == *addr && contact.passing.is_none())
    }

    pub(in crate::membership) fn is_contact(&self, addr: &P) -> bool {
        self.contacts.iter().any(|contact| contact.addr == *addr)
    }

    /// Asks again, without delay, the contacts that have not answered yet.
    pub(in crate::membership) fn again(&mut self, now: Instant) {
        self.next = Some(now);
        self.turn_at = now;
        self.questions = 0;
    }

    /// Notes that a contact let this node in. Returns whether to report that to the application.
    pub(in crate::membership) fn welcomed(&mut self, addr: &P) -> bool {
        let Some(contact) = self.contacts.iter_mut().find(|contact| contact.addr == *addr) else { return false };
        (contact.asked_until, contact.met) = (None, true);
        contact.asked = None;
        contact.cookie_repeats = 0;
        self.restarted.take_if(|restarted| restarted == addr);
        // An answer is still reported after a reported failure.
        core::mem::take(&mut contact.report)
    }
}

/// Proof of addresses without any state: a cookie is SipHash-2-4 of address, id and time under a secret of this node.
#[derive(Debug)]
pub(in crate::membership) struct Cookies {
    secret: [u8; 16],
}

impl Cookies {
    pub(in crate::membership) fn new(rng: &mut Rng) -> Self {
        let mut secret = [0; 16];
        secret[..8].copy_from_slice(&rng.u64().to_be_bytes());
        secret[8..].copy_from_slice(&rng.u64().to_be_bytes());
        Self { secret }
    }

    pub(in crate::membership) fn make<P: Peer>(&self, now: Instant, addr: &P, id: NodeId) -> u64 {
        self.cookie(epoch(now), addr, id)
    }

    pub(in crate::membership) fn proves<P: Peer>(&self, now: Instant, addr: &P, id: NodeId, cookie: u64) -> bool {
        let epoch = epoch(now);
        cookie == self.cookie(epoch, addr, id) || cookie == self.cookie(epoch.wrapping_sub(1), addr, id)
    }

    fn cookie<P: Peer>(&self, epoch: u64, addr: &P, id: NodeId) -> u64 {
        let mut encoded = [0; 255];
        let len = addr.encode(&mut encoded);
        let mut hasher = SipHasher24::new_with_key(&self.secret);
        hasher.write(&epoch.to_be_bytes());
        hasher.write(id.as_bytes());
        hasher.write(&encoded[..len]);
        // Zero stands for no cookie.
        hasher.finish().max(1)
    }
}

fn epoch(now: Instant) -> u64 {
    now.as_micros() / COOKIE_LIFE.as_micros() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    #[test]
    fn a_cookie_proves_one_address_of_one_node_for_a_while() {
        let cookies = Cookies::new(&mut Rng::new([1; 32]));
        let id = NodeId::from_name("a");
        let cookie = cookies.make(at(100), &7_u64, id);
        assert!(cookies.proves(at(100), &7_u64, id, cookie));
        assert!(cookies.proves(at(120), &7_u64, id, cookie));
        assert!(!cookies.proves(at(170), &7_u64, id, cookie));
        assert!(!cookies.proves(at(100), &8_u64, id, cookie));
        assert!(!cookies.proves(at(100), &7_u64, NodeId::from_name("b"), cookie));
        assert!(!cookies.proves(at(100), &7_u64, id, 0));
    }

    #[test]
    fn contacts_are_asked_in_turn_until_their_time_is_over() {
        let config = MembershipConfig::default();
        let mut joining = Joining::new();
        joining.add(at(0), &config, 1_u64).unwrap();
        joining.add(at(0), &config, 2_u64).unwrap();
        assert_eq!(joining.due(at(0), &config), Some((1, 0)));
        assert_eq!(joining.due(at(0), &config), None);
        assert_eq!(joining.due(at(1), &config), Some((2, 0)));
        assert!(joining.welcomed(&1));
        assert_eq!(joining.due(at(2), &config), Some((2, 0)));
        assert_eq!((joining.expired(at(10)), joining.expired(at(10))), (Some(2), None));
        assert_eq!((joining.due(at(11), &config), joining.poll_timeout()), (None, None));
    }

    #[test]
    fn a_contact_that_does_not_answer_is_asked_less_often() {
        let (config, mut joining) = (MembershipConfig::default(), Joining::new());
        let retry = config.join_retry;
        joining.add(at(0), &config, 1_u64).unwrap();
        let mut now = at(0);
        let waits: Vec<u32> = (0..6)
            .map(|_| {
                assert_eq!(joining.due(now, &config), Some((1, 0)));
                let next = joining.poll_timeout().unwrap();
                let wait = next.since(now).as_micros() / retry.as_micros();
                now = next;
                wait as u32
            })
            .collect();
        assert_eq!(waits, [1, 1, 1, 2, 4, 4]);
    }

    #[test]
    fn a_contact_that_may_return_is_asked_although_the_last_question_has_just_ended() {
        let config = MembershipConfig::default();
        let mut joining = Joining::new();
        joining.add(at(0), &config, 1_u64).unwrap();
        joining.welcomed(&1);
        for now in [at(1), at(1) + config.join_retry] {
            joining.ask_once(now, &config, &1, true);
            joining.await_return(now, &config, &1, false);
            assert_eq!(joining.expired(now), None);
            assert_eq!(joining.due(now, &config), Some((1, 0)));
        }
    }

    #[test]
    fn who_was_asked_once_may_answer_late() {
        let config = MembershipConfig::default();
        let mut joining = Joining::new();
        joining.add_quietly(at(0), Duration::from_millis(200), &config, &1_u64);
        assert_eq!(joining.due(at(0), &config), Some((1, 0)));
        assert_eq!((joining.expired(at(1)), joining.due(at(1), &config)), (None, None));
        assert!(
            joining.takes_cookie(at(1), &config, &1, 9) && joining.is_contact(&1),
            "a cookie and a welcome still count"
        );
        assert_eq!(joining.expired(at(10)), None);
        assert!(!joining.takes_cookie(at(10), &config, &1, 9) && !joining.is_contact(&1));
    }

    #[test]
    fn one_cookie_of_a_slow_contact_is_answered_and_its_next_answer_awaited() {
        let (config, mut joining) = (MembershipConfig::default(), Joining::new());
        let moment = |units: u32| at(0) + config.join_retry * units;
        joining.add(at(0), &config, 1_u64).unwrap();
        for units in 0..2 {
            assert_eq!(joining.due(moment(units), &config), Some((1, 0)));
        }
        assert!(joining.takes_cookie(moment(2), &config, &1, 9) && !joining.takes_cookie(moment(2), &config, &1, 9));
        assert_eq!(joining.poll_timeout(), Some(moment(5)));
        assert_eq!(joining.due(moment(5), &config), Some((1, 9)));
        assert!(joining.takes_cookie(moment(30), &config, &1, 9));
        assert_eq!(joining.poll_timeout(), Some(moment(38)), "the contact was down for a while");
    }

    #[test]
    fn a_cookie_is_repeated_twice_unless_the_contact_has_let_this_node_in() {
        let config = MembershipConfig::default();
        let mut joining = Joining::new();
        let cookie_at = |joining: &mut Joining<u64>, seconds| joining.due(at(seconds), &config).unwrap().1;
        joining.add(at(0), &config, 1).unwrap();
        assert_eq!(cookie_at(&mut joining, 0), 0);
        assert!(joining.takes_cookie(at(0), &config, &1, 9));
        assert_eq!([2, 4, 6].map(|seconds| cookie_at(&mut joining, seconds)), [9, 9, 0]);

        assert!(joining.takes_cookie(at(6), &config, &1, 10) && joining.welcomed(&1));
        joining.ask_once(at(20), &config, &1, true);
        assert_eq!(cookie_at(&mut joining, 20), 0);
    }

    #[test]
    fn a_contact_that_is_not_asked_any_more_makes_room_for_another() {
        let config = MembershipConfig::default();
        let mut joining = Joining::new();
        for addr in 0..MAX_CONTACTS as u64 {
            joining.add(at(0), &config, addr).unwrap();
        }
        assert!(joining.add(at(0), &config, 1000).is_err());
        while joining.expired(at(10)).is_some() {}
        assert_eq!(joining.add(at(10), &config, 1000), Ok(()));
        assert!(joining.is_contact(&1000) && joining.contacts.len() == MAX_CONTACTS);
    }

    #[test]
    fn who_was_asked_by_the_way_makes_room_for_a_contact() {
        let config = MembershipConfig::default();
        let mut joining = Joining::new();
        for addr in 0..MAX_CONTACTS as u64 {
            joining.add_quietly(at(0), config.join_timeout, &config, &addr);
        }
        assert_eq!(joining.add(at(0), &config, 1000), Ok(()));
        assert!(joining.is_contact(&1000) && joining.contacts.len() == MAX_CONTACTS);
    }
}
