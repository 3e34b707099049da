//! Requests that write a key, and their answers.

use gossip_api::current::{Acks, ChangeKey, Request, SetKey, Written, millis};

use super::http::Client;
use crate::args::HowArgs;
use crate::change::Change;
use crate::exit::Failure;
use crate::output;

/// Returns a write of a key with these options, still without a value.
pub(super) fn set_key(key: &str, how: &HowArgs) -> SetKey {
    let (expires_ms, timeout_ms) = (how.expires.map(millis), how.wait.timeout.map(millis));
    SetKey { key: key.into(), own: how.own, expires_ms, wait: how.wait.wait.clone(), timeout_ms, ..SetKey::default() }
}

/// Turns a write into the change of a key or of its field. Without a change it removes the field. It asks for the
/// whole new value only with `json`, because no other output shows it.
pub(super) fn change_key(write: SetKey, change: Option<Change>, field: &[String], json: bool) -> ChangeKey {
    let SetKey { key, own, expires_ms, if_absent, if_version, wait, timeout_ms, .. } = write;
    let change = Change::of_field(change, field).unwrap_or_default();
    ChangeKey { key, change, changed_only: !json, own, expires_ms, if_absent, if_version, wait, timeout_ms }
}

/// Makes a write, and prints its version, and its acknowledgements if the command waited for them.
pub(super) async fn send_write(
    client: &Client,
    request: &impl Request<Answer = Written>,
    json: bool,
) -> Result<(), Failure> {
    let (answer, verdict) = client.call_with_wait(request).await?;
    answer.show(json, |written| output::line(&written.version).and_then(|()| print_acks(written.acks.as_ref())))?;
    verdict
}

pub(super) fn print_acks(acks: Option<&Acks>) -> Result<(), Failure> {
    let Some(Acks { have, missing, .. }) = acks else { return Ok(()) };
    let (some, all) = (have.len(), have.len() + missing.len());
    for (label, names) in [(format!("acknowledged by {some} of {all}:"), have), ("missing:".into(), missing)] {
        if !names.is_empty() {
            output::line(&output::printable(&format!("{label} {}", names.join(" "))))?;
        }
    }
    Ok(())
}
