//! The record format of the consensus write-ahead log. Checksums detect corruption and a torn final write.

use std::hash::Hasher as _;

use arc_malachitebft_core_driver::Input;
use arc_malachitebft_core_types::{PolkaCertificate, PolkaSignature, Round, Timeout, TimeoutKind, Validity};
use gossip_core::NodeId;
use siphasher::sip::SipHasher13;

use crate::wire::bytes::{Put, Reader};
use crate::wire::context::{Cx, Height, Id, SeatIndex, Value};
use crate::wire::decision::{Decision, Votes, read_votes, write_votes};
use crate::wire::message::{self, read_id, read_round, write_round};
use crate::wire::note::Attempt;

/// When scanning for intact records after a corrupt one, larger records are skipped to bound the scan's cost.
const MAX_SEARCHED_RECORD_BYTES: usize = 2 * crate::MAX_COMMAND;
/// The start of a [`Record::Rivals`]. It encodes a proposal timeout in the nil round, which never occurs. Version 0.1.8
/// rejects unknown kinds of records, but replays this timeout without effect and ignores the bytes after it.
const RIVALS_PREFIX: [u8; 3] = [7, 0, 0];

/// A record in the log, which a member reads again after a restart.
#[derive(Clone, Debug)]
pub(crate) enum Record {
    /// The whole state, and the generation in which the log began.
    Checkpoint { born: u64, state: Vec<u8> },
    /// A decision.
    Decided(Decision),
    /// An input of the consensus state machine for the undecided height. Replaying these in order restores its state.
    DriverInput(Input<Cx>),
    /// The founding attempt that this member has consented to, if any. It is the only record in its log.
    Consent(Option<Attempt>),
    /// The second committees that this seat knows of. It supersedes earlier records of its kind.
    Rivals(SavedRivals),
}

/// What a seat must remember about second committees across a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SavedRivals {
    /// Whether this seat is waiting for their leases to expire.
    pub(crate) is_paused: bool,
    pub(crate) seats: Vec<SavedRivalSeat>,
}

/// A confirmed seat of a second committee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SavedRivalSeat {
    pub(crate) id: NodeId,
    pub(crate) committee: u64,
    /// Whether the node has had time to save this member in its own list of known members.
    pub(crate) is_remembered: bool,
}

impl SavedRivals {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(u8::from(self.is_paused));
        out.put_integer(self.seats.len() as u64);
        for seat in &self.seats {
            out.put_node(seat.id);
            out.put_fixed(seat.committee);
            out.push(u8::from(seat.is_remembered));
        }
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let is_paused = reader.flag()?;
        let count = reader.count(1)?;
        let read_seat =
            |_| Some(SavedRivalSeat { id: reader.node()?, committee: reader.fixed()?, is_remembered: reader.flag()? });
        let seats = (0..count).map(read_seat).collect::<Option<_>>()?;
        Some(Self { is_paused, seats })
    }
}

impl Record {
    /// Appends the record to `log` as length, checksum and content.
    pub(crate) fn write(&self, log: &mut Vec<u8>) {
        // The state can be large, so avoid copying it twice.
        let mut body = Vec::new();
        let mut rest: &[u8] = &[];
        match self {
            Self::Checkpoint { born, state } => {
                body.push(0);
                body.put_integer(*born);
                body.put_integer(state.len() as u64);
                rest = &state[..];
            }
            Self::Decided(decision) => {
                body.push(1);
                decision.write(&mut body);
            }
            Self::DriverInput(input) => write_input(input, &mut body),
            Self::Rivals(rivals) => {
                body.extend_from_slice(&RIVALS_PREFIX);
                rivals.write(&mut body);
            }
            Self::Consent(consent) => {
                body.push(8);
                if let Some(attempt) = consent {
                    attempt.write(&mut body);
                }
            }
        }
        let mut hasher = SipHasher13::new();
        hasher.write(&body);
        hasher.write(rest);
        log.put_integer((body.len() + rest.len()) as u64);
        log.put_fixed(hasher.finish());
        log.extend_from_slice(&body);
        log.extend_from_slice(rest);
    }

