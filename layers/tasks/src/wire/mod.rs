//! The messages of the task protocol, and their encoding.
//!
//! Integers are varints. Members share no clock, so times are milliseconds before or after the moment of encoding.
//!
//! See [`crate::task`] for owners, and [`crate::links::transfer`] for a transfer's body and head.

mod extended_fields;
mod reader;
mod writer;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use gossip_core::{Identity, Instant};
use siphasher::sip::SipHasher13;

pub(crate) use self::reader::{Reader, SavedEntry};
pub(crate) use self::writer::Writer;
use crate::rules::claims::Claims;
use crate::rules::holders::Holders;
use crate::task::{Outcome, Record, Skill, State, Task, TaskId};

/// A message between members.
#[derive(Debug, PartialEq)]
pub(crate) enum Message {
    /// Owner to worker: tasks for this skill are waiting, or none are any more.
    Offer { skill: Skill, offer: Offer },
    /// Worker to owner: a request for up to `slots` tasks for this skill.
    Take { skill: Skill, slots: u8, refuses_crashed: bool },
    /// Owner to worker: the response to `Take`, with the tasks to run and whether more are waiting.
    Give { skill: Skill, more: Offer, tasks: Vec<Assignment> },
    /// Task records, for their owner or for a replica.
    Copies(Vec<(TaskId, Record)>),
    /// Worker to owner: progress and results. Other members may forward them.
    Reports(Vec<Report>),
    /// Owner to worker: abort this task, because its result is no longer needed.
    Stop(TaskId),
    /// Owner to worker: a query whether these runs still exist, each given by its task and its start number.
    Check(Vec<(TaskId, u32)>),
    /// The sender has no memory for the copies of these tasks, or does not know the tasks.
    ///
    /// The list has two further uses. A [partial id](TaskId::partial) followed by a full one resolves the partial id.
    /// The list may also consist of [tombstones](crate::store::tombstones::Tombstone).
    Refuse(Vec<TaskId>),
    /// The handshake: the sender speaks this protocol. With `asks` it requests a response.
    Hello { asks: bool },
    /// A query for the record of this task.
    Want(TaskId),
    /// The response to `Hello`, with the sender's version of this protocol. Version 1 responds with `Hello` instead.
    Version(u8),
    /// Padding that tests whether long messages reach the receiver.
    Probe,
    /// Announces a transfer.
    Begin(Begin),
    /// The receiver's response to the announcement or the completion of a transfer.
    Reply { transfer: u64, reply: Reply },
    /// One fragment of a transfer.
    Piece { transfer: u64, offset: usize, data: Vec<u8> },
    /// Worker to owner: output that a running task has streamed.
    Part { id: TaskId, start: u32, offset: usize, data: Vec<u8> },
    /// Owner to replica: the claims on tasks that are about to start. The response contains the claims that the replica
    /// has persisted.
    Claims { is_response: bool, tasks: Vec<Claimed> },
}

/// An owner's statement about its queue for one skill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Offer {
    /// Tasks are waiting, and the first one has this priority. A priority above 0 needs version 4.
    Available(u8),
    /// No more tasks are waiting for this worker.
    Withdrawn,
}

/// One task of [`Message::Claims`]. A response without claims says that its sender has no copy.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Claimed {
    pub(crate) id: TaskId,
    pub(crate) claims: Claims,
    /// Empty for members with a protocol version before 4.
    pub(crate) holders: Holders,
}

/// The announcement of a transfer.
#[derive(Debug, PartialEq)]
pub(crate) struct Begin {
    /// The id that the sender has given to the transfer.
    pub(crate) transfer: u64,
    /// The length of the message without its body, in bytes.
    pub(crate) head: usize,
    /// The length of the input or result, in bytes.
    pub(crate) body: usize,
    /// The task that the body belongs to, and the body's [`digest`] if it is a result. The receiver may already have
    /// it.
    pub(crate) subject: Option<(TaskId, Option<u64>)>,
}

/// The response of a transfer's receiver to its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// Send the head and the body.
    SendAll,
    /// Send only the head, because the receiver already has the body.
    SendHead,
    /// The receiver has no memory for the message now.
    Later,
    /// The message is too long for the receiver's memory.
    Never,
    /// The receiver has handled the message.
    Complete,
}

