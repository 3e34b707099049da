//! Replay protection for encrypted packets. The packets from one generation of a member to one generation of another
//! are numbered in sequence, and the receiver accepts each number only once.

use core::time::Duration;

#[cfg(feature = "identities")]
use super::SealClass;
use crate::lane::Lane;
use crate::time::Instant;

/// Size of the replay window in datagrams. UDP rarely reorders much between two members.
const WINDOW: u64 = 128;
/// Maximum amount by which a peer can advance this node's sequence number in one step.
const MAX_JUMP: u64 = 1 << 32;
/// Number of unanswered pings with the pairwise key after which pings fall back to the cluster key.
#[cfg(feature = "identities")]
const MAX_UNANSWERED_PINGS: u8 = 2;

/// The sequence numbers received from one generation of a member.
#[derive(Clone, Copy, Debug, Default)]
struct ReplayWindow {
    /// The highest sequence number received in a datagram.
    datagram: u64,
    /// A bitmap that records which of the 128 numbers up to and including `datagram` have been received.
    window: [u64; 2],
    /// The highest sequence number of a stream frame. Streams preserve order, so frames need no window.
    frame: u64,
}

impl ReplayWindow {
    /// Expands a truncated sequence number to the value closest to the next expected one (RFC 9000, appendix A.3).
    fn expand(&self, low: u32) -> u64 {
        let next = self.datagram.max(self.frame).saturating_add(1);
        let distance = low.wrapping_sub(next as u32) as i32;
        next.checked_add_signed(distance.into()).filter(|number| *number > 0).unwrap_or(low.into())
    }

    /// Whether the number has been received before, or is too old to tell.
    fn is_replay(&self, lane: Lane, number: u64) -> bool {
        if lane == Lane::Stream {
            return number <= self.frame;
        }
        let age = self.datagram.saturating_sub(number);
        number == 0 || age >= WINDOW || number <= self.datagram && self.bits() >> age & 1 != 0
    }

    fn accept(&mut self, lane: Lane, number: u64) {
        if lane == Lane::Stream {
            self.frame = number;
            return;
        }
        let bits = match number.checked_sub(self.datagram) {
            Some(steps) if steps < WINDOW => self.bits() << steps | 1,
            Some(_) => 1,
            None => self.bits() | 1 << (self.datagram - number),
        };
        self.window = [(bits >> 64) as u64, bits as u64];
        self.datagram = self.datagram.max(number);
    }

    /// Returns the window as one integer. It is stored as two `u64`s, because a `u128` would increase the struct's
    /// alignment.
    fn bits(&self) -> u128 {
        u128::from(self.window[0]) << 64 | u128::from(self.window[1])
    }
}

/// The generations of this node that packets may be addressed to: the current one and, for a grace period, the previous
/// one. Each is given by its *epoch*, which counts the generations of this process from 1.
#[derive(Clone, Copy, Debug)]
pub(super) struct Epochs {
    pub(super) current: u32,
    pub(super) previous: Option<u32>,
}

/// Why a packet was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejected {
    /// It cannot be decrypted for any generation of this node.
    Undecryptable,
    /// Its sequence number has been received before, or is too old to tell.
    Stale,
}

/// The encryption state for one peer: the sequence numbers exchanged with it, and the keyring entry that it is known to
/// have. The struct occupies at most 72 bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pair {
    /// The peer's short name (a hash of its id and generation), which ties this state to one generation.
    pub(super) peer: u32,
    /// The `inserted_at` of the peer's table row when this state was last used.
    pub(super) inserted_at: u16,
    /// The generation (epoch) of this node that the replay window applies to.
    epoch: u32,
    /// The last sequence number sent.
    sent: u64,
    received: ReplayWindow,
    /// When a packet with a stale sequence number was last decrypted to check whether it was authentic.
    checked: Option<Instant>,
    /// The byte that identifies the most preferred keyring entry that the member is known to have.
    pub(super) line: Option<u8>,
    /// Whether the member is known to have the pairwise key.
    #[cfg(feature = "identities")]
    pub(super) agreed: bool,
    /// Whether a packet encrypted with the pairwise key has arrived.
    #[cfg(feature = "identities")]
    pub(super) proved: bool,
    /// Number of pings sent with the pairwise key since a packet encrypted with that key last arrived.
    #[cfg(feature = "identities")]
    pub(super) unanswered_pings: u8,
}

