//! Compares this agent's keys with those of another member.

use std::time::Duration;

use gossip_api::current::{self as api, DiffMethod, Difference};
use gossip_core::kv::{Cost, Diff, DiffOutcome, DiffStrategy, KvError, Version};
use hyper::StatusCode;

use crate::agent::api::error::ApiError;
use crate::agent::api::names::member_named;
use crate::agent::api::state::State;
use crate::agent::keyname::Shown;
use crate::exit::Failure;

/// Default, minimum and maximum time to wait for the member, in milliseconds.
const TIMEOUT_MS: u64 = 10_000;
const MIN_TIMEOUT_MS: u64 = 100;
const MAX_TIMEOUT_MS: u64 = 60_000;
/// Default for the maximum number of keys that are named.
const LIMIT: usize = 100;

/// Compares the keys with a member's, and answers with the differences.
pub(crate) async fn compare(
    state: &State,
    member: &str,
    limit: Option<u64>,
    timeout_ms: Option<u64>,
) -> Result<api::Diff, ApiError> {
    let timeout = timeout_ms.unwrap_or(TIMEOUT_MS);
    if !(MIN_TIMEOUT_MS..=MAX_TIMEOUT_MS).contains(&timeout) {
        return Err(ApiError::input(format!(
            "`timeout_ms` must be between {MIN_TIMEOUT_MS} and {MAX_TIMEOUT_MS}, not {timeout}"
        ))
        .hint("--timeout must be between 100ms and 60s"));
    }
    let (name, id) = member_named(state, member)?;
    if id == state.me {
        return Err(ApiError::input(format!("{name:?} is this agent itself")).hint("specify another member"));
    }
    let compared = state.handle.diff(id, Duration::from_millis(timeout)).await;
    let diff = compared.map_err(|error| refused(&name, error))?;
    if diff.end == DiffOutcome::NoAnswer {
        return Err(ApiError::failed(format!("{name:?} did not answer within {timeout} ms"))
            .with_status(StatusCode::GATEWAY_TIMEOUT)
            .hint(
                "`gossip members` shows whether it is alive; use a longer --timeout if there are many differences and \
                 the link is slow",
            ));
    }
    let limit = limit.map_or(LIMIT, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
    Ok(shown(state, name, &diff, limit))
}

fn refused(name: &str, error: KvError) -> ApiError {
    let message = format!("cannot compare with {name:?}: {error}");
    match error {
        KvError::Comparing => ApiError::from(Failure::busy(message))
            .with_status(StatusCode::SERVICE_UNAVAILABLE)
            .hint("try again when the current comparison has finished"),
        KvError::NoSuchMember => ApiError::failed(message).hint("`gossip members` shows which members are alive"),
        KvError::Disabled => ApiError::failed(message).hint("set kv.enabled in the agent's configuration"),
        _ => ApiError::failed(message),
    }
}

fn shown(state: &State, member: String, diff: &Diff, limit: usize) -> api::Diff {
    let count = |is: fn(bool, bool) -> bool| {
        diff.differences.iter().filter(|key| is(!key.here.is_empty(), !key.there.is_empty())).count()
    };
    let versions = |versions: &[Version]| versions.iter().map(ToString::to_string).collect::<Vec<_>>();
    let mut names = Shown::default();
    let keys = state.handle.inspect(|node, _| {
        let members = node.members();
        let shown = diff.differences.iter().take(limit).map(|key| Difference {
            key: names.key(key.scope, &key.key, &members),
            here: versions(&key.here),
            there: versions(&key.there),
        });
        shown.collect()
    });
    api::Diff {
        member,
        equal: diff.end == DiffOutcome::Complete && diff.differences.is_empty(),
        complete: diff.end == DiffOutcome::Complete,
        way: match diff.way {
            Some(DiffStrategy::Equal) => DiffMethod::Fingerprint,
            Some(DiffStrategy::Cells) => DiffMethod::Cells,
            _ => DiffMethod::Ranges,
        },
        only_here: count(|_, there| !there),
        only_there: count(|here, _| !here),
        different: count(|here, there| here && there),
        keys,
        comparison: cost(&diff.comparison),
        exchange: cost(&diff.exchange),
        time_ms: diff.time.as_micros() as f64 / 1e3,
    }
}

fn cost(&Cost { bytes_sent, bytes_received, packets_sent, packets_received, .. }: &Cost) -> api::Cost {
    api::Cost { bytes_sent, bytes_received, packets_sent, packets_received }
}