/// The replies, indexed by their code on the wire.
const REPLIES: [Reply; 5] = [Reply::SendAll, Reply::SendHead, Reply::Later, Reply::Never, Reply::Complete];

/// The kinds of a message's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Body {
    Input,
    Result,
}

/// Maximum length of [`Message::Piece`] without its data.
pub(crate) const PIECE_HEADER: usize = 24;
/// Maximum length of [`Message::Part`] without its data.
pub(crate) const PART_HEADER: usize = 56;

/// Hashes a result, to tell two different results of one task apart.
pub(crate) fn digest(bytes: &[u8]) -> u64 {
    SipHasher13::new().hash(bytes)
}

pub(crate) fn encode_piece(transfer: u64, offset: usize, data: &[u8]) -> Vec<u8> {
    let mut writer = Writer::new(Instant::ZERO);
    writer.bytes.push(PIECE);
    writer.varint(transfer);
    writer.varint(offset as u64);
    writer.blob(data);
    writer.bytes
}

/// A task that an owner gives to a worker.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Assignment {
    pub(crate) id: TaskId,
    /// Number of this start, from 1.
    pub(crate) start: u32,
    pub(crate) task: Task,
    /// Whether the process of its last run has crashed.
    pub(crate) has_crashed: bool,
}

/// Maximum length of [`Message::Give`] without its tasks.
pub(crate) const GIVE_HEADER: usize = 36;

/// Maximum length of a task in [`Message::Give`].
pub(crate) fn given_len(task: &Task) -> usize {
    73 + task.skill.len() + task.payload.len()
}

/// A message to a task's owner about one run of the task, or a cancellation.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Report {
    pub(crate) id: TaskId,
    pub(crate) start: u32,
    pub(crate) worker: Identity,
    /// Number of members that have passed the report on.
    pub(crate) hops: u8,
    pub(crate) kind: ReportKind,
}

/// The content of a report.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ReportKind {
    /// The worker is running the task. The text describes its progress, and may be empty.
    Running(String),
    /// The run has succeeded with this result.
    Done(Arc<[u8]>),
    /// The run has failed for this reason.
    Failed(Arc<[u8]>),
    /// The worker does not have the task any more.
    Gone,
    /// The worker did not start the task.
    Declined,
    /// A user cancels the task. The report's `worker` is the member at which the user asked.
    Cancel,
}

/// A flag in the outcome byte of a record: the member where the task was submitted has decided this outcome.
const FINAL: u8 = 0x80;

/// The tag of a record on disk whose input is left out, because an earlier entry has it.
const SAVED_WITHOUT_INPUT: u8 = 2;

/// Flags of a task.
const CHOOSE_BEST: u8 = 1;
const NEEDS_PERMIT: u8 = 2;
/// The task's optional settings follow its input. Since protocol version 2.
const HAS_EXTRAS: u8 = 4;

// The first byte of each message.
const OFFER: u8 = 0;
const TAKE: u8 = 1;
const GIVE: u8 = 2;
pub(crate) const COPIES: u8 = 3;
pub(crate) const REPORTS: u8 = 4;
const STOP: u8 = 5;
const CHECK: u8 = 6;
const REFUSE: u8 = 7;
const HELLO: u8 = 8;
const WANT: u8 = 9;
const VERSION: u8 = 10;
pub(crate) const PROBE: u8 = 11;
const BEGIN: u8 = 12;
const REPLY: u8 = 13;
const PIECE: u8 = 14;
const PART: u8 = 15;
const CLAIMS: u8 = 17;
const CLAIMS_WITH_HOLDERS: u8 = 18;
const TAKE_WITHOUT_CRASHED: u8 = 19;

/// The extras tag that flags an assigned task whose last run crashed.
const CRASHED: u8 = 24;

