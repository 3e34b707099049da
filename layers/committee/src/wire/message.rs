//! The consensus, catch-up and read messages that committee members exchange. A datagram can hold several.

use arc_malachitebft_core_types::{NilOrVal, Round, SignedMessage, VoteType};

use crate::requests::reads::QueryId;
use crate::signing::Signature;
use crate::wire::batch::Commands;
use crate::wire::bytes::{Put, Reader};
use crate::wire::context::{Height, Id, Proposal, SeatIndex, SignedProposal, SignedVote, Value, Vote};
use crate::wire::decision::{Decision, Votes, read_votes, write_votes};

/// The highest accepted round, which ensures that later round numbers cannot overflow.
const MAX_ROUND: u64 = 1 << 30;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Message {
    /// Commands that the committee has not decided yet, as far as the sender knows.
    Ask(Commands),
    /// A proposal, possibly forwarded, and the votes for its value in its polka round.
    Propose(SignedProposal, Votes),
    /// A vote, possibly forwarded.
    Vote(SignedVote),
    /// Requests the decisions starting at this height. Zero requests a snapshot.
    Need(u64),
    /// Reports the sender's next height: it has all earlier decisions.
    At(u64),
    /// A decision.
    Decided(u64, Decision),
    /// Requests the snapshot at a height, starting at this part.
    NeedPart { height: u64, part: u64 },
    /// Consecutive parts of the snapshot at a height.
    Part { height: u64, len: u64, part: u64, bytes: Vec<u8> },
    /// The hash of the snapshot at a height, and whether the sender requests confirmation. Only a match gets a
    /// response.
    Sum { height: u64, sum: Id, asks: bool },
    /// Follows the other messages of a datagram, which is dropped without it. Its flag is sent as 0, because 0.1.8
    /// disables large batches and the extension otherwise.
    Version,
    /// Requests a bound for a linearizable read.
    NeedBound(QueryId),
    /// The sender has not voted above this height, with the log that began in this generation.
    Bound { query: QueryId, born: u64, height: u64, signature: Signature },
    /// A fragment of messages that do not fit in a datagram, with their checksum and total length.
    Piece { sum: u64, len: u64, index: u64, bytes: Vec<u8> },
    /// The digest of the sender's history up to a height, or 0 if that differs from the receiver's. It follows
    /// [`Self::Version`].
    Digest { height: u64, digest: u64 },
}

impl Message {
    /// The height of a proposal, a vote or a decision.
    pub(crate) fn height(&self) -> Option<u64> {
        match self {
            Self::Propose(proposal, _) => Some(proposal.height.0),
            Self::Vote(vote) => Some(vote.height.0),
            Self::Decided(height, _) => Some(*height),
            _ => None,
        }
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Ask(commands) => {
                out.push(0);
                commands.write(out);
            }
            Self::Propose(proposal, polka) => {
                out.push(1);
                write_proposal(proposal, out);
                write_votes(polka, out);
            }
            Self::Vote(vote) => {
                out.push(2);
                write_vote(vote, out);
            }
            Self::Need(height) => {
                out.push(3);
                out.put_integer(*height);
            }
            Self::At(height) => {
                out.push(4);
                out.put_integer(*height);
            }
            Self::Decided(height, decision) => {
                out.push(5);
                out.put_integer(*height);
                decision.write(out);
            }
            Self::NeedPart { height, part } => {
                out.push(6);
                out.put_integer(*height);
                out.put_integer(*part);
            }
            Self::Part { height, len, part, bytes } => {
                out.push(7);
                [*height, *len, *part].into_iter().for_each(|field| out.put_integer(field));
                out.put_block(bytes);
            }
            Self::Sum { height, sum, asks } => {
                out.push(8);
                out.put_integer(*height);
                out.extend_from_slice(&sum.0);
                out.push(u8::from(*asks));
            }
            Self::Version => out.extend([9, 0]),
            Self::NeedBound(query) => {
                out.push(10);
                [query.0, query.1].into_iter().for_each(|field| out.put_integer(field));
            }
            Self::Bound { query, born, height, signature } => {
                out.push(11);
                [query.0, query.1, *born, *height].into_iter().for_each(|field| out.put_integer(field));
                signature.write(out);
            }
            Self::Piece { sum, len, index, bytes } => {
                out.push(12);
                out.put_fixed(*sum);
                [*len, *index].into_iter().for_each(|field| out.put_integer(field));
                out.put_block(bytes);
            }
            Self::Digest { height, digest } => {
                out.push(13);
                out.put_integer(*height);
                out.put_fixed(*digest);
            }
        }
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(match reader.byte()? {
            0 => Self::Ask(Commands::read(reader)?),
            1 => Self::Propose(read_proposal(reader)?, read_votes(reader)?),
            2 => Self::Vote(read_vote(reader)?),
            3 => Self::Need(reader.integer()?),
            4 => Self::At(reader.integer()?),
            5 => Self::Decided(reader.integer()?, Decision::read(reader)?),
            6 => Self::NeedPart { height: reader.integer()?, part: reader.integer()? },
            7 => Self::Part {
                height: reader.integer()?,
                len: reader.integer()?,
                part: reader.integer()?,
                bytes: reader.block()?.to_vec(),
            },
            8 => Self::Sum { height: reader.integer()?, sum: read_id(reader)?, asks: reader.flag()? },
            9 => reader.flag().map(|_| Self::Version)?,
            10 => Self::NeedBound((reader.integer()?, reader.integer()?)),
            11 => Self::Bound {
                query: (reader.integer()?, reader.integer()?),
                born: reader.integer()?,
                height: reader.integer()?,
                signature: Signature::read(reader)?,
            },
            12 => Self::Piece {
                sum: reader.fixed()?,
                len: reader.integer()?,
                index: reader.integer()?,
                bytes: reader.block()?.to_vec(),
            },
            13 => Self::Digest { height: reader.integer()?, digest: reader.fixed()? },
            _ => return None,
        })
    }
}

