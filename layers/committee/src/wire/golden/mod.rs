//! Golden packets that pin the committee's wire format.
//!
//! Each file has one item per line, and existing lines must never change. All except the census were recorded with
//! 0.1.2.

use std::fmt::Debug;

use arc_malachitebft_core_types::{NilOrVal, Round, SignedMessage, VoteType};
use gossip_core::NodeId;

use crate::census::table::{CENSUS, FAILING_DISK, NO_VOTE, VOTING};
use crate::registry::{Command, Condition, Kind, Name};
use crate::signing::Signature;
use crate::wire::batch::{Batch, Commands};
use crate::wire::bytes::Reader;
use crate::wire::context::{Height, Id, Proposal, SeatIndex, Vote};
use crate::wire::decision::Decision;
use crate::wire::message::{Message, proposal_bytes, vote_bytes};
use crate::wire::note::{Attempt, Note};

const A: NodeId = NodeId::from_bytes([0xaa; 16]);
const B: NodeId = NodeId::from_bytes([0xbb; 16]);

fn line(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).chain(["\n".into()]).collect()
}

/// Checks that the items are written as the lines of `golden`, and read from them.
fn check<T: Debug + PartialEq>(
    golden: &str,
    items: &[T],
    write: impl Fn(&T, &mut Vec<u8>),
    read: impl Fn(&mut Reader<'_>) -> Option<T>,
) {
    let mut listing = String::new();
    for item in items {
        let mut bytes = Vec::new();
        write(item, &mut bytes);
        assert_eq!(read(&mut Reader::new(&bytes)).as_ref(), Some(item));
        listing += &line(&bytes);
    }
    assert_eq!(listing, golden);
}

fn commands() -> Commands {
    Commands { from: A, generation: 1 << 40, first: 300, list: vec![b"one".to_vec(), b"two".to_vec()] }
}

fn proposal(extends: bool) -> Proposal {
    let batch = Batch { by: B, elapsed: 250, commands: vec![commands()], extends };
    assert_eq!(Batch::decode(&batch.encode()).as_ref(), Some(&batch));
    Proposal {
        height: Height(1000),
        round: Round::new(3),
        polka: Round::new(1),
        by: SeatIndex(5),
        value: batch.encode(),
    }
}

fn vote(kind: VoteType, value: NilOrVal<Id>) -> Vote {
    Vote { kind, height: Height(1000), round: Round::new(3), value, by: SeatIndex(5) }
}

#[test]
fn a_digest_has_its_bytes() {
    let digest = Message::Digest { height: 1000, digest: 0x0102_0304_0506_0708 };
    check("0de8070807060504030201\n", &[digest], Message::write, Message::read);
}

#[test]
fn the_census_has_its_bytes() {
    let response = |height| Message::Bound { query: CENSUS, born: 9, height, signature: Signature::default() };
    let messages = [Message::NeedBound(CENSUS), response(NO_VOTE), response(FAILING_DISK), response(VOTING)];
    check(include_str!("census.txt"), &messages, Message::write, Message::read);
}

#[test]
fn messages_have_their_released_bytes() {
    let signature = || Signature::read(&mut Reader::new(&[1; 97])).unwrap();
    let votes = || vec![(SeatIndex(0), Signature::default()), (SeatIndex(2), signature())];
    let id = proposal(false).value.id;
    let mut messages = vec![
        Message::Ask(commands()),
        Message::Propose(SignedMessage::new(proposal(false), signature()), votes()),
        Message::Vote(SignedMessage::new(vote(VoteType::Prevote, NilOrVal::Nil), Signature::default())),
        Message::Vote(SignedMessage::new(vote(VoteType::Precommit, NilOrVal::Val(id)), signature())),
        Message::Need(1000),
        Message::At(1001),
        Message::Decided(1000, Decision { value: proposal(true).value, round: Round::new(3), votes: votes() }),
        Message::NeedPart { height: 1000, part: 2 },
        Message::Part { height: 1000, len: 5000, part: 2, bytes: b"state".to_vec() },
        Message::Sum { height: 1000, sum: id, asks: true },
        Message::Version,
        Message::NeedBound((7, 8)),
        Message::Bound { query: (7, 8), born: 9, height: 1000, signature: signature() },
    ];
    messages.extend(crate::links::fragments::split(b"a long message", 40));
    check(include_str!("messages.txt"), &messages, Message::write, Message::read);
}

#[test]
fn signatures_cover_the_released_bytes() {
    let proposal = proposal(false);
    let vote = vote(VoteType::Precommit, NilOrVal::Val(proposal.value.id));
    assert_eq!(line(&proposal_bytes(&proposal)) + &line(&vote_bytes(&vote)), include_str!("signed.txt"));
}

#[test]
fn notes_have_their_released_bytes() {
    let attempt = Attempt { founder: A, generation: 1 << 40, number: 2 };
    let notes = [
        Note::Invite(attempt),
        Note::Consent(attempt, None),
        Note::Consent(attempt, Some(B)),
        Note::Release(attempt),
        Note::Rival(258),
    ];
    check(include_str!("notes.txt"), &notes, |note, bytes| note.write(bytes), Note::read);
}

#[test]
fn commands_have_their_released_bytes() {
    let name = |kind| Name { kind, text: "deploy".into() };
    let commands = [
        Command::Read { key: "key".into() },
        Command::Renew { life: 300 },
        Command::Claim { life: 300, number: 2, name: name(Kind::Lock), note: "backup".into() },
        Command::Release { life: 300, number: 2, name: name(Kind::Role) },
        Command::Propose { text: "plan".into(), percent: 66, time: 60_000, voters: vec![A, B] },
        Command::Vote { id: 4, yes: true, reason: "fine".into() },
        Command::Write { key: "key".into(), value: Some(b"value".to_vec()), condition: Condition::Version(7) },
        Command::Write { key: "key".into(), value: None, condition: Condition::Always },
    ];
    check(include_str!("commands.txt"), &commands, |command, bytes| bytes.extend(command.to_bytes()), Command::read);
}