    /// Reads a log of which at least `synced` bytes were synced. A torn last write is dropped.
    ///
    /// # Errors
    /// Returns the offset of any other corruption: a bad record in the synced part, or one that is followed by an
    /// intact record.
    pub(crate) fn read_all(log: &[u8], synced: usize) -> Result<Vec<Self>, usize> {
        let mut records = Vec::new();
        let mut end = 0;
        while let Some((body, len)) = split_record(&log[end..], usize::MAX) {
            records.push(Self::read(&mut Reader::new(body)).ok_or(end)?);
            end += len;
        }
        // The bad record's length may also be corrupt, so the next record could start anywhere.
        let has_intact_record_later =
            || (end + 1..log.len()).any(|at| split_record(&log[at..], MAX_SEARCHED_RECORD_BYTES).is_some());
        if records.is_empty() || end < synced || has_intact_record_later() { Err(end) } else { Ok(records) }
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let mut rest = *reader;
        if rest.bytes(RIVALS_PREFIX.len()) == Some(&RIVALS_PREFIX[..]) {
            // Version 0.1.8 keeps only the prefix when it rewrites the log.
            let rivals = if rest.is_empty() { SavedRivals::default() } else { SavedRivals::read(&mut rest)? };
            return Some(Self::Rivals(rivals));
        }
        Some(match reader.byte()? {
            0 => Self::Checkpoint { born: reader.integer()?, state: reader.block()?.to_vec() },
            1 => Self::Decided(Decision::read(reader)?),
            8 => Self::Consent(Attempt::read(reader)),
            kind => Self::DriverInput(read_input(kind, reader)?),
        })
    }
}

/// Returns the content and length of the record at the start of `bytes`, if it is intact and at most `max` bytes long.
fn split_record(bytes: &[u8], max: usize) -> Option<(&[u8], usize)> {
    let mut reader = Reader::new(bytes);
    let len = reader.count(1).filter(|len| *len <= max)?;
    let checksum = reader.fixed()?;
    let body = reader.bytes(len)?;
    (sum(body) == checksum).then(|| (body, bytes.len() - reader.len()))
}

pub(crate) fn sum(bytes: &[u8]) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(bytes);
    hasher.finish()
}

fn write_input(input: &Input<Cx>, out: &mut Vec<u8>) {
    match input {
        Input::NewRound(height, round, proposer) => {
            out.push(2);
            out.put_integer(height.0);
            write_round(*round, out);
            out.push(proposer.0);
        }
        Input::ProposeValue(round, value) => {
            out.push(3);
            write_round(*round, out);
            out.put_block(value.bytes());
        }
        Input::Proposal(proposal, _) => {
            out.push(4);
            message::write_proposal(proposal, out);
        }
        Input::Vote(vote) => {
            out.push(5);
            message::write_vote(vote, out);
        }
        Input::PolkaCertificate(polka) => {
            out.push(6);
            out.put_integer(polka.height.0);
            write_round(polka.round, out);
            out.extend_from_slice(&polka.value_id.0);
            write_votes(&votes_of(polka), out);
        }
        Input::TimeoutElapsed(timeout) => {
            out.push(7);
            out.push(match timeout.kind {
                TimeoutKind::Propose => 0,
                TimeoutKind::Prevote => 1,
                _ => 2,
            });
            write_round(timeout.round, out);
        }
        // Decisions received from other members end the height, so they never reach the driver.
        Input::CommitCertificate(_) | Input::SyncDecision(_) => {}
    }
}

fn read_input(kind: u8, reader: &mut Reader<'_>) -> Option<Input<Cx>> {
    Some(match kind {
        2 => Input::NewRound(Height(reader.integer()?), read_round(reader)?, SeatIndex(reader.byte()?)),
        3 => Input::ProposeValue(read_round(reader)?, Value::new(reader.block()?)),
        4 => Input::Proposal(message::read_proposal(reader)?, Validity::Valid),
        5 => Input::Vote(message::read_vote(reader)?),
        6 => {
            let height = Height(reader.integer()?);
            let round = read_round(reader)?;
            let id = read_id(reader)?;
            Input::PolkaCertificate(polka(height, round, id, read_votes(reader)?))
        }
        7 => {
            let kind = [TimeoutKind::Propose, TimeoutKind::Prevote, TimeoutKind::Precommit];
            Input::TimeoutElapsed(Timeout { kind: *kind.get(usize::from(reader.byte()?))?, round: read_round(reader)? })
        }
        _ => return None,
    })
}

/// Whether a logged input fits the undecided height and its number of seats. The consensus driver panics if it does
/// not.
pub(crate) fn belongs_to(input: &Input<Cx>, height: u64, seats: usize) -> bool {
    let fits = |input_height: Height, proposer: SeatIndex| input_height.0 == height && usize::from(proposer.0) < seats;
    match input {
        Input::NewRound(input_height, _, proposer) => fits(*input_height, *proposer),
        Input::Proposal(proposal, _) => fits(proposal.height, proposal.by),
        _ => true,
    }
}

/// Builds a polka certificate: the prevotes of a quorum for one value in one round.
pub(crate) fn polka(height: Height, round: Round, value_id: Id, votes: Votes) -> PolkaCertificate<Cx> {
    let polka_signatures = votes.into_iter().map(|(index, signature)| PolkaSignature::new(index, signature)).collect();
    PolkaCertificate { height, round, value_id, polka_signatures }
}

pub(crate) fn votes_of(polka: &PolkaCertificate<Cx>) -> Votes {
    polka.polka_signatures.iter().map(|vote| (vote.address, vote.signature.clone())).collect()
}
