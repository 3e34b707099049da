//! Proof that a member has lied.

use gossip_core::NodeId;

use crate::signing::{Faults, Signing};
use crate::wire::bytes::{Put, Reader};
use crate::wire::context::SignedVote;
use crate::wire::message::{read_vote, vote_bytes, write_vote};

/// Two votes of one member that exclude each other. Nobody else can have signed them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proof {
    /// The member.
    pub by: NodeId,
    pub(crate) votes: [SignedVote; 2],
}

impl Proof {
    /// The number of the decision that the votes are about.
    pub fn height(&self) -> u64 {
        self.votes[0].height.0
    }

    /// Whether the member has signed both votes.
    pub(crate) fn is_valid(&self, signing: &Signing) -> bool {
        let [one, other] = &self.votes;
        let place = |vote: &SignedVote| (vote.kind, vote.height, vote.round, vote.by);
        let is_signed = |vote: &SignedVote| signing.is_signed(self.by, &vote_bytes(&vote.message), &vote.signature);
        signing.faults == Faults::Lies
            && place(one) == place(other)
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
