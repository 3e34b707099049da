//! A decided value with its commit certificate, the votes that prove it to members that did not take part.

use arc_malachitebft_core_types::{NilOrVal, Round, VoteType};
use gossip_core::NodeId;

use crate::signing::{Faults, Signature, Signing};
use crate::wire::bytes::{Put, Reader};
use crate::wire::context::{Height, Id, SeatIndex, Value, Vote};
use crate::wire::message::{read_round, vote_bytes, write_round};

/// The signatures of seats that have voted for the same value.
pub(crate) type Votes = Vec<(SeatIndex, Signature)>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Decision {
    pub(crate) value: Value,
    /// The round of the votes.
    pub(crate) round: Round,
    /// The signed precommits of a quorum. Empty if the committee tolerates only crashes.
    pub(crate) votes: Votes,
}

impl Decision {
    /// Whether the votes prove this decision. A committee that tolerates only crashes needs no proof.
    pub(crate) fn is_proven(&self, height: u64, seats: &[NodeId], signing: &Signing) -> bool {
        signing.faults == Faults::Crashes
            || is_quorum(VoteType::Precommit, Height(height), self.round, self.value.id, &self.votes, seats, signing)
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.put_block(self.value.bytes());
        write_round(self.round, out);
        write_votes(&self.votes, out);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self { value: Value::new(reader.block()?), round: read_round(reader)?, votes: read_votes(reader)? })
    }
}

/// Whether `votes` are valid signatures by a quorum of distinct seats, all for this value in this round.
pub(crate) fn is_quorum(
    kind: VoteType,
    height: Height,
    round: Round,
    id: Id,
    votes: &Votes,
    seats: &[NodeId],
    signing: &Signing,
) -> bool {
    let is_correctly_signed = |(index, signature): &(SeatIndex, Signature)| {
        let message = vote_bytes(&Vote { kind, height, round, value: NilOrVal::Val(id), by: *index });
        seats.get(usize::from(index.0)).is_some_and(|seat| signing.is_signed(*seat, &message, signature))
    };
    let is_distinct =
        votes.iter().enumerate().all(|(at, (index, _))| votes[..at].iter().all(|(other, _)| other != index));
    is_distinct && votes.len() >= signing.faults.quorum(seats.len()) && votes.iter().all(is_correctly_signed)
}

pub(crate) fn write_votes(votes: &Votes, out: &mut Vec<u8>) {
    out.put_integer(votes.len() as u64);
    for (index, signature) in votes {
        out.push(index.0);
        signature.write(out);
    }
}

pub(crate) fn read_votes(reader: &mut Reader<'_>) -> Option<Votes> {
    let count = reader.count(2)?;
    (0..count).map(|_| Some((SeatIndex(reader.byte()?), Signature::read(reader)?))).collect()
}
