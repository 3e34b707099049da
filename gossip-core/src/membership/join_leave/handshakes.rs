//! Tracks in-flight join handshakes. A handshake sends JOIN either once or repeatedly, and expires after
//! `join_timeout`.

use alloc::vec::Vec;

use crate::config::MembershipConfig;
use crate::membership::address_book::merging::Merge;
use crate::time::Instant;

/// Maximum number of concurrent handshakes.
pub(in crate::membership) const MAX_HANDSHAKES: usize = 64;
/// Number of attempts per contact before exponential backoff starts. The backoff matters because many members may join
/// through one contact on a slow link.
const ATTEMPTS_BEFORE_BACKOFF: u32 = 3;
/// Maximum number of times that the retry interval doubles.
const MAX_DOUBLINGS: u32 = 2;
/// Maximum wait for a contact's WELCOME, in units of `join_retry`. The wait is based on how long the contact took to
/// return its cookie, and is capped because that first response may have been slow only because the contact was down.
const MAX_RESPONSE_WAIT: u32 = 8;
/// Number of retries that reuse a cookie, so that one lost packet does not restart the handshake. Later retries omit
/// the cookie, because a contact that has restarted may be unable to decrypt requests that have a cookie.
const COOKIE_REPEATS: u8 = 2;

/// The kinds of handshake, in ascending priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::membership) enum Kind {
    /// JOIN is not retried, but a late response is still accepted.
    Single,
    Repeated,
    /// JOIN is retried, and the outcome is reported to the application.
    Reported,
}

#[derive(Debug)]
pub(in crate::membership) struct Handshake<P> {
    addr: P,
    kind: Kind,
    pub(in crate::membership) merge: Merge,
    began_at: Instant,
    /// When the oldest JOIN that is still waiting for a cookie was sent.
    pub(in crate::membership) asked_at: Option<Instant>,
    /// The most recent cookie from the contact.
    cookie: u64,
    /// Number of retries that will still use `cookie`.
    cookie_repeats: u8,
}

impl<P> Handshake<P> {
    pub(in crate::membership) fn is_repeated(&self) -> bool {
        self.kind != Kind::Single
    }

    /// Whether it is too soon to send an additional JOIN.
    pub(in crate::membership) fn is_busy(&self, now: Instant, config: &MembershipConfig) -> bool {
        self.is_repeated() || now < self.began_at + config.join_retry
    }
}

#[derive(Debug)]
pub(in crate::membership) struct Handshakes<P> {
    /// The handshakes, oldest first.
    open: Vec<Handshake<P>>,
    /// The position in `open` of the next handshake to retry.
    turn: usize,
    /// When the next retry is due.
    turn_at: Option<Instant>,
    /// Number of JOINs sent since the backoff was last reset.
    turns: u32,
}

impl<P: Clone + Eq> Handshakes<P> {
    pub(in crate::membership) fn new() -> Self {
        Self { open: Vec::new(), turn: 0, turn_at: None, turns: 0 }
    }

    pub(in crate::membership) fn get(&self, addr: &P) -> Option<&Handshake<P>> {
        self.open.iter().find(|handshake| handshake.addr == *addr)
    }

    pub(in crate::membership) fn get_mut(&mut self, addr: &P) -> Option<&mut Handshake<P>> {
        self.open.iter_mut().find(|handshake| handshake.addr == *addr)
    }

    /// Starts a handshake, or returns the existing one if it has a higher priority. If the list is full, evicts a
    /// handshake with a lower priority, or returns `None` if there is none.
    pub(in crate::membership) fn begin(
        &mut self,
        now: Instant,
        addr: &P,
        kind: Kind,
        merge: Merge,
    ) -> Option<&mut Handshake<P>> {
        if self.get(addr).is_some_and(|open| open.kind > kind) {
            let open = self.get_mut(addr)?;
            open.merge = open.merge.max(merge);
            return Some(open);
        }

        self.remove(addr);
        if self.open.len() == MAX_HANDSHAKES {
            let lesser = self.open.iter().position(|open| (open.kind, open.merge) < (kind, merge))?;
            self.open.remove(lesser);
        }
        if kind != Kind::Single {
            self.reset_backoff(now);
        }
        let addr = addr.clone();
        self.open.push(Handshake { addr, kind, merge, began_at: now, asked_at: None, cookie: 0, cookie_repeats: 0 });
        self.open.last_mut()
    }

