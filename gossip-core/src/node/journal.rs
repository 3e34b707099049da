//! A node's state on disk as a snapshot and a journal of changes, and the recovery from both.
//!
//! ```text
//! "gossip-changes" 0 1 | position 16 | 0, or 1 and the members
//!   | writers: count, (id 16, generation 8, runs: count, (first 8, last 8)...)... | keys | checksum 8
//! ```
//! Members, keys and checksum have the form that they have in a snapshot. If the members have hints, the version is 2.
//!
//! The record of [`Node::member_record`] has the position 0, no members and no writers, and then "members" and its list.
//! The heads of broadcast may follow. Versions up to 0.1.3 skip it, as a record that they hold already.

use alloc::vec::Vec;

use super::Node;
use crate::kv::{Position, Replay};
use crate::membership::{FormerMember, SavedMember};
use crate::peer::Peer;
use crate::protocol::Protocol as _;
use crate::snapshot::{self, Layout, Reader, SnapshotError, SnapshotSum, checksum, seal};
use crate::time::Instant;

const MAGIC: &[u8; 16] = b"gossip-changes\x00\x01";
const MAGIC_WITH_HINTS: &[u8; 16] = b"gossip-changes\x00\x02";
/// Number of zero bytes between the magic and the tag of a member record.
const MEMBER_RECORD_ZEROS: usize = 21;
const MEMBER_RECORD_TAG: &[u8] = b"members";

/// Restores a new node from its snapshot and its journal, in pieces. From [`Node::recover`].
///
/// After an error the node holds a part of the state, and must be dropped.
#[derive(Debug)]
#[must_use = "the node is ready only after `finish`"]
pub struct Recovery<'a, P: Peer> {
    node: &'a mut Node<P>,
    now: Instant,
    replay: Replay,
    /// The newest member list.
    members: Vec<SavedMember<P>>,
    /// The members of the last member record.
    known_members: Option<Vec<FormerMember<P>>>,
    /// Whether there was a snapshot with a position in the journal.
    has_position: bool,
}

impl<P: Peer> Node<P> {
    /// Begins to restore this node, which must be new. Afterwards it tracks its changes for [`Self::take_changes`]. A node
    /// that has nothing stored calls [`Recovery::finish`] at once.
    pub fn recover(&mut self, now: Instant) -> Recovery<'_, P> {
        Recovery {
            node: self,
            now,
            replay: Replay::default(),
            members: Vec::new(),
            known_members: None,
            has_position: false,
        }
    }

    /// Whether keys or the member list have changed since the last [`Self::take_changes`].
    pub fn has_changes(&mut self) -> bool {
        self.kv.has_changes() || self.changed_members().is_some()
    }

    /// Returns the next record for the journal: all changes since the last one, whoever made them. The journal needs
    /// all records in their order, except for those that were taken before its snapshot began.
    pub fn take_changes(&mut self, now: Instant) -> Vec<u8> {
        let now = self.shared.cx(now).now;
        let members = self.changed_members();
        let revision = self.members().revision();
        let has_hints = members.is_some() && self.snapshot().has_hints();
        let mut out = Vec::from(if has_hints { MAGIC_WITH_HINTS } else { MAGIC });
        self.kv.tracking.as_ref().map(|tracking| tracking.position(now, 0)).unwrap_or_default().put(&mut out);
        out.push(u8::from(members.is_some()));
        if let Some((members, tracking)) = members.zip(self.kv.tracking.as_mut()) {
            tracking.members = (revision, checksum(&members));
            out.extend_from_slice(&members);
        }
        self.kv.put_changes(now, self.date(), &mut out);
        seal(out)
    }

    /// Returns a record with the ids and metadata of up to 256 members. After a restart, the node shows those that do
    /// not return as down. Without this record it knows only their addresses. The record also says which
    /// broadcast messages the node has had, so that its next run can report those that it has missed.
    ///
    /// Append it behind a record of [`Self::take_changes`], whenever it has changed. No snapshot holds it, so append it
    /// again before the journal drops it.
    #[doc(hidden)]
    pub fn member_record(&mut self, now: Instant) -> Vec<u8> {
        let mut out = [MAGIC, &[0; MEMBER_RECORD_ZEROS][..], MEMBER_RECORD_TAG].concat();
        self.membership.put_known_members(&self.shared.cx(now), &mut out);
        #[cfg(feature = "broadcast")]
        self.broadcast.put_heads(&self.shared.cx(now), &mut out);
        seal(out)
    }

    /// A number that grows when [`Self::member_record`] may say something new about broadcast messages.
    #[cfg(feature = "broadcast")]
    #[doc(hidden)]
    pub fn message_revision(&self) -> u64 {
        self.broadcast.heads_revision()
    }

    /// Bounds the memory for changes while a disk takes no records. Returns true if the changes were too many and are
    /// forgotten. Only a new snapshot has them then.
    #[doc(hidden)]
    pub fn shed_changes(&mut self) -> bool {
        self.kv.shed_changes(self.shared.config.kv.max_entries)
    }

    /// Returns the encoded member list, if the journal has another one.
    fn changed_members(&mut self) -> Option<Vec<u8>> {
        let revision = self.members().revision();
        let (_, sum) = self.kv.tracking.as_ref().map(|tracking| tracking.members).filter(|last| last.0 != revision)?;
        let members = self.encoded_members();
        if checksum(&members) == sum {
            self.kv.tracking.as_mut()?.members.0 = revision;
            return None;
        }
        Some(members)
    }

    fn encoded_members(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.snapshot().put_members(&mut out);
        out
    }
}

