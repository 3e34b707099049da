//! The logs of agents and workers. A thread writes each one, so a reader that stalls blocks nothing else.
//! While that thread cannot be started, callers write their lines themselves.

use std::collections::VecDeque;
use std::io::{self, Write as _};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::group::POLL;
use super::records;

/// Maximum number of bytes that wait for the reader. Further ones are dropped and counted.
const MAX_WAITING: usize = 4 << 20;
/// Number of waiting bytes from which a command has to wait for a slow reader.
const BACKLOG: usize = 64 << 10;
/// A reader that takes nothing for this time has stalled.
const STALL: Duration = Duration::from_secs(2);
/// Maximum time that a caller waits for its own line. A crash then loses no line while the reader keeps up.
const PROMPT: Duration = Duration::from_millis(100);
/// Maximum time to write the rest of a log at the end.
const LAST: Duration = Duration::from_secs(5);

pub(crate) static STDOUT: Log = Log::new(|bytes| io::stdout().write_all(bytes));
pub(crate) static STDERR: Log = Log::new(|bytes| io::stderr().write_all(bytes));

pub(crate) struct Log {
    queue: Mutex<Queue>,
    changed: Condvar,
    sink: fn(&[u8]) -> io::Result<()>,
}

struct Queue {
    pieces: VecDeque<Vec<u8>>,
    /// Length of the pieces, with the one that is being written.
    waiting: usize,
    dropped: usize,
    /// The start of the current write.
    since: Option<Instant>,
    has_thread: bool,
}

impl Queue {
    fn has_stalled(&self) -> bool {
        self.since.is_some_and(|since| since.elapsed() >= STALL)
    }
}

impl Log {
    const fn new(sink: fn(&[u8]) -> io::Result<()>) -> Self {
        let queue =
            Mutex::new(Queue { pieces: VecDeque::new(), waiting: 0, dropped: 0, since: None, has_thread: false });
        Self { queue, changed: Condvar::new(), sink }
    }

    pub(crate) fn line(&'static self, text: &str) {
        self.write(format!("{text}\n").as_bytes());
    }

    pub(crate) fn write(&'static self, bytes: &[u8]) {
        if self.push(bytes) == 0 {
            drop(self.changed.wait_timeout_while(self.queue(), PROMPT, |queue| queue.waiting > 0));
        }
    }

    /// Writes the output of a command, and waits for a reader that is slow but has not stalled. The bytes are also
    /// written if the future is dropped after its first poll.
    pub(super) async fn relay(&'static self, bytes: &[u8]) {
        self.push(bytes);
        while self.is_behind(BACKLOG) {
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits until the log is written. Returns false if the reader has not taken all of it.
    pub(crate) fn flush(&self) -> bool {
        let began = Instant::now();
        while self.is_behind(0) && began.elapsed() < LAST {
            std::thread::sleep(POLL);
        }
        self.queue().waiting == 0
    }

    fn is_behind(&self, bytes: usize) -> bool {
        let queue = self.queue();
        queue.waiting > bytes && !queue.has_stalled()
    }

    /// Queues or drops the bytes. Returns the number of bytes that are ahead of them.
    fn push(&'static self, bytes: &[u8]) -> usize {
        let mut queue = self.queue();
        queue.has_thread = queue.has_thread || crate::task::spawn_thread(move || self.run()).is_ok();
        if !queue.has_thread {
            drop(queue);
            _ = (self.sink)(bytes);
            return 0;
        }

        let ahead = queue.waiting;
        if ahead >= MAX_WAITING {
            queue.dropped += bytes.len();
        } else if !bytes.is_empty() {
            queue.waiting += bytes.len();
            queue.pieces.push_back(bytes.into());
            self.changed.notify_all();
        }
        ahead
    }

    fn run(&self) {
        loop {
            let waited = self.changed.wait_while(self.queue(), |queue| queue.pieces.is_empty());
            let mut queue = waited.unwrap_or_else(PoisonError::into_inner);
            let piece = queue.pieces.pop_front().unwrap_or_default();
            queue.since = Some(Instant::now());
            drop(queue);
            // The reader may be gone.
            _ = (self.sink)(&piece);
            let mut queue = self.queue();
            (queue.waiting, queue.since) = (queue.waiting - piece.len(), None);
            let dropped = if queue.waiting == 0 { std::mem::take(&mut queue.dropped) } else { 0 };
            drop(queue);
            self.changed.notify_all();
            if dropped > 0 {
                let message = format!("the log reader was too slow: {dropped} bytes were dropped");
                STDERR.push(records::warning(&message).as_bytes());
            }
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
