//! Decodes the fields of task messages and of records saved on disk.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::Cursor;
use gossip_core::{Identity, Instant, NodeId};

use super::{
    Assignment, Begin, CHOOSE_BEST, CRASHED, Claimed, FINAL, HAS_EXTRAS, NEEDS_PERMIT, Offer, Report, ReportKind,
    SAVED_WITHOUT_INPUT,
};
use crate::extras::Extras;
use crate::rules::claims::Claims;
use crate::rules::holders::Holders;
use crate::store::tombstones::Tombstone;
use crate::task::{MAX_PROGRESS_LEN, Moment, Outcome, Record, Skill, State, Task, TaskId};

/// One entry of a snapshot or of the journal on disk.
pub(crate) enum SavedEntry {
    /// The record of this task is deleted.
    Removal(TaskId),
    /// The whole record of a task.
    Record(TaskId, Record),
    /// A record whose large input is left out, because an earlier entry has it.
    RecordWithoutInput(TaskId, Record),
}

impl SavedEntry {
    pub(crate) fn id(&self) -> TaskId {
        match self {
            Self::Removal(id) | Self::Record(id, _) | Self::RecordWithoutInput(id, _) => *id,
        }
    }
}

/// Reads the parts of a message. Each method returns `None` at an invalid one.
pub(crate) struct Reader<'a> {
    rest: Cursor<'a>,
    now: Instant,
    /// The origin of the last task id that was read. The next id may refer to it instead of repeating it.
    origin: Option<Identity>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(now: Instant, bytes: &'a [u8]) -> Self {
        Self { rest: Cursor::new(bytes), now, origin: None }
    }

    /// Reads items up to the end.
    pub(super) fn all<T>(&mut self, mut item: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while !self.rest.is_empty() {
            items.push(item(self)?);
        }
        Some(items)
    }

    pub(super) fn u8(&mut self) -> Option<u8> {
        self.rest.array().map(|[byte]| byte)
    }

    pub(super) fn flag(&mut self) -> Option<bool> {
        self.u8().filter(|byte| *byte < 2).map(|byte| byte == 1)
    }

    pub(super) fn varint(&mut self) -> Option<u64> {
        self.rest.varint().ok()
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        self.varint()?.try_into().ok()
    }

    pub(super) fn usize(&mut self) -> Option<usize> {
        self.varint()?.try_into().ok()
    }

    pub(super) fn begin(&mut self) -> Option<Begin> {
        let transfer = self.varint()?;
        let head = self.usize()?;
        let body = self.usize()?;
        let subject = match self.u8()? {
            0 => None,
            1 => Some((self.id()?, None)),
            2 => Some((self.id()?, Some(self.varint()?))),
            _ => return None,
        };
        Some(Begin { transfer, head, body, subject })
    }

    pub(super) fn blob(&mut self) -> Option<&'a [u8]> {
        let len = self.usize()?;
        self.rest.bytes(len)
    }

    pub(super) fn skill(&mut self) -> Option<Skill> {
        Skill::parse_all(core::str::from_utf8(self.blob()?).ok()?)
    }

    fn member(&mut self) -> Option<NodeId> {
        self.rest.array().map(NodeId::from_bytes)
    }

    fn identity(&mut self) -> Option<Identity> {
        Some(Identity::new(self.member()?, self.varint()?))
    }

    pub(super) fn id(&mut self) -> Option<TaskId> {
        let origin = if self.flag()? { self.origin? } else { self.identity()? };
        self.origin = Some(origin);
        Some(TaskId { origin, number: self.varint()? })
    }

    /// Reads an optional duration, encoded as milliseconds plus one, or as zero for `None`.
    fn optional_duration(&mut self) -> Option<Option<Duration>> {
        Some(self.varint()?.checked_sub(1).map(Duration::from_millis))
    }

    /// Reads an age, and returns the moment that long before now.
    fn past_moment(&mut self) -> Option<Moment> {
        Some(Moment::new(self.now).earlier(self.optional_duration()??))
    }

    pub(super) fn task(&mut self) -> Option<(Task, Extras)> {
        let skill = self.skill()?;
        let priority = self.u8()?;
        let retries = self.u8()?;
        let flags = self.u8().filter(|flags| flags & !(CHOOSE_BEST | NEEDS_PERMIT | HAS_EXTRAS) == 0)?;
        let task = Task {
            skill,
            priority,
            retries,
            choose_best: flags & CHOOSE_BEST != 0,
            needs_permit: flags & NEEDS_PERMIT != 0,
            expires: self.optional_duration()?,
            timeout: self.optional_duration()?,
            payload: self.blob()?.into(),
        };
        Some((
            task,
            if flags & HAS_EXTRAS == 0 {
                Extras::default()
            } else {
                Extras::decode(self.blob()?, super::extended_fields::MAX_LEN)?
            },
        ))
    }

    pub(super) fn claims(&mut self) -> Option<Claimed> {
        Some(Claimed { id: self.id()?, claims: Claims::decode(self.blob()?)?, holders: Holders::default() })
    }

    pub(super) fn claims_with_holders(&mut self) -> Option<Claimed> {
        let claimed = self.claims()?;
        Some(Claimed { holders: Holders::decode(self.blob()?)?, ..claimed })
    }

    pub(super) fn offer(&mut self) -> Option<Offer> {
        match self.u8()? {
            0 => Some(Offer::Withdrawn),
            1 => Some(Offer::Available(0)),
            2 => self.u8().map(Offer::Available),
            _ => None,
        }
    }

    pub(super) fn given(&mut self) -> Option<Assignment> {
        let id = self.id()?;
        let start = self.u32()?;
        let (task, extras) = self.task()?;
        Some(Assignment { id, start, task, has_crashed: extras.get(CRASHED).is_some() })
    }

    pub(super) fn record(&mut self) -> Option<(TaskId, Record)> {
        let id = self.id().filter(|id| !Tombstone::is_header(*id))?;
        let starts = self.u32()?;
        let submitted = self.past_moment()?;
        let since = self.past_moment()?;
        let (task, extras) = self.task()?;
        let mut record = Record { extras, starts, ..Record::new(task, self.now) };
        record.read_extended_fields()?;
        record.set_submitted(submitted);
        record.set_state_changed_at(since);
        let kind = self.u8()?;
        let outcome = match kind & !FINAL {
            0 if kind == 0 => return Some((id, record)),
            1 if kind == 1 => return Some((id, Record { state: State::Running(self.identity()?), ..record })),
            2 => Outcome::Done,
            3 => Outcome::Failed,
            4 => Outcome::Lost,
            5 => Outcome::Cancelled,
            6 => Outcome::Expired,
            _ => return None,
        };
        let state = State::Ended { outcome, by: self.member()?, result: self.blob()?.into() };
        Some((id, Record { state, is_decided_by_origin: kind & FINAL != 0, ..record }))
    }

    /// Reads one entry of a snapshot or of the journal.
    pub(crate) fn saved(&mut self) -> Option<SavedEntry> {
        match self.u8()? {
            0 => self.id().map(SavedEntry::Removal),
            1 => self.record().map(|(id, record)| SavedEntry::Record(id, record)),
            SAVED_WITHOUT_INPUT => self.record().map(|(id, record)| SavedEntry::RecordWithoutInput(id, record)),
            _ => None,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(super) fn report(&mut self) -> Option<Report> {
        let id = self.id()?;
        let start = self.u32()?;
        let worker = self.identity()?;
        let hops = self.u8()?;
        let kind = self.u8()?;
        let text = self.blob()?;
        let kind = match kind {
            0 if text.len() <= MAX_PROGRESS_LEN => ReportKind::Running(core::str::from_utf8(text).ok()?.into()),
            1 => ReportKind::Done(text.into()),
            2 => ReportKind::Failed(text.into()),
            3 => ReportKind::Gone,
            4 => ReportKind::Declined,
            5 => ReportKind::Cancel,
            _ => return None,
        };
        Some(Report { id, start, worker, hops, kind })
    }
}
