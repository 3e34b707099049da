//! Proof of equivocation: evidence that a seat has signed two conflicting votes.

use gossip_core::NodeId;

use crate::signing::{Faults, Signing};
use crate::wire::bytes::{Put, Reader};
use crate::wire::context::SignedVote;
use crate::wire::message::{read_vote, vote_bytes, write_vote};

/// Two conflicting votes, both signed by the same member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proof {
    /// The member.
    pub by: NodeId,
    pub(crate) votes: [SignedVote; 2],
}

impl Proof {
    /// Returns the height of the two votes.
    pub fn height(&self) -> u64 {
        self.votes[0].height.0
    }

    /// Whether the member has signed both votes.
    pub(crate) fn is_valid(&self, signing: &Signing) -> bool {
        let [one, other] = &self.votes;
        let index = |vote: &SignedVote| (vote.kind, vote.height, vote.round, vote.by);
        let is_signed = |vote: &SignedVote| signing.is_signed(self.by, &vote_bytes(&vote.message), &vote.signature);
        signing.faults == Faults::Lies
            && index(one) == index(other)
            && one.value != other.value
            && self.votes.iter().all(is_signed)
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.put_node(self.by);
        self.votes.iter().for_each(|vote| write_vote(vote, out));
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self { by: reader.node()?, votes: [read_vote(reader)?, read_vote(reader)?] })
    }
}