pub(crate) fn write_round(round: Round, out: &mut Vec<u8>) {
    out.put_integer(round.as_u32().map_or(0, |round| u64::from(round) + 1));
}

pub(crate) fn read_round(reader: &mut Reader<'_>) -> Option<Round> {
    match reader.integer()? {
        0 => Some(Round::Nil),
        round @ 1..=MAX_ROUND => Some(Round::new(round as u32 - 1)),
        _ => None,
    }
}

pub(crate) fn read_id(reader: &mut Reader<'_>) -> Option<Id> {
    reader.bytes(32)?.try_into().ok().map(Id)
}

pub(crate) fn write_proposal(proposal: &SignedProposal, out: &mut Vec<u8>) {
    write_head(&proposal.message, out);
    out.put_block(proposal.value.bytes());
    proposal.signature.write(out);
}

fn write_head(proposal: &Proposal, out: &mut Vec<u8>) {
    out.put_integer(proposal.height.0);
    write_round(proposal.round, out);
    write_round(proposal.polka, out);
    out.push(proposal.by.0);
}

/// The bytes of a proposal that are signed.
pub(crate) fn proposal_bytes(proposal: &Proposal) -> Vec<u8> {
    let mut bytes = b"proposal".to_vec();
    write_head(proposal, &mut bytes);
    bytes.extend_from_slice(&proposal.value.id.0);
    bytes
}

pub(crate) fn read_proposal(reader: &mut Reader<'_>) -> Option<SignedProposal> {
    let height = Height(reader.integer()?);
    let (round, polka) = (read_round(reader)?, read_round(reader)?);
    let by = SeatIndex(reader.byte()?);
    let proposal = Proposal { height, round, polka, by, value: Value::new(reader.block()?) };
    Some(SignedMessage::new(proposal, Signature::read(reader)?))
}

pub(crate) fn write_vote(vote: &SignedVote, out: &mut Vec<u8>) {
    write_ballot(&vote.message, out);
    vote.signature.write(out);
}

/// The bytes of a vote that are signed.
pub(crate) fn vote_bytes(vote: &Vote) -> Vec<u8> {
    let mut bytes = b"vote".to_vec();
    write_ballot(vote, &mut bytes);
    bytes
}

fn write_ballot(vote: &Vote, out: &mut Vec<u8>) {
    let precommit = u8::from(vote.kind == VoteType::Precommit);
    let nil = u8::from(vote.value.is_nil());
    out.push(precommit | nil << 1);
    out.put_integer(vote.height.0);
    write_round(vote.round, out);
    out.push(vote.by.0);
    if let NilOrVal::Val(id) = vote.value {
        out.extend_from_slice(&id.0);
    }
}