impl Message {
    /// Returns the input or the result in a message about a single task.
    pub(crate) fn body(&mut self) -> Option<(TaskId, Body, &mut Arc<[u8]>)> {
        match self {
            Self::Give { tasks, .. } => match &mut tasks[..] {
                [given] => Some((given.id, Body::Input, &mut given.task.payload)),
                _ => None,
            },
            Self::Copies(records) => match &mut records[..] {
                [(id, Record { state: State::Ended { outcome: Outcome::Done, result, .. }, .. })] => {
                    Some((*id, Body::Result, result))
                }
                [(id, Record { task, .. })] => Some((*id, Body::Input, &mut task.payload)),
                _ => None,
            },
            Self::Reports(reports) => match &mut reports[..] {
                [Report { id, kind: ReportKind::Done(result) | ReportKind::Failed(result), .. }] => {
                    Some((*id, Body::Result, result))
                }
                _ => None,
            },
            _ => None,
        }
    }

    pub(crate) fn encode(&self, now: Instant) -> Vec<u8> {
        let mut writer = Writer::new(now);
        match self {
            Self::Offer { skill, offer } => {
                writer.offer(OFFER, *offer);
                writer.blob(skill.as_bytes());
            }
            Self::Take { skill, slots, refuses_crashed } => {
                writer.bytes.extend([if *refuses_crashed { TAKE_WITHOUT_CRASHED } else { TAKE }, *slots]);
                writer.blob(skill.as_bytes());
            }
            Self::Give { skill, more, tasks } => {
                writer.offer(GIVE, *more);
                writer.blob(skill.as_bytes());
                for given in tasks {
                    writer.id(given.id);
                    writer.varint(given.start.into());
                    writer.task(&given.task, if given.has_crashed { &[CRASHED, 0] } else { &[] });
                }
            }
            Self::Copies(records) => {
                writer.bytes.push(COPIES);
                records.iter().for_each(|(id, record)| writer.record(*id, record));
            }
            Self::Reports(reports) => {
                writer.bytes.push(REPORTS);
                reports.iter().for_each(|report| writer.report(report));
            }
            Self::Stop(id) => writer.about(STOP, *id),
            Self::Check(ids) => {
                writer.bytes.push(CHECK);
                for (id, start) in ids {
                    writer.id(*id);
                    writer.varint((*start).into());
                }
            }
            Self::Refuse(ids) => {
                writer.bytes.push(REFUSE);
                ids.iter().for_each(|id| writer.id(*id));
            }
            Self::Hello { asks } => writer.bytes.extend([HELLO, u8::from(*asks)]),
            Self::Want(id) => writer.about(WANT, *id),
            Self::Version(version) => writer.bytes.extend([VERSION, *version]),
            Self::Claims { is_response, tasks } => writer.claims(*is_response, tasks),
            Self::Probe => writer.bytes.push(PROBE),
            Self::Begin(begin) => writer.begin(begin),
            Self::Reply { transfer, reply } => {
                writer.bytes.extend([REPLY, *reply as u8]);
                writer.varint(*transfer);
            }
            Self::Piece { transfer, offset, data } => return encode_piece(*transfer, *offset, data),
            Self::Part { id, start, offset, data } => {
                writer.bytes.push(PART);
                writer.id(*id);
                writer.varint((*start).into());
                writer.varint(*offset as u64);
                writer.blob(data);
            }
        }
        writer.bytes
    }