const _: () = assert!(size_of::<Pair>() <= 72);

impl Pair {
    /// Decides whether the next packet uses the pairwise key. After `MAX_UNANSWERED_PINGS` unanswered pings, further
    /// pings use the cluster key.
    #[cfg(feature = "identities")]
    pub(super) fn uses_pairwise_key(&mut self, class: SealClass) -> bool {
        let ping = class == SealClass::LivenessQuery;
        self.unanswered_pings = self.unanswered_pings.saturating_add(u8::from(ping));
        class == SealClass::NeedsTrustedSender
            || self.agreed && (!ping || self.unanswered_pings <= MAX_UNANSWERED_PINGS)
    }

    /// Records that a packet encrypted with the pairwise key has arrived.
    #[cfg(feature = "identities")]
    pub(super) fn confirm_pairwise_key(&mut self) {
        (self.agreed, self.proved, self.unanswered_pings) = (true, true, 0);
    }

    /// Tries to decrypt a packet without recording its sequence number in the replay window, because any member could
    /// have forged the packet.
    #[cfg(feature = "identities")]
    pub(super) fn try_uncounted(&self, low: u32, epochs: Epochs, mut opens: impl FnMut(u32, u64) -> bool) -> bool {
        [Some(epochs.current), epochs.previous]
            .into_iter()
            .flatten()
            .any(|epoch| opens(epoch, self.of(epoch).expand(low)))
    }

    /// Creates the state for a new generation of a member. Outgoing sequence numbers continue after `sent`, because
    /// this node may already have sent packets to that generation and since discarded its state for it.
    pub(super) fn new(peer: u32, sent: u64) -> Self {
        Self { peer, sent, ..Self::default() }
    }

    /// Returns the sequence number for the next packet.
    pub(super) fn next(&mut self) -> u64 {
        self.sent = self.sent.saturating_add(1);
        self.sent
    }

    #[cfg(test)]
    pub(super) fn sent(&self) -> u64 {
        self.sent
    }

    /// Returns the highest sequence number received.
    pub(super) fn received(&self) -> u64 {
        self.received.datagram.max(self.received.frame)
    }

    /// Decides whether to decrypt a stale packet to check its authenticity. Returns `true` at most once per `pause`.
    pub(super) fn is_due(&mut self, now: Instant, pause: Duration) -> bool {
        let due = self.checked.is_none_or(|at| now.since(at) >= pause);
        if due {
            self.checked = Some(now);
        }
        due
    }

    /// Advances the outgoing sequence number past `received`, the highest one that the member may have seen. This is
    /// needed if this node was rolled back to an earlier state, or had forgotten the member.
    pub(super) fn skip_to(&mut self, received: u64) {
        self.sent = self.sent.max(received.min(self.sent.saturating_add(MAX_JUMP)));
    }

    /// Accepts a packet, given the lower half of its sequence number. The callback `opens` tries to decrypt the packet,
    /// given an epoch of this node and a full sequence number. It is not called for stale packets.
    pub(super) fn accept(
        &mut self,
        lane: Lane,
        low: u32,
        epochs: Epochs,
        mut opens: impl FnMut(u32, u64) -> bool,
    ) -> Result<(), Rejected> {
        // Once a packet for the current generation has arrived, those for the previous one are rejected.
        let previous = epochs.previous.filter(|previous| *previous == self.epoch);
        for epoch in [Some(epochs.current), previous].into_iter().flatten() {
            let received = self.of(epoch);
            let number = received.expand(low);
            if received.is_replay(lane, number) {
                return Err(Rejected::Stale);
            }
            if opens(epoch, number) {
                self.enter(lane, epoch, number);
                return Ok(());
            }
        }
        Err(Rejected::Undecryptable)
    }

    /// Accepts a packet that is already decrypted, and whose full sequence number is known.
    pub(super) fn accept_opened(&mut self, lane: Lane, epoch: u32, number: u64) -> Result<(), Rejected> {
        if epoch < self.epoch || self.of(epoch).is_replay(lane, number) {
            return Err(Rejected::Stale);
        }
        self.enter(lane, epoch, number);
        Ok(())
    }

    /// Initialises the replay window from a packet that was handled before this node kept any state for its sender.
    /// Earlier packets may have been handled too, so all lower sequence numbers count as received.
    pub(super) fn begin(&mut self, epoch: u32, number: u64) {
        (self.epoch, self.received) = (epoch, ReplayWindow { datagram: number, window: [u64::MAX; 2], frame: number });
    }