pub(crate) fn read_vote(reader: &mut Reader<'_>) -> Option<SignedVote> {
    let bits = reader.byte().filter(|bits| *bits < 4)?;
    let kind = if bits & 1 == 0 { VoteType::Prevote } else { VoteType::Precommit };
    let height = Height(reader.integer()?);
    let round = read_round(reader).filter(Round::is_defined)?;
    let by = SeatIndex(reader.byte()?);
    let value = if bits & 2 == 0 { NilOrVal::Val(read_id(reader)?) } else { NilOrVal::Nil };
    Some(SignedMessage::new(Vote { kind, height, round, value, by }, Signature::read(reader)?))
}

#[cfg(test)]
pub(crate) mod tests {
    use gossip_core::NodeId;
    use proptest::prelude::*;

    use super::*;

    fn round() -> impl Strategy<Value = Round> {
        (0..1_u32 << 20).prop_map(Round::new)
    }

    fn signature() -> Signature {
        Signature::read(&mut Reader::new(&[1; 97])).unwrap()
    }

    /// Favours low heights, because the member under test only acts on those.
    fn height() -> impl Strategy<Value = u64> {
        prop_oneof![3 => 0..6_u64, 1 => any::<u64>()]
    }

    pub(crate) fn message() -> impl Strategy<Value = Message> {
        let bytes = || prop::collection::vec(any::<u8>(), 0..50);
        let value = bytes().prop_map(|bytes| Value::new(&bytes)).boxed();
        let commands = (any::<u8>(), any::<u64>(), 1..u64::MAX / 2, prop::collection::vec(bytes(), 0..4));
        let vote = (any::<[bool; 2]>(), height(), round(), any::<u8>(), any::<[u8; 32]>().prop_map(Id));
        let signature = prop_oneof![Just(Signature::default()), Just(signature())].boxed();
        let votes = prop::collection::vec((any::<u8>().prop_map(SeatIndex), signature.clone()), 0..4).boxed();
        let decision = (value.clone(), round(), votes.clone());
        let proposal = (height(), round(), prop_oneof![Just(Round::Nil), round()], any::<u8>(), value);
        prop_oneof![
            commands.prop_map(|(from, generation, first, list)| {
                Message::Ask(Commands { from: NodeId::from_bytes([from; 16]), generation, first, list })
            }),
            (proposal, votes, signature.clone()).prop_map(|((height, round, polka, by, value), votes, signature)| {
                let proposal = Proposal { height: Height(height), round, polka, by: SeatIndex(by), value };
                Message::Propose(SignedMessage::new(proposal, signature), votes)
            }),
            (vote, signature).prop_map(|(([precommit, nil], height, round, by, id), signature)| {
                let kind = if precommit { VoteType::Precommit } else { VoteType::Prevote };
                let value = if nil { NilOrVal::Nil } else { NilOrVal::Val(id) };
                let vote = Vote { kind, height: Height(height), round, value, by: SeatIndex(by) };
                Message::Vote(SignedMessage::new(vote, signature))
            }),
            Just(Message::Version),
            (height(), height()).prop_map(Message::NeedBound),
            ((height(), height()), height(), height()).prop_map(|(query, born, height)| {
                Message::Bound { query, born, height, signature: Signature::default() }
            }),
            (height(), height(), height(), bytes()).prop_map(|(sum, len, index, bytes)| Message::Piece {
                sum,
                len,
                index,
                bytes
            }),
            (height(), height()).prop_map(|(height, digest)| Message::Digest { height, digest }),
            height().prop_map(Message::Need),
            height().prop_map(Message::At),
            (height(), decision).prop_map(|(height, (value, round, votes))| {
                Message::Decided(height, Decision { value, round, votes })
            }),
            (height(), any::<[u8; 32]>(), any::<bool>()).prop_map(|(height, sum, asks)| Message::Sum {
                height,
                sum: Id(sum),
                asks
            }),
            (height(), height()).prop_map(|(height, part)| Message::NeedPart { height, part }),
            (height(), height(), height(), bytes()).prop_map(|(height, len, part, bytes)| Message::Part {
                height,
                len,
                part,
                bytes
            }),
        ]
    }

    proptest! {
        #[test]
        fn messages_are_read_as_they_were_written(messages in prop::collection::vec(message(), 1..4)) {
            let mut bytes = Vec::new();
            messages.iter().for_each(|message| message.write(&mut bytes));
            let mut reader = Reader::new(&bytes);
            for message in messages {
                prop_assert_eq!(Message::read(&mut reader), Some(message));
            }
            prop_assert!(reader.is_empty());
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            _ = Message::read(&mut Reader::new(&bytes));
        }
    }
}
