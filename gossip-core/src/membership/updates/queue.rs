//! The queue of membership updates to gossip, in which the least transmitted updates come first. Every operation takes
//! constant time, and memory is bounded by the size of the member table.

use alloc::vec::Vec;

use crate::membership::table;
use crate::membership::table::row::MemberIndex;

/// Maximum number of transmissions of an update.
pub(super) const MAX_TRANSMISSIONS: u8 = 32;

const NONE: u32 = u32::MAX;
const LEVELS: usize = MAX_TRANSMISSIONS as usize;

#[derive(Clone, Copy, Debug)]
struct Link {
    previous: u32,
    next: u32,
    /// Number of transmissions so far, or [`MAX_TRANSMISSIONS`] if the update is not queued.
    sent: u8,
}

#[derive(Clone, Copy, Debug)]
struct Level {
    head: u32,
    tail: u32,
    len: u32,
}

/// The queued members, in one doubly linked list per transmission count.
#[derive(Debug)]
pub(in crate::membership) struct UpdateQueue {
    links: Vec<Link>,
    levels: [Level; LEVELS],
    len: usize,
    /// The queue's high-water mark.
    peak: usize,
}

/// A cursor for filling one packet from the queue. It returns each update at most once.
#[derive(Debug)]
pub(in crate::membership) struct Cursor {
    level: usize,
    left: [u32; LEVELS],
}

impl UpdateQueue {
    pub(in crate::membership) fn new() -> Self {
        Self { links: Vec::new(), levels: [Level { head: NONE, tail: NONE, len: 0 }; LEVELS], len: 0, peak: 0 }
    }

    pub(in crate::membership) fn len(&self) -> usize {
        self.len
    }

    pub(in crate::membership) fn peak(&self) -> usize {
        self.peak
    }

    pub(in crate::membership) fn contains(&self, index: MemberIndex) -> bool {
        self.links.get(index.0 as usize).is_some_and(|link| link.sent < MAX_TRANSMISSIONS)
    }

    /// Queues the member's row, resetting its transmission count.
    pub(super) fn put(&mut self, index: MemberIndex) {
        let absent = Link { previous: NONE, next: NONE, sent: MAX_TRANSMISSIONS };
        while self.links.len() <= index.0 as usize {
            table::push(&mut self.links, absent);
        }
        self.remove(index);
        self.append(index.0, 0);
    }

    pub(in crate::membership) fn remove(&mut self, index: MemberIndex) {
        if !self.contains(index) {
            return;
        }
        let link = self.links[index.0 as usize];
        match link.previous {
            NONE => self.levels[usize::from(link.sent)].head = link.next,
            previous => self.links[previous as usize].next = link.next,
        }
        match link.next {
            NONE => self.levels[usize::from(link.sent)].tail = link.previous,
            next => self.links[next as usize].previous = link.previous,
        }
        self.links[index.0 as usize].sent = MAX_TRANSMISSIONS;
        self.levels[usize::from(link.sent)].len -= 1;
        self.len -= 1;
    }

    /// Returns a cursor over the queued updates, starting with the least transmitted.
    pub(in crate::membership) fn cursor(&self) -> Cursor {
        Cursor { level: 0, left: self.levels.map(|level| level.len) }
    }

    /// Returns the cursor's next update. The caller must pass it to [`Self::sent`] or remove it before calling this
    /// again.
    pub(in crate::membership) fn next(&self, cursor: &mut Cursor) -> Option<MemberIndex> {
        while *cursor.left.get(cursor.level)? == 0 {
            cursor.level += 1;
        }
        cursor.left[cursor.level] -= 1;
        Some(MemberIndex(self.levels[cursor.level].head))
    }

    /// Counts a transmission of the update, and dequeues it after `limit` transmissions.
    pub(in crate::membership) fn sent(&mut self, index: MemberIndex, limit: u8) {
        let sent = self.links[index.0 as usize].sent + 1;
        self.remove(index);
        if sent < limit.min(MAX_TRANSMISSIONS) {
            self.append(index.0, sent);
        }
    }

    fn append(&mut self, at: u32, sent: u8) {
        let level = &mut self.levels[usize::from(sent)];
        let previous = core::mem::replace(&mut level.tail, at);
        if previous == NONE {
            level.head = at;
        } else {
            self.links[previous as usize].next = at;
        }
        level.len += 1;
        self.len += 1;
        self.peak = self.peak.max(self.len);
        self.links[at as usize] = Link { previous, next: NONE, sent };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(queue: &mut UpdateQueue, room: usize, limit: u8) -> Vec<u32> {
        let mut cursor = queue.cursor();
        let mut sent = Vec::new();
        while sent.len() < room {
            let Some(index) = queue.next(&mut cursor) else { break };
            queue.sent(index, limit);
            sent.push(index.0);
        }
        sent
    }

    #[test]
    fn least_transmitted_update_is_sent_first() {
        let mut queue = UpdateQueue::new();
        (1..=3).for_each(|at| queue.put(MemberIndex(at)));
        assert_eq!(packet(&mut queue, 2, 9), [1, 2]);
        queue.put(MemberIndex(4));
        assert_eq!(packet(&mut queue, 3, 9), [3, 4, 1]);
    }

    #[test]
    fn update_appears_at_most_once_per_packet() {
        let mut queue = UpdateQueue::new();
        queue.put(MemberIndex(1));
        assert_eq!(packet(&mut queue, 10, 9), [1]);
    }

    #[test]
    fn update_is_dequeued_at_the_transmission_limit() {
        let mut queue = UpdateQueue::new();
        queue.put(MemberIndex(1));
        for _ in 0..3 {
            assert_eq!(packet(&mut queue, 10, 3), [1]);
        }
        assert_eq!((packet(&mut queue, 10, 3), queue.len()), (Vec::new(), 0));
    }

    #[test]
    fn repeated_puts_queue_a_member_once() {
        let mut queue = UpdateQueue::new();
        for _ in 0..5 {
            queue.put(MemberIndex(7));
        }
        assert_eq!(queue.len(), 1);
        queue.remove(MemberIndex(7));
        assert_eq!((queue.len(), queue.contains(MemberIndex(7))), (0, false));
    }
}