    /// Reads a message. `None` if it is invalid, or of a kind that this version does not know.
    pub(crate) fn decode(now: Instant, bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(now, bytes);
        let message = match reader.u8()? {
            OFFER => Self::Offer { offer: reader.offer()?, skill: reader.skill()? },
            kind @ (TAKE | TAKE_WITHOUT_CRASHED) => {
                Self::Take { slots: reader.u8()?, skill: reader.skill()?, refuses_crashed: kind != TAKE }
            }
            GIVE => Self::Give { more: reader.offer()?, skill: reader.skill()?, tasks: reader.all(Reader::given)? },
            COPIES => Self::Copies(reader.all(Reader::record)?),
            REPORTS => Self::Reports(reader.all(Reader::report)?),
            STOP => Self::Stop(reader.id()?),
            CHECK => Self::Check(reader.all(|reader| Some((reader.id()?, reader.u32()?)))?),
            REFUSE => Self::Refuse(reader.all(Reader::id)?),
            HELLO => Self::Hello { asks: reader.flag()? },
            WANT => Self::Want(reader.id()?),
            VERSION => Self::Version(reader.u8()?),
            CLAIMS => Self::Claims { is_response: reader.flag()?, tasks: reader.all(Reader::claims)? },
            CLAIMS_WITH_HOLDERS => {
                Self::Claims { is_response: reader.flag()?, tasks: reader.all(Reader::claims_with_holders)? }
            }
            PROBE => return Some(Self::Probe),
            BEGIN => Self::Begin(reader.begin()?),
            REPLY => Self::Reply { reply: *REPLIES.get(usize::from(reader.u8()?))?, transfer: reader.varint()? },
            PIECE => Self::Piece { transfer: reader.varint()?, offset: reader.usize()?, data: reader.blob()?.into() },
            PART => Self::Part {
                id: reader.id()?,
                start: reader.u32()?,
                offset: reader.usize()?,
                data: reader.blob()?.into(),
            },
            _ => return None,
        };
        reader.is_empty().then_some(message)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use core::time::Duration;

    use gossip_core::NodeId;
    use proptest::prelude::*;

    use super::*;
    use crate::extras::Extras;

    const NOW: Instant = Instant::from_micros(10_000_000);

    fn identity(number: u8) -> Identity {
        Identity::new(NodeId::from_bytes([number; 16]), u64::from(number) << 40)
    }

    fn records() -> Vec<(TaskId, Record)> {
        let task = Task {
            priority: 3,
            retries: 2,
            needs_permit: true,
            expires: Some(Duration::from_secs(60)),
            ..Task::new("ocr".parse().unwrap(), b"page")
        };
        let submitted = Instant::from_micros(4_000_000);
        let record = Record { starts: 2, submitted, since: submitted, ..Record::new(task, NOW) };
        let mut extras = Extras::default();
        extras.set_idempotency_key(b"key");
        let running = State::Running(identity(3));
        let ended = State::Ended { outcome: Outcome::Failed, by: identity(4).id, result: b"no ink"[..].into() };
        let id = |origin, number| TaskId { origin: identity(origin), number };
        vec![
            (id(1, 1), record.clone()),
            (id(1, 300), Record { state: running, extras, ..record.clone() }),
            (id(2, 300), Record { state: ended, is_decided_by_origin: true, ..record }),
        ]
    }

    fn messages() -> Vec<Message> {
        let skill: Skill = "ocr".parse().unwrap();
        let (id, record) = records().swap_remove(1);
        let report = |kind| Report { id, start: 2, worker: identity(3), hops: 1, kind };
        let reports = [
            ReportKind::Running("page 3 of 9".into()),
            ReportKind::Done(b"text"[..].into()),
            ReportKind::Failed(b""[..].into()),
            ReportKind::Gone,
            ReportKind::Declined,
            ReportKind::Cancel,
        ];
        vec![
            Message::Offer { skill: skill.clone(), offer: Offer::Available(0) },
            Message::Take { skill: skill.clone(), slots: 4, refuses_crashed: false },
            Message::Give {
                skill,
                more: Offer::Withdrawn,
                tasks: vec![Assignment { id, start: 1, task: record.task, has_crashed: false }],
            },
            Message::Copies(records()),
            Message::Reports(reports.into_iter().map(report).collect()),
            Message::Stop(id),
            Message::Check(vec![(id, 2)]),
            Message::Refuse(vec![id, id]),
            Message::Hello { asks: true },
            Message::Want(id),
            Message::Version(2),
            Message::Begin(Begin { transfer: 7, head: 80, body: 1 << 24, subject: Some((id, Some(u64::MAX))) }),
            Message::Reply { transfer: 7, reply: Reply::Never },
            Message::Piece { transfer: 7, offset: 300, data: vec![1, 2] },
            Message::Part { id, start: 2, offset: 300, data: vec![1, 2] },
        ]
    }

    #[test]
    fn each_message_is_read_as_it_was_written() {
        for message in messages() {
            assert_eq!(Message::decode(NOW, &message.encode(NOW)), Some(message));
        }
    }

    /// The golden file has one message per line, as encoded by version 0.1.2. Its lines must never change.
    #[test]
    fn each_message_has_its_released_bytes() {
        let mut listing = String::new();
        for message in messages().into_iter().chain([Message::Probe]) {
            listing.extend(message.encode(NOW).iter().map(|byte| alloc::format!("{byte:02x}")));
            listing.push('\n');
        }
        assert_eq!(listing, include_str!("golden.txt"));
    }

    #[test]
    fn claims_and_notes_keep_their_bytes() {
        let (id, record) = records().swap_remove(0);
        let bytes = [1, 2, 3, 4, 5, 6, 7, 8, 3];
        let claims = Claims::decode(&bytes).unwrap();
        assert_eq!(claims.sole_open(), crate::Claim::parse("102030405060708-3"));

        let message = Message::Claims {
            is_response: true,
            tasks: vec![Claimed { id, claims: claims.clone(), holders: Holders::default() }],
        };
        let id_bytes = &Message::Want(id).encode(NOW)[1..];
        assert_eq!(message.encode(NOW), [&[17, 1], id_bytes, &[9], &bytes].concat());

        let record = Record { claims: Some(claims), returned_starts: 2, is_unconfirmed: true, ..record };
        let adoptable = Record { adoption: crate::task::Adoption::AfterDrain, ..record.clone() };
        let adoptable = Message::Copies(vec![(id, adoptable)]);
        assert!(adoptable.encode(NOW).ends_with(&[10, 0, 12, 1, 1, 0]));

        let copy = Message::Copies(vec![(id, record)]);
        assert!(copy.encode(NOW).ends_with(&[&[16, 6, 9][..], &bytes, &[8, 1, 2, 10, 0, 0]].concat()));
        for message in [message, copy, adoptable] {
            assert_eq!(Message::decode(NOW, &message.encode(NOW)), Some(message));
        }
    }

    #[test]
    fn the_messages_of_version_4_keep_their_bytes() {
        let (id, record) = records().swap_remove(0);
        let skill: Skill = "a".parse().unwrap();
        let holders = Holders::decode(&[7; 17]).unwrap();
        let claimed = Claimed { id, claims: Claims::default(), holders: holders.clone() };
        let given = Assignment { id, start: 1, task: record.task.clone(), has_crashed: true };
        let listed = [&[17][..], &[7; 17]].concat();
        for (message, start, end) in [
            (Message::Offer { skill: skill.clone(), offer: Offer::Available(9) }, vec![0, 2, 9, 1], vec![b'a']),
            (Message::Take { skill: skill.clone(), slots: 4, refuses_crashed: true }, vec![19, 4, 1], vec![b'a']),
            (Message::Give { skill, more: Offer::Available(9), tasks: vec![given] }, vec![2, 2, 9], vec![2, 24, 0]),
            (Message::Claims { is_response: true, tasks: vec![claimed] }, vec![18, 1], listed.clone()),
            (Message::Copies(vec![(id, Record { holders, ..record })]), vec![3], [&[16], &listed[..], &[0]].concat()),
        ] {
            let bytes = message.encode(NOW);
            assert!(bytes.starts_with(&start) && bytes.ends_with(&end), "{message:?}: {bytes:?}");
            assert_eq!(Message::decode(NOW, &bytes), Some(message));
        }
    }

    #[test]
    fn the_start_of_a_message_is_no_message_or_a_shorter_list() {
        for message in messages() {
            let bytes = message.encode(NOW);
            for len in 0..bytes.len() {
                assert_ne!(Message::decode(NOW, &bytes[..len]), Some(Message::decode(NOW, &bytes).unwrap()));
            }
        }
    }

    proptest! {
        #[test]
        fn no_bytes_make_the_reader_panic(
            kind in 0..20_u8,
            bytes in proptest::collection::vec(any::<u8>(), 0..80),
        ) {
            let bytes: Vec<u8> = core::iter::once(kind).chain(bytes).collect();
            if let Some(message) = Message::decode(NOW, &bytes) {
                let again = Message::decode(NOW, &message.encode(NOW));
                prop_assert!(again.is_some());
            }
        }
    }
}
