//! The committee's fault model (crash or Byzantine), and the message signatures that Byzantine mode requires.

use std::sync::Arc;

use arc_malachitebft_core_driver::ThresholdParams;
use arc_malachitebft_core_types::ThresholdParam;
use gossip_core::{KeyPair, NodeId};

use crate::wire::batch::Commands;
use crate::wire::bytes::{Put, Reader};

/// Domain separator for signatures.
const PROTOCOL: &str = "gossip-committee";
/// Length of a signature with its public key.
pub(crate) const LEN: usize = 96;

/// The faults that a committee tolerates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Faults {
    /// Crash faults: members may stop, but follow the protocol. A quorum is more than half of the seats.
    #[default]
    Crashes,
    /// Byzantine faults: members may also send arbitrary messages. A quorum is more than two thirds of the seats.
    /// Everything is signed, so each member needs a key pair.
    Lies,
}

impl Faults {
    /// Returns the vote thresholds for a decision, and for skipping to a later round.
    pub(crate) fn thresholds(self) -> ThresholdParams {
        match self {
            Self::Crashes => ThresholdParams { quorum: ThresholdParam::new(1, 2), honest: ThresholdParam::new(0, 1) },
            Self::Lies => ThresholdParams::default(),
        }
    }

    /// Number of seats that a decision needs.
    pub fn quorum(self, seats: usize) -> usize {
        self.thresholds().quorum.min_expected(seats as u64) as usize
    }

    /// Returns the smallest number of seats that must include an honest one.
    pub(crate) fn honest_threshold(self, seats: usize) -> usize {
        self.thresholds().honest.min_expected(seats as u64) as usize
    }

    /// Returns the target size of a batch. Together with a quorum's signatures it fits in a datagram, unless the
    /// committee is large.
    pub(crate) fn target_batch_len(self, seats: usize) -> usize {
        match self {
            Self::Crashes => 800,
            Self::Lies => 800_usize.saturating_sub(self.quorum(seats) * (LEN + 2)).max(300),
        }
    }

    pub(crate) fn write(self, out: &mut Vec<u8>) {
        out.push(u8::from(self == Self::Lies));
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(if reader.flag()? { Self::Lies } else { Self::Crashes })
    }
}

/// A signature with its public key. It is empty outside Byzantine mode.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Signature(Option<Arc<[u8; LEN]>>);

impl Signature {
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.push(u8::from(self.0.is_some()));
        self.0.iter().for_each(|bytes| out.extend_from_slice(&bytes[..]));
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let bytes: Option<&[u8; LEN]> = if reader.flag()? { Some(reader.bytes(LEN)?.try_into().ok()?) } else { None };
        Some(Self(bytes.map(|bytes| Arc::new(*bytes))))
    }
}

/// Signs a member's messages for one committee, and verifies those of others.
#[derive(Clone, Debug)]
pub(crate) struct Signing {
    pub(crate) faults: Faults,
    pub(crate) committee: u64,
    pub(crate) key: Option<Arc<KeyPair>>,
}

impl Signing {
    pub(crate) fn sign(&self, message: &[u8]) -> Signature {
        let key = self.key.as_ref().filter(|_| self.faults == Faults::Lies);
        Signature(key.map(|key| Arc::new(key.sign_for(PROTOCOL, &self.with_committee_id(message)))))
    }

    /// Verifies that `by` signed `message`. Always true outside Byzantine mode.
    pub(crate) fn is_signed(&self, by: NodeId, message: &[u8], signature: &Signature) -> bool {
        let has_signed =
            |bytes: &Arc<[u8; LEN]>| KeyPair::has_signed(by, PROTOCOL, &self.with_committee_id(message), bytes);
        self.faults == Faults::Crashes || signature.0.as_ref().is_some_and(has_signed)
    }

    /// Appends this member's signature to a command.
    pub(crate) fn sign_command(&self, generation: u64, number: u64, mut command: Vec<u8>) -> Vec<u8> {
        if let Signature(Some(signature)) = self.sign(&command_bytes(generation, number, &command)) {
            command.extend_from_slice(&signature[..]);
        }
        command
    }

    /// Whether a signed command comes from this member.
    pub(crate) fn is_command_signed(&self, from: NodeId, generation: u64, number: u64, signed: &[u8]) -> bool {
        let Some(command) = strip_signature(self.faults, signed) else { return false };
        let signature = signed[command.len()..].try_into().ok().map(|bytes: [u8; LEN]| Arc::new(bytes));
        self.is_signed(from, &command_bytes(generation, number, command), &Signature(signature))
    }

    pub(crate) fn are_commands_signed(&self, commands: &Commands) -> bool {
        let mut all = (commands.first..).zip(&commands.list);
        all.all(|(number, signed)| self.is_command_signed(commands.from, commands.generation, number, signed))
    }

    /// Prefixes the committee id, so that a signature is valid in this committee only.
    fn with_committee_id(&self, message: &[u8]) -> Vec<u8> {
        [&self.committee.to_le_bytes(), message].concat()
    }
}

/// A signed command without its signature.
pub(crate) fn strip_signature(faults: Faults, signed: &[u8]) -> Option<&[u8]> {
    match faults {
        Faults::Crashes => Some(signed),
        Faults::Lies => signed.len().checked_sub(LEN).map(|len| &signed[..len]),
    }
}

fn command_bytes(generation: u64, number: u64, command: &[u8]) -> Vec<u8> {
    let mut message = b"command".to_vec();
    message.put_integer(generation);
    message.put_integer(number);
    message.extend_from_slice(command);
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_signed_for_its_member_its_number_and_its_committee() {
        let key = Arc::new(KeyPair::new(&[1; 32]));
        let (me, other) = (key.id(), KeyPair::new(&[2; 32]).id());
        let signing = Signing { faults: Faults::Lies, committee: 7, key: Some(key) };
        let signed = signing.sign_command(1, 2, b"do".to_vec());
        assert_eq!(strip_signature(Faults::Lies, &signed), Some(&b"do"[..]));
        assert!(signing.is_command_signed(me, 1, 2, &signed));
        assert!(!signing.is_command_signed(other, 1, 2, &signed) && !signing.is_command_signed(me, 1, 3, &signed));
        assert!(!signing.is_command_signed(me, 1, 2, b"do"));
        assert!(!Signing { committee: 8, ..signing.clone() }.is_command_signed(me, 1, 2, &signed));
        let trusting = Signing { faults: Faults::Crashes, ..signing };
        assert_eq!(trusting.sign_command(1, 2, b"do".to_vec()), b"do");
        assert!(trusting.is_command_signed(other, 9, 9, b"do"));
    }

    #[test]
    fn a_decision_needs_more_than_the_liars_and_the_crashed() {
        for (seats, quorum, honest_threshold) in [(1, 1, 1), (3, 3, 2), (4, 3, 2), (7, 5, 3), (13, 9, 5)] {
            assert_eq!((Faults::Lies.quorum(seats), Faults::Lies.honest_threshold(seats)), (quorum, honest_threshold));
        }
        assert_eq!([1, 2, 3, 4, 5].map(|seats| Faults::Crashes.quorum(seats)), [1, 2, 2, 3, 3]);
    }
}