    pub(in crate::membership) fn remove(&mut self, addr: &P) {
        self.open.retain(|handshake| handshake.addr != *addr);
    }

    /// Returns the addresses that are still being retried.
    #[cfg(feature = "access")]
    pub(in crate::membership) fn pending(&self) -> impl Iterator<Item = &P> {
        self.open.iter().filter(|handshake| handshake.is_repeated()).map(|handshake| &handshake.addr)
    }

    /// Resets the backoff, so that the next retry is due immediately.
    pub(in crate::membership) fn reset_backoff(&mut self, now: Instant) {
        self.turn_at = Some(now);
        self.turns = 0;
    }

    /// Whether the application is waiting for the outcome of a join.
    #[cfg(any(feature = "broadcast", feature = "kv"))]
    pub(in crate::membership) fn is_awaited(&self) -> bool {
        self.open.iter().any(|handshake| handshake.kind == Kind::Reported)
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.turn_at
    }

    /// Removes expired handshakes. Returns the address of one whose failure must be reported to the application.
    pub(in crate::membership) fn poll_failed(&mut self, now: Instant, config: &MembershipConfig) -> Option<P> {
        while self.open.first()?.began_at + config.join_timeout <= now {
            let oldest = self.open.remove(0);
            if oldest.kind == Kind::Reported {
                return Some(oldest.addr);
            }
        }
        None
    }

    /// Returns the next address that is due for a JOIN, and the cookie to send (0 if there is none).
    pub(in crate::membership) fn poll_turn(&mut self, now: Instant, config: &MembershipConfig) -> Option<(P, u64)> {
        self.turn_at.take_if(|at| *at <= now)?;
        let count = self.open.len();
        let at = (self.turn..self.turn + count).map(|at| at % count).find(|at| self.open[*at].is_repeated())?;
        self.turn = (at + 1) % count;

        // Before the backoff starts, each address is tried once per `join_retry`, however many there are.
        let waiting = self.open.iter().filter(|handshake| handshake.is_repeated()).count() as u32;
        self.turns = self.turns.saturating_add(1);
        let doublings = (self.turns / waiting).saturating_sub(ATTEMPTS_BEFORE_BACKOFF).min(MAX_DOUBLINGS);
        self.turn_at = Some(now + config.join_retry / waiting * (1 << doublings));

        let handshake = &mut self.open[at];
        handshake.asked_at.get_or_insert(now);
        let cookie = if handshake.cookie_repeats > 0 { handshake.cookie } else { 0 };
        handshake.cookie_repeats = handshake.cookie_repeats.saturating_sub(1);
        Some((handshake.addr.clone(), cookie))
    }

    /// Stores a cookie, and returns whether to respond to it. Only the first cookie after a JOIN is used, because a
    /// slow contact sends one for every retry. The contact's next response may take as long as this one did, so retries
    /// are postponed accordingly.
    pub(in crate::membership) fn accept_cookie(
        &mut self,
        now: Instant,
        config: &MembershipConfig,
        addr: &P,
        cookie: u64,
    ) -> bool {
        let Some(handshake) = self.get_mut(addr) else { return false };
        let Some(asked_at) = handshake.asked_at.take() else { return false };
        handshake.cookie = cookie;
        handshake.cookie_repeats = COOKIE_REPEATS;
        let wait = (now.since(asked_at) * 3 / 2).min(config.join_retry * MAX_RESPONSE_WAIT);
        self.turn_at = self.turn_at.map(|at| at.max(now + wait));
        true
    }

