//! Messages between members, and their bytes. Integers are varints, times are in milliseconds before or after now.

mod reader;
mod writer;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use gossip_core::{Identity, Instant};
use siphasher::sip::SipHasher13;

pub(crate) use self::reader::Reader;
pub(crate) use self::writer::Writer;
use crate::task::{Outcome, Record, Skill, State, Task, TaskId};

/// A message between members.
#[derive(Debug, PartialEq)]
pub(crate) enum Message {
    /// Owner to worker: tasks for this skill wait here, or none do any more.
    Offer { skill: Skill, waits: bool },
    /// Worker to owner: there are this many free slots for the skill.
    Take { skill: Skill, slots: u8 },
    /// Owner to worker: tasks to run, and whether more wait.
    Give { skill: Skill, more: bool, tasks: Vec<Given> },
    /// Records for their owner, or for a member that keeps copies.
    Copies(Vec<(TaskId, Record)>),
    /// Worker to owner, perhaps by way of other members.
    Reports(Vec<Report>),
    /// Owner to worker: nobody needs the result any more.
    Stop(TaskId),
    /// Owner to worker: reports of these tasks are overdue. Does the worker still have them?
    Check(Vec<(TaskId, u32)>),
    /// The sender has no room for copies of these tasks, or does not know them. A partial id may be followed by the whole one.
    /// The list may also consist of [marks](crate::store::ends::Mark).
    Refuse(Vec<TaskId>),
    /// The sender takes part in this protocol, and asks whether the receiver does.
    Hello { asks: bool },
    /// The sender would like to have a copy.
    Want(TaskId),
    /// Returns a greeting, and names the sender's version of this protocol. Version 1 returns a `Hello`.
    Version(u8),
    /// Tests whether a message of this length arrives.
    Probe,
    /// Announces a long message.
    Begin(Begin),
    /// The receiver's word about a long message.
    Reply { transfer: u64, reply: Reply },
    /// Bytes of a long message.
    Piece { transfer: u64, offset: usize, data: Vec<u8> },
    /// Worker to owner: bytes of the result so far.
    Part { id: TaskId, start: u32, offset: usize, data: Vec<u8> },
    /// To the next owner: this task without retries has not started.
    Unstarted(TaskId),
}

/// The announcement of a long message.
#[derive(Debug, PartialEq)]
pub(crate) struct Begin {
    pub(crate) transfer: u64,
    /// Lengths of the head and of the body.
    pub(crate) head: usize,
    pub(crate) body: usize,
    /// The task of the body, and the [`digest`] of a body that is a result.
    pub(crate) subject: Option<(TaskId, Option<u64>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    SendAll,
    /// The receiver has the body.
    SendHead,
    /// The receiver has no room now.
    Later,
    /// The message is too long for the receiver's memory.
    Never,
    /// The receiver has handled the message.
    Complete,
}

const REPLIES: [Reply; 5] = [Reply::SendAll, Reply::SendHead, Reply::Later, Reply::Never, Reply::Complete];

/// The kinds of a message's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Body {
    Input,
    Result,
}

/// Maximum lengths of [`Message::Piece`] and [`Message::Part`] without their data.
pub(crate) const PIECE_HEADER: usize = 24;
pub(crate) const PART_HEADER: usize = 56;

/// Tells two results of a task apart.
pub(crate) fn digest(bytes: &[u8]) -> u64 {
    SipHasher13::new().hash(bytes)
}

pub(crate) fn encode_piece(transfer: u64, offset: usize, data: &[u8]) -> Vec<u8> {
    let mut to = Writer::new(Instant::ZERO);
    to.bytes.push(PIECE);
    to.varint(transfer);
    to.varint(offset as u64);
    to.blob(data);
    to.bytes
}

/// A task that an owner gives to a worker.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Given {
    pub(crate) id: TaskId,
    /// Number of this start, from 1.
    pub(crate) start: u32,
    pub(crate) task: Task,
}

/// Maximum length of [`Message::Give`] without its tasks.
pub(crate) const GIVE_HEADER: usize = 35;

/// Maximum length of a task in [`Message::Give`].
pub(crate) fn given_len(task: &Task) -> usize {
    70 + task.skill.len() + task.payload.len()
}

/// News of a task for its owner.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Report {
    pub(crate) id: TaskId,
    pub(crate) start: u32,
    pub(crate) worker: Identity,
    /// Number of members that have passed the report on.
    pub(crate) hops: u8,
    pub(crate) what: What,
}

/// Content of a report.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum What {
    /// The worker has the task, and says this about its progress.
    Running(String),
    /// The task is done.
    Done(Arc<[u8]>),
    /// The run has failed.
    Failed(Arc<[u8]>),
    /// The worker does not have the task any more.
    Gone,
    /// The worker did not start the task.
    Declined,
    /// A user cancels the task. The worker is the member that passes this on.
    Cancel,
}

/// Added to the outcome of a task if its origin decided it.
const FINAL: u8 = 0x80;

/// Marks a saved record without its input.
const SAVED_AGAIN: u8 = 2;

/// Flags of a task.
const CHOOSE_BEST: u8 = 1;
const NEEDS_PERMIT: u8 = 2;
/// Extras follow the payload. Since version 2.
const HAS_EXTRAS: u8 = 4;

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
const UNSTARTED: u8 = 16;