    /// Expands `low`, the lower half of a sequence number, using the replay window. Returns the window's epoch (a
    /// generation of this node) and the full number, which may be stale.
    pub(super) fn expand(&self, low: u32) -> (u32, u64) {
        (self.epoch, self.received.expand(low))
    }

    fn of(&self, epoch: u32) -> ReplayWindow {
        if epoch == self.epoch { self.received } else { ReplayWindow::default() }
    }

    fn enter(&mut self, lane: Lane, epoch: u32, number: u64) {
        let mut received = self.of(epoch);
        received.accept(lane, number);
        (self.epoch, self.received) = (epoch, received);
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::random::Rng;

    const EPOCHS: Epochs = Epochs { current: 1, previous: None };

    fn takes(pair: &mut Pair, lane: Lane, number: u64) -> bool {
        pair.accept(lane, number as u32, EPOCHS, |_, tried| tried == number).is_ok()
    }

    #[test]
    fn each_datagram_counts_once_and_may_be_late_by_127() {
        let mut pair = Pair::new(1, 0);
        assert!([3, 1, 130].iter().all(|number| takes(&mut pair, Lane::Datagram, *number)));
        assert!([1, 3, 130, 2, 0].iter().all(|number| !takes(&mut pair, Lane::Datagram, *number)));
        assert!((4..130).rev().all(|number| takes(&mut pair, Lane::Datagram, number)));
        assert!((0..=130).all(|number| !takes(&mut pair, Lane::Datagram, number)));
        assert!(takes(&mut pair, Lane::Datagram, 1000) && !takes(&mut pair, Lane::Datagram, 872));
        assert!(takes(&mut pair, Lane::Datagram, 873));
    }

    #[test]
    fn frames_ascend_and_do_not_disturb_datagrams() {
        let mut pair = Pair::new(1, 0);
        assert!(takes(&mut pair, Lane::Datagram, 5) && takes(&mut pair, Lane::Stream, 900));
        assert!(!takes(&mut pair, Lane::Stream, 900) && !takes(&mut pair, Lane::Stream, 899));
        assert!(takes(&mut pair, Lane::Datagram, 6) && takes(&mut pair, Lane::Stream, 901));
    }

    #[test]
    fn the_upper_half_of_a_number_follows_from_the_last_one() {
        let mut pair = Pair::new(1, 0);
        let far = (1 << 33) - 5;
        assert!(takes(&mut pair, Lane::Datagram, 9) && !takes(&mut pair, Lane::Datagram, far), "too far");
        assert_eq!(pair.accept_opened(Lane::Datagram, 1, far), Ok(()));
        assert!((far + 1..far + 300).all(|number| takes(&mut pair, Lane::Datagram, number)));
        assert!(!takes(&mut pair, Lane::Datagram, far + 200));
        assert_eq!(pair.accept_opened(Lane::Datagram, 1, u64::MAX), Ok(()));
        assert!(takes(&mut pair, Lane::Datagram, u64::MAX - 1) && !takes(&mut pair, Lane::Datagram, u64::MAX));
    }

    #[test]
    fn rolled_back_node_continues_above_the_received_numbers() {
        let mut pair = Pair::new(1, 10);
        pair.skip_to(5);
        assert_eq!(pair.next(), 11);
        pair.skip_to(500);
        assert_eq!(pair.next(), 501);
        pair.skip_to(u64::MAX);
        assert_eq!(pair.next(), 501 + MAX_JUMP + 1, "a lie of a peer costs at most this much");
    }

    /// A process. Each restart creates a new one with a higher generation.
    struct Process {
        number: u32,
        generation: u32,
        /// The previous generation, and when its grace period ends.
        previous: Option<(u32, u64)>,
        /// The last known generation of each other node, and the state shared with it.
        peers: Vec<(u32, Pair)>,
    }

    #[derive(Clone, Copy)]
    struct Sent {
        from: (usize, u32),
        to: (usize, u32),
        counter: u64,
        /// The process that the packet is addressed to.
        process: u32,
        serial: usize,
    }

    impl Process {
        fn receive(&mut self, now: u64, to: usize, packet: &Sent) -> Result<(), Rejected> {
            let (known, pair) = &mut self.peers[packet.from.0];
            if *known != packet.from.1 {
                return Err(Rejected::Undecryptable);
            }
            let previous = self.previous.filter(|(_, until)| now < *until).map(|(generation, _)| generation);
            let epochs = Epochs { current: self.generation, previous };
            pair.accept(Lane::Datagram, packet.counter as u32, epochs, |epoch, counter| {
                (to, epoch) == packet.to && counter == packet.counter
            })
        }
    }

    const NODES: usize = 5;

    /// Simulates nodes that restart, change generation and learn of such changes late, on a network that loses and
    /// reorders packets. An attacker replays old packets to any node. Returns how many packets were sent and accepted.
    fn run(seed: u8) -> (usize, usize) {
        let mut rng = Rng::new([seed; 32]);
        let start = |generation| (0..NODES).map(|_| (generation, Pair::new(0, 0))).collect();
        let mut nodes: Vec<Process> = (0..NODES as u32)
            .map(|number| Process { number, generation: 1, previous: None, peers: start(1) })
            .collect();
        let mut processes = NODES as u32;
        let (mut tape, mut taken): (Vec<Sent>, Vec<bool>) = (Vec::new(), Vec::new());
        let mut flying: Vec<(u64, Sent)> = Vec::new();
        let mut news: Vec<(u64, usize, usize, u32)> = Vec::new();
        let (mut quiet, mut arrived) = (0, 0);
        for now in 0..10_000 {
            news.retain(|(at, to, of, generation)| {
                let peer = &mut nodes[*to].peers[*of];
                if *at <= now && *generation > peer.0 {
                    *peer = (*generation, Pair::new(0, peer.1.sent()));
                }
                *at > now
            });
            let changes = now < 8000 && rng.below(160) == 0;
            if changes {
                let at = rng.below(NODES);
                let generation = nodes[at].generation + 1;
                if rng.below(3) == 0 {
                    let peers = nodes.iter().map(|node| (node.generation, Pair::new(0, 0))).collect();
                    nodes[at] = Process { number: processes, generation, previous: None, peers };
                    processes += 1;
                } else {
                    nodes[at].previous = Some((nodes[at].generation, now + 60));
                    nodes[at].generation = generation;
                }
                news.extend(
                    (0..NODES).filter(|to| *to != at).map(|to| (now + 2 + rng.below(38) as u64, to, at, generation)),
                );
            }
            for _ in 0..3 {
                let (from, to) = (rng.below(NODES), rng.below(NODES));
                if from == to {
                    continue;
                }
                let (process, sender) = (nodes[to].number, &mut nodes[from]);
                let (generation, pair) = &mut sender.peers[to];
                let (to, from) = ((to, *generation), (from, sender.generation));
                let packet = Sent { from, to, counter: pair.next(), process, serial: tape.len() };
                tape.push(packet);
                taken.push(false);
                if rng.below(20) > 0 {
                    flying.push((now + 1 + rng.below(11) as u64, packet));
                }
            }
            let mut due: Vec<(usize, Sent, bool)> =
                flying.iter().filter(|(at, _)| *at <= now).map(|(_, packet)| (packet.to.0, *packet, true)).collect();
            flying.retain(|(at, _)| *at > now);
            for _ in 0..2 {
                let recent = if rng.below(2) == 0 { tape.len().min(400) } else { tape.len() };
                due.push((rng.below(NODES), tape[tape.len() - 1 - rng.below(recent)], false));
            }
            for (to, packet, real) in due {
                let result = if to == packet.from.0 {
                    Err(Rejected::Undecryptable)
                } else {
                    nodes[to].receive(now, to, &packet)
                };
                if result.is_ok() {
                    assert_eq!(nodes[to].number, packet.process, "taken by another process");
                    assert!(!core::mem::replace(&mut taken[packet.serial], true), "taken twice");
                }
                if real && now > 8200 {
                    quiet += 1;
                    // A replayed copy may have arrived first.
                    arrived += usize::from(taken[packet.serial]);
                }
            }
        }
        (quiet, arrived)
    }

    #[test]
    fn replays_are_rejected_and_no_pair_stays_stuck() {
        for seed in 0..12 {
            let (sent, taken) = run(seed);
            assert!(sent > 3000 && sent == taken, "seed {seed}: {taken} of {sent}");
        }
    }
}
