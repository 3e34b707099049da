//! Commands `publish` and `cancel`.

use gossip_api::{CancelMessage, Class, Coverage, Publish, millis};

use super::http::Client;
use super::input::{Kind, file_or_stdin, text_or_hex};
use crate::args::{CancelArgs, PublishArgs};
use crate::exit::Failure;
use crate::output;

pub(super) async fn publish(client: &Client, args: PublishArgs, json: bool) -> Result<(), Failure> {
    let (payload, payload_hex) = text_or_hex(match args.text {
        Some(text) => text.into_bytes(),
        None => file_or_stdin(client, &args.file, Kind::Message).await.map_err(|failure| match failure.hint {
            Some(_) => failure,
            None => failure.hint("to publish a text instead of a file, use --text TEXT"),
        })?,
    });
    let class = match args.class.as_str() {
        "urgent" => Class::Urgent,
        "bulk" => Class::Bulk,
        _ => Class::Normal,
    };
    let (expires_ms, timeout_ms) = (args.expires.map(millis), args.timeout.map(millis));
    let PublishArgs { topic, key, ordered, wait_coverage, .. } = args;
    let request = Publish { topic, payload, payload_hex, class, expires_ms, key, ordered, wait_coverage, timeout_ms };
    let answer = client.call(&request).await?;
    answer.show(json, |published| output::line(&published.version))?;
    answer.coverage.as_ref().map_or(Ok(()), |coverage| covered(coverage, json))
}

pub(super) async fn cancel(client: &Client, args: CancelArgs, json: bool) -> Result<(), Failure> {
    client.call(&CancelMessage { version: args.message }).await?.show(json, |it| output::line(&it.taken_back_by))
}

/// Prints how many members have a message. Fails below the requested share.
fn covered(coverage: &Coverage, json: bool) -> Result<(), Failure> {
    let Coverage { reached, estimate, at_least, have, asked, members } = *coverage;
    let (estimate, at_least) = (100.0 * estimate, 100.0 * at_least);
    let found = format!(
        "{have} of {asked} members asked have it; estimate for all {members} other members: {estimate:.1} %, at least \
         {at_least:.1} % with 95 % confidence"
    );
    if reached {
        return if json { Ok(()) } else { output::line(&found) };
    }
    let message = format!("published, but the requested coverage was not confirmed before the timeout: {found}");
    Err(Failure::unacknowledged(message).hint(
        "it goes on spreading; `gossip members` shows who is alive; with more than 1024 members, no share above 0.996 \
         can be confirmed",
    ))
}
