//! Reads the input of `--each-line` on a thread of its own, so that a command goes on while its input is silent.

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::input::Limit;
use crate::exit::Failure;
use crate::input::Input;
use crate::lines::{Line, Lines};
use crate::task;

/// Maximum number of bytes that are read ahead, unless the lines are longer than half of that.
const READ_AHEAD: usize = 2 << 20;
/// A shorter line counts as this many bytes.
const MIN_LINE_WEIGHT: usize = 256;

/// The lines that one read has returned, and their share of [`READ_AHEAD`].
type Batch = (Vec<Line>, Option<OwnedSemaphorePermit>);

/// Receives lines in batches, because a thread switch costs more than a line does.
pub(super) struct LineReader {
    batches: mpsc::UnboundedReceiver<Batch>,
    current: std::vec::IntoIter<Line>,
}

impl LineReader {
    pub(super) fn start(input: Input, Limit { max, what, hint }: Limit) -> Result<Self, Failure> {
        let (to, batches) = mpsc::unbounded_channel();
        let runtime = Handle::current();
        task::spawn_thread(move || match Lines::new(input, max, what) {
            Ok(lines) => forward(lines, &hint, &to, &runtime),
            Err(failure) => _ = to.send((vec![Err(failure)], None)),
        })?;
        Ok(Self { batches, current: Vec::new().into_iter() })
    }

    /// Waits for the next line. `None` means that the input has ended. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Line> {
        if self.current.len() == 0 {
            self.current = self.batches.recv().await?.0.into_iter();
        }
        self.current.next()
    }

    /// Returns the next line if it has already been read.
    pub(super) fn try_next(&mut self) -> Option<Line> {
        if self.current.len() == 0 {
            self.current = self.batches.try_recv().ok()?.0.into_iter();
        }
        self.current.next()
    }
}

/// Sends non-empty batches until the input ends, or their receiver is dropped.
fn forward(mut lines: Lines, hint: &str, to: &mpsc::UnboundedSender<Batch>, runtime: &Handle) {
    let room = Arc::new(Semaphore::new(READ_AHEAD));
    loop {
        let batch = lines.next_batch().into_iter().map(|line| line.map_err(|failure| failure.hint(hint)));
        let batch: Vec<Line> = batch.collect();
        if batch.is_empty() {
            return;
        }
        let weight: usize = batch.iter().flatten().map(|(_, line)| line.len().max(MIN_LINE_WEIGHT)).sum();
        let permit = runtime.block_on(Arc::clone(&room).acquire_many_owned(weight.min(READ_AHEAD / 2) as u32));
        if to.send((batch, permit.ok())).is_err() {
            return;
        }
    }
}
