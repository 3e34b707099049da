//! Limits repeated log lines: the first few of a minute are written, the others are counted.

use std::collections::HashMap;
use std::io::{self, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use crate::supervisor::STDERR;

/// Maximum number of times that the same line is written within a span.
const WRITTEN: u32 = 3;
const SPAN: Duration = Duration::from_secs(60);
/// Maximum number of different lines remembered.
const MAX_LINES: usize = 1024;

/// Counts of recent log lines.
#[derive(Clone, Default)]
pub(super) struct Repeats(Arc<Shared>);

#[derive(Default)]
struct Shared {
    lines: Mutex<HashMap<Vec<u8>, Line>>,
    /// Signals that a line was left out.
    left_out: Notify,
}

struct Line {
    since: Instant,
    count: u32,
    /// The last repetition that was left out, with its time.
    last: Vec<u8>,
}

impl Repeats {
    /// Returns what to write when `line` is logged: counts of spans that are over, and the line unless it is left out.
    fn take(&self, now: Instant, line: &[u8]) -> Vec<u8> {
        let mut lines = self.lock();
        let mut out = take_old(&mut lines, now);
        if lines.len() >= MAX_LINES {
            lines.clear();
        }
        // Lines that differ only in the time at their beginning are equal.
        let text = line.iter().position(|byte| matches!(byte, b' ' | b',')).map_or(line, |end| &line[end..]);
        let known = lines.entry(text.to_vec()).or_insert_with(|| Line { since: now, count: 0, last: Vec::new() });
        known.count += 1;
        if known.count <= WRITTEN {
            out.extend_from_slice(line);
        } else {
            known.last = line.to_vec();
            self.0.left_out.notify_one();
        }
        out
    }

    /// Writes how many lines were left out, soon after each span in which some were. Never ends.
    pub(super) async fn report(self) {
        loop {
            self.0.left_out.notified().await;
            tokio::time::sleep(SPAN).await;
            let counts = take_old(&mut self.lock(), Instant::now());
            STDERR.write(&counts);
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Vec<u8>, Line>> {
        self.0.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Forgets lines whose span is over, and returns how many repetitions of each were left out, as log lines.
fn take_old(lines: &mut HashMap<Vec<u8>, Line>, now: Instant) -> Vec<u8> {
    let mut counts = Vec::new();
    for (_, line) in lines.extract_if(|_, line| now.saturating_duration_since(line.since) >= SPAN) {
        let Some(left_out) = line.count.checked_sub(WRITTEN).filter(|count| *count > 0) else { continue };
        let last = line.last.trim_ascii_end();
        let (text, end) = match last.strip_suffix(b"}").filter(|_| last.starts_with(b"{")) {
            Some(json) => (json, format!(",\"left_out\":{left_out}}}\n")),
            None => (last, format!(" ({left_out} similar messages were suppressed)\n")),
        };
        counts.extend_from_slice(text);
        counts.extend_from_slice(end.as_bytes());
    }
    counts
}

/// Writes to standard error. Each call of `write` is one event of the log.
pub(super) struct Writer(pub(super) Repeats);

impl Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let redacted = crate::redact::key_lines(&String::from_utf8_lossy(line));
        STDERR.write(&self.0.take(Instant::now(), redacted.as_bytes()));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_lines_are_written_and_the_others_counted() {
        let (repeats, start) = (Repeats::default(), Instant::now());
        let take = |after: u64, line: &str| {
            String::from_utf8(repeats.take(start + Duration::from_secs(after), line.as_bytes())).unwrap()
        };
        for second in 0..10 {
            let line = format!("12:00:0{second} WARN full\n");
            assert_eq!(take(second, &line), if second < 3 { line } else { String::new() });
        }
        assert_eq!(take(10, "12:00:10 WARN other\n"), "12:00:10 WARN other\n");
        let counts = take(60, "12:01:00 WARN full\n");
        assert_eq!(counts, "12:00:09 WARN full (7 similar messages were suppressed)\n12:01:00 WARN full\n");
    }
}