impl<P: Peer> Recovery<'_, P> {
    /// Restores the snapshot, from pieces of any size. Call it at most once, before the records.
    ///
    /// # Errors
    /// If the snapshot is damaged, cut short or of another version.
    pub fn snapshot(&mut self, pieces: &mut dyn Iterator<Item = Vec<u8>>) -> Result<(), SnapshotError> {
        let (mut unread, mut sum, mut keys) = (Vec::new(), SnapshotSum::default(), None);
        for piece in pieces {
            unread.extend_from_slice(&piece);
            let mut reader = Reader::new(&unread);
            if keys.is_none() {
                keys = self.read_head(&mut reader)?;
            }
            let Some(left) = &mut keys else { continue };
            let cx = &mut self.node.shared.cx(self.now);
            while *left > 0 && self.node.kv.replay_key(cx, &mut self.replay, &mut reader)? {
                *left -= 1;
            }
            let read = unread.len() - reader.rest().len();
            sum.add(&unread[..read]);
            unread.drain(..read);
        }
        if keys != Some(0) || unread != sum.finish() {
            return Err(SnapshotError::Damaged);
        }
        if !self.has_position {
            // Older journals hold single writes, which are merged, and need the whole context for that.
            self.node.kv.note_ahead(&self.node.shared.cx(self.now), &mut self.replay);
        }
        Ok(())
    }

    /// Reads all that comes before the keys of a snapshot, and returns their number. `None` asks for more bytes.
    fn read_head(&mut self, reader: &mut Reader<'_>) -> Result<Option<u32>, SnapshotError> {
        let Some(magic) = reader.array() else { return Ok(None) };
        let Layout { has_position, has_hints } = Layout::read(&magic)?;
        self.has_position = has_position;
        let position = if has_position { Position::read(reader) } else { Some(Position { number: 1, running_ms: 0 }) };
        Ok(position.and_then(|position| {
            (self.replay, self.members) = (Replay::after(position), reader.members(has_hints)?);
            self.node.kv.replay_runs(&mut self.node.shared.cx(self.now), reader)
        }))
    }

    /// Restores the next record of the journal, from [`Node::take_changes`], [`Node::member_record`] or
    /// [`crate::kv::Writes::take`]. Returns false if the snapshot holds it already.
    ///
    /// # Errors
    /// If the record is damaged, cut short or of another version.
    pub fn record(&mut self, record: &[u8]) -> Result<bool, SnapshotError> {
        if record.starts_with(snapshot::MAGIC) {
            // A node restores all such records before it writes its first snapshot with a position.
            return if self.has_position { Ok(false) } else { self.node.restore(self.now, record).map(|()| true) };
        }
        let (content, sum) = record.split_last_chunk::<8>().ok_or(SnapshotError::Format)?;
        let hinted_body = content.strip_prefix(MAGIC_WITH_HINTS);
        let body = hinted_body.or(content.strip_prefix(MAGIC)).ok_or(SnapshotError::Format)?;
        (checksum(content) == *sum)
            .then(|| self.replay_record(Reader::new(body), hinted_body.is_some()))
            .flatten()
            .ok_or(SnapshotError::Damaged)
    }

    fn replay_record(&mut self, mut reader: Reader<'_>, has_hints: bool) -> Option<bool> {
        let after_zeros = reader.rest().strip_prefix(&[0; MEMBER_RECORD_ZEROS]);
        if let Some(list) = after_zeros.and_then(|rest| rest.strip_prefix(MEMBER_RECORD_TAG)) {
            let mut reader = Reader::new(list);
            self.known_members = Some(FormerMember::read_all(&mut reader)?);
            #[cfg(feature = "broadcast")]
            self.node.broadcast.restore_heads(&self.node.shared.cx(self.now), reader.rest())?;
            return Some(true);
        }

        let position = Position::read(&mut reader)?;
        let members = if reader.array()? == [0] { None } else { Some(reader.members(has_hints)?) };
        self.replay.note_date(position, Reader::new(reader.rest()));
        if !self.replay.advance(position) {
            return Some(false);
        }
        if let Some(members) = members {
            self.members = members;
        }
        self.node.kv.replay_changes(&mut self.node.shared.cx(self.now), &mut self.replay, reader).map(|()| true)
    }

    /// Ends the recovery. The members become contacts, as with [`Node::restore`]. Returns whether the node needs a new
    /// snapshot: it had none, or one of an older version, or records were missing after it.
    pub fn finish(self) -> bool {
        let Self { node, now, replay, members, known_members, has_position } = self;
        let needs_snapshot = !has_position || replay.has_gap;
        node.membership.remember(&mut node.shared.cx(now), &members);
        if let Some(known_members) = known_members {
            node.membership.restore_known_members(&node.shared.cx(now), known_members);
        }
        let members = (node.members().revision(), checksum(&node.encoded_members()));
        let cx = &mut node.shared.cx(now);
        node.kv.end_replay(cx, replay, members);
        if node.kv.writes_seen() > 0 {
            node.renewal.plan(cx.now);
        }
        node.membership.settle(cx, None);
        needs_snapshot
    }
}