    /// Completes a handshake on WELCOME. Returns whether the application is waiting for the outcome.
    pub(in crate::membership) fn complete(&mut self, addr: &P) -> bool {
        let Some(handshake) = self.get_mut(addr) else { return false };
        handshake.asked_at = None;
        let is_reported = core::mem::replace(&mut handshake.kind, Kind::Single) == Kind::Reported;
        if is_reported {
            self.remove(addr);
        }
        is_reported
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    fn begun(kind: Kind, count: usize) -> (Handshakes<usize>, MembershipConfig) {
        let mut handshakes = Handshakes::new();
        (1..=count).for_each(|addr| assert!(handshakes.begin(at(0), &addr, kind, Merge::Always).is_some()));
        (handshakes, MembershipConfig::default())
    }

    #[test]
    fn contacts_are_retried_round_robin_until_the_timeout() {
        let (mut handshakes, config) = begun(Kind::Reported, 2);
        assert_eq!([0, 0, 1].map(|now| handshakes.poll_turn(at(now), &config)), [Some((1, 0)), None, Some((2, 0))]);
        assert!(handshakes.complete(&1));
        assert_eq!(handshakes.poll_turn(at(2), &config), Some((2, 0)));
        assert_eq!([9, 10, 10].map(|now| handshakes.poll_failed(at(now), &config)), [None, Some(2), None]);
        assert_eq!((handshakes.poll_turn(at(11), &config), handshakes.poll_timeout()), (None, None));
    }

    #[test]
    fn retries_back_off_exponentially() {
        let (mut handshakes, config) = begun(Kind::Reported, 1);
        let mut now = at(0);
        for wait in [1, 1, 1, 2, 4, 4] {
            assert_eq!(handshakes.poll_turn(now, &config), Some((1, 0)));
            now += config.join_retry * wait;
            assert_eq!(handshakes.poll_timeout(), Some(now));
        }
    }

    #[test]
    fn single_join_is_not_retried_but_accepts_a_late_response() {
        let (mut handshakes, config) = begun(Kind::Single, 1);
        handshakes.get_mut(&1).unwrap().asked_at = Some(at(0));
        assert_eq!((handshakes.poll_failed(at(9), &config), handshakes.poll_turn(at(9), &config)), (None, None));
        assert!(handshakes.accept_cookie(at(9), &config, &1, 9));
        assert!(handshakes.poll_failed(at(10), &config).is_none() && handshakes.get(&1).is_none());
    }

    #[test]
    fn first_cookie_of_a_slow_contact_postpones_the_retry() {
        let (mut handshakes, config) = begun(Kind::Reported, 1);
        let moment = |units: u32| at(0) + config.join_retry * units;
        assert_eq!([0, 1].map(|units| handshakes.poll_turn(moment(units), &config)), [Some((1, 0)); 2]);
        assert_eq!([(); 2].map(|()| handshakes.accept_cookie(moment(2), &config, &1, 9)), [true, false]);
        assert_eq!(handshakes.poll_timeout(), Some(moment(5)));
        assert_eq!(handshakes.poll_turn(moment(5), &config), Some((1, 9)));
        assert!(handshakes.accept_cookie(moment(30), &config, &1, 9));
        assert_eq!(handshakes.poll_timeout(), Some(moment(38)), "the contact was down for a while");
    }

    #[test]
    fn cookie_is_reused_for_two_retries() {
        let (mut handshakes, config) = begun(Kind::Reported, 1);
        assert_eq!(handshakes.poll_turn(at(0), &config), Some((1, 0)));
        assert!(handshakes.accept_cookie(at(0), &config, &1, 9));
        assert_eq!([2, 4, 6].map(|now| handshakes.poll_turn(at(now), &config).unwrap().1), [9, 9, 0]);
    }

    #[test]
    fn only_lower_priority_handshakes_are_evicted() {
        for (kind, makes_room) in [(Kind::Single, true), (Kind::Repeated, true), (Kind::Reported, false)] {
            let (mut handshakes, _) = begun(kind, MAX_HANDSHAKES);
            assert_eq!(handshakes.begin(at(0), &0, Kind::Reported, Merge::Always).is_some(), makes_room);
            assert_eq!(handshakes.open.len(), MAX_HANDSHAKES);
        }
    }
}
