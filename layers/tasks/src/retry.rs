//! A worker's instruction on whether and when to retry a failed task.
//!
//! It is encoded as the last line of the failure reason, so that all versions can read the report.

use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

const NEVER: &[u8] = b"\n[retry: never]";
const AFTER: &[u8] = b"\n[retry: after ";
const AFTER_END: &[u8] = b" ms]";

/// Maximum length of that line.
pub(crate) const MAX_LINE: usize = AFTER.len() + 20 + AFTER_END.len();

/// What to do after a failed run, for [`Tasks::set_retry`](crate::Tasks::set_retry). Such a failure does not count
/// against the worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Retry {
    /// Retry no sooner than after this time, if the task has attempts left.
    After(Duration),
    /// Fail the task, even if it has attempts left.
    Never,
}

/// Appends an instruction to a reason. Without one, a reason that happens to end in such a line is escaped with a
/// newline.
pub(crate) fn join(reason: &[u8], retry: Option<Retry>) -> Arc<[u8]> {
    let line: Vec<u8> = match retry {
        Some(Retry::Never) => NEVER.into(),
        Some(Retry::After(pause)) => {
            let millis = u64::try_from(pause.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
            [AFTER, format!("{millis}").as_bytes(), AFTER_END].concat()
        }
        None if split(reason).is_some() => b"\n".into(),
        None => Vec::new(),
    };
    [reason, &line].concat().into()
}

/// Splits a failure text into the reason and its instruction, if it has one.
pub(crate) fn split(bytes: &[u8]) -> Option<(&[u8], Retry)> {
    let (reason, line) = bytes.split_at(bytes.iter().rposition(|byte| *byte == b'\n')?);
    if line == NEVER {
        return Some((reason, Retry::Never));
    }
    let digits = line.strip_prefix(AFTER)?.strip_suffix(AFTER_END)?;
    let millis = core::str::from_utf8(digits).ok()?.parse().ok()?;
    Some((reason, Retry::After(Duration::from_millis(millis))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_stay_as_they_are() {
        let after = Retry::After(Duration::from_millis(1500));
        for (retry, bytes) in [(Retry::Never, "a\nb\n[retry: never]"), (after, "a\nb\n[retry: after 1500 ms]")] {
            assert_eq!(&*join(b"a\nb", Some(retry)), bytes.as_bytes());
            assert_eq!(split(bytes.as_bytes()), Some((&b"a\nb"[..], retry)));
        }
        assert_eq!(join(b"", Some(Retry::After(Duration::MAX))).len(), MAX_LINE);
    }

    #[test]
    fn the_text_of_a_failure_is_no_wish() {
        assert_eq!(split(&join(b"stderr:\n[retry: never]", None)), None);
        assert_eq!(&*join(b"plain\n", None), b"plain\n");
    }
}