impl Message {
    /// The input or the result of a message about a single task.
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
                [Report { id, what: What::Done(result) | What::Failed(result), .. }] => {
                    Some((*id, Body::Result, result))
                }
                _ => None,
            },
            _ => None,
        }
    }

    pub(crate) fn encode(&self, now: Instant) -> Vec<u8> {
        let mut to = Writer::new(now);
        match self {
            Self::Offer { skill, waits } => {
                to.bytes.extend([OFFER, u8::from(*waits)]);
                to.blob(skill.as_bytes());
            }
            Self::Take { skill, slots } => {
                to.bytes.extend([TAKE, *slots]);
                to.blob(skill.as_bytes());
            }
            Self::Give { skill, more, tasks } => {
                to.bytes.extend([GIVE, u8::from(*more)]);
                to.blob(skill.as_bytes());
                for given in tasks {
                    to.id(given.id);
                    to.varint(given.start.into());
                    to.task(&given.task, &[]);
                }
            }
            Self::Copies(records) => {
                to.bytes.push(COPIES);
                records.iter().for_each(|(id, record)| to.record(*id, record));
            }
            Self::Reports(reports) => {
                to.bytes.push(REPORTS);
                reports.iter().for_each(|report| to.report(report));
            }
            Self::Stop(id) => {
                to.bytes.push(STOP);
                to.id(*id);
            }
            Self::Check(ids) => {
                to.bytes.push(CHECK);
                for (id, start) in ids {
                    to.id(*id);
                    to.varint((*start).into());
                }
            }
            Self::Refuse(ids) => {
                to.bytes.push(REFUSE);
                ids.iter().for_each(|id| to.id(*id));
            }
            Self::Hello { asks } => to.bytes.extend([HELLO, u8::from(*asks)]),
            Self::Want(id) => {
                to.bytes.push(WANT);
                to.id(*id);
            }
            Self::Unstarted(id) => {
                to.bytes.push(UNSTARTED);
                to.id(*id);
            }
            Self::Version(version) => to.bytes.extend([VERSION, *version]),
            Self::Probe => to.bytes.push(PROBE),
            Self::Begin(begin) => to.begin(begin),
            Self::Reply { transfer, reply } => {
                to.bytes.extend([REPLY, *reply as u8]);
                to.varint(*transfer);
            }
            Self::Piece { transfer, offset, data } => return encode_piece(*transfer, *offset, data),
            Self::Part { id, start, offset, data } => {
                to.bytes.push(PART);
                to.id(*id);
                to.varint((*start).into());
                to.varint(*offset as u64);
                to.blob(data);
            }
        }
        to.bytes
    }

    /// Reads a message. `None` if it is invalid, or of a kind that this version does not know.
    pub(crate) fn decode(now: Instant, bytes: &[u8]) -> Option<Self> {
        let mut from = Reader::new(now, bytes);
        let message = match from.u8()? {
            OFFER => Self::Offer { waits: from.flag()?, skill: from.skill()? },
            TAKE => Self::Take { slots: from.u8()?, skill: from.skill()? },
            GIVE => Self::Give { more: from.flag()?, skill: from.skill()?, tasks: from.all(Reader::given)? },
            COPIES => Self::Copies(from.all(Reader::record)?),
            REPORTS => Self::Reports(from.all(Reader::report)?),
            STOP => Self::Stop(from.id()?),
            CHECK => Self::Check(from.all(|from| Some((from.id()?, from.u32()?)))?),
            REFUSE => Self::Refuse(from.all(Reader::id)?),
            HELLO => Self::Hello { asks: from.flag()? },
            WANT => Self::Want(from.id()?),
            UNSTARTED => Self::Unstarted(from.id()?),
            VERSION => Self::Version(from.u8()?),
            PROBE => return Some(Self::Probe),
            BEGIN => Self::Begin(from.begin()?),
            REPLY => Self::Reply { reply: *REPLIES.get(usize::from(from.u8()?))?, transfer: from.varint()? },
            PIECE => Self::Piece { transfer: from.varint()?, offset: from.usize()?, data: from.blob()?.into() },
            PART => Self::Part { id: from.id()?, start: from.u32()?, offset: from.usize()?, data: from.blob()?.into() },
            _ => return None,
        };
        from.is_empty().then_some(message)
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
            (id(2, 300), Record { state: ended, is_final: true, ..record }),
        ]
    }

    fn messages() -> Vec<Message> {
        let skill: Skill = "ocr".parse().unwrap();
        let (id, record) = records().swap_remove(1);
        let report = |what| Report { id, start: 2, worker: identity(3), hops: 1, what };
        let reports = [
            What::Running("page 3 of 9".into()),
            What::Done(b"text"[..].into()),
            What::Failed(b""[..].into()),
            What::Gone,
            What::Declined,
            What::Cancel,
        ];
        vec![
            Message::Offer { skill: skill.clone(), waits: true },
            Message::Take { skill: skill.clone(), slots: 4 },
            Message::Give { skill, more: false, tasks: vec![Given { id, start: 1, task: record.task }] },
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

    /// The file has the bytes of version 0.1.2, a message in each line. Its lines never change.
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
