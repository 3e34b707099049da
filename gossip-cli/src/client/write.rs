//! Requests that write a key, and their answers.

use gossip_api::current::{Acks, ChangeKey, SetKey, Written, millis};

use super::reply::Reply;
use crate::args::HowArgs;
use crate::change::Change;
use crate::exit::Failure;
use crate::output;

/// Returns a write of a key with these options, still without a value.
pub(super) fn set_key(key: &str, how: &HowArgs) -> SetKey {
    let (expires_ms, timeout_ms) = (how.expires.map(millis), how.wait.timeout.map(millis));
    SetKey { key: key.into(), own: how.own, expires_ms, wait: how.wait.wait.clone(), timeout_ms, ..SetKey::default() }
}

/// Turns a write into the change of a key or of its field. Without a change it removes the field.
pub(super) fn change_key(write: SetKey, change: Option<Change>, field: &[String]) -> ChangeKey {
    let SetKey { key, own, expires_ms, if_absent, if_version, wait, timeout_ms, .. } = write;
    let change = Change::of_field(change, field).unwrap_or_default();
    ChangeKey { key, change, own, expires_ms, if_absent, if_version, wait, timeout_ms }
}

/// Prints the version of a write, and its acknowledgements if the command waited for them.
pub(super) fn written(answer: &Reply<Written>, json: bool) -> Result<(), Failure> {
    answer.show(json, |written| output::line(&written.version))?;
    acknowledged(answer, json)
}

/// Prints the acknowledgements of a write, if the command waited for them. Fails if there are too few.
pub(super) fn acknowledged(answer: &Written, json: bool) -> Result<(), Failure> {
    let Some(Acks { enough, have, missing }) = &answer.acks else { return Ok(()) };
    let (some, all) = (have.len(), have.len() + missing.len());
    for (label, names) in [(format!("acknowledged by {some} of {all}:"), have), ("missing:".into(), missing)] {
        if !json && !names.is_empty() {
            output::line(&output::printable(&format!("{label} {}", names.join(" "))))?;
        }
    }
    if *enough {
        return Ok(());
    }
    let missing = output::printable(&missing.join(", "));
    Err(Failure::unacknowledged(format!(
        "written, but only {some} of {all} other members acknowledged it in time; missing: {missing}"
    ))
    .hint("the write is not rolled back and continues to replicate; run `gossip members` to see who is alive"))
}
