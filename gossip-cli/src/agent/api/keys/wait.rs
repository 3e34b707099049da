//! `wait` and `timeout_ms` of a write: which members must acknowledge it, and how long the answer waits for them.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_api::current::{self as api, Acks};
use gossip_core::kv::Quorum;
use gossip_handle::Awaited;
use tokio::time::Instant;

use super::writes::Written;
use crate::agent::api::error::ApiError;
use crate::agent::api::names::names_of;
use crate::agent::api::state::State;
use crate::exit::Failure;

/// Default and maximum time to wait, in milliseconds.
const TIMEOUT_MS: u64 = 10_000;
const MAX_TIMEOUT_MS: u64 = 60_000;

/// The members that a write waits for, and until when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wait {
    pub(crate) quorum: Option<Quorum>,
    timeout: Duration,
    until: Instant,
}

impl Wait {
    /// Checks the two fields. The time begins now.
    pub(crate) fn read(wait: Option<&str>, timeout_ms: Option<u64>) -> Result<Self, ApiError> {
        let quorum = wait.map(quorum).transpose()?;
        if quorum.is_none() && timeout_ms.is_some() {
            return Err(ApiError::input("`timeout_ms` needs `wait`"));
        }
        let timeout = timeout_ms.unwrap_or(TIMEOUT_MS);
        if !(1..=MAX_TIMEOUT_MS).contains(&timeout) {
            return Err(ApiError::input(format!("`timeout_ms` must be between 1 and {MAX_TIMEOUT_MS}, not {timeout}"))
                .hint("--timeout must be between 1ms and 60s"));
        }
        let timeout = Duration::from_millis(timeout);
        Ok(Self { quorum, timeout, until: Instant::now() + timeout })
    }

    /// Returns the same wait, with its time beginning now.
    pub(super) fn restarted(self) -> Self {
        Self { until: Instant::now() + self.timeout, ..self }
    }

    /// Answers once the write is on disk, and acknowledged or out of time. `key` is the key as the user wrote it.
    pub(crate) async fn answer(self, state: &State, key: String, written: Written) -> Result<api::Written, ApiError> {
        let (version, awaited) = written.kept().await?;
        let acks = if let Some(awaited) = awaited { Some(self.acks(state, awaited).await) } else { None };
        Ok(api::Written { key, version: version.to_string(), content: None, acks })
    }

    pub(super) async fn acks(self, state: &State, mut awaited: Awaited<SocketAddr>) -> Acks {
        let enough = tokio::time::timeout_at(self.until, awaited.enough()).await.unwrap_or(false);
        let (have, missing) = awaited.have_and_missing();
        let [have, missing] =
            state.handle.inspect(|node, _| [have, missing].map(|ids| names_of(&node.members(), &ids)));
        Acks { enough, have, missing }
    }
}

/// Turns the answer to a write into an error if too few members have acknowledged it.
pub(crate) fn confirmed(written: api::Written) -> Result<api::Written, ApiError> {
    check_acks(written.acks.as_ref()).map_err(|error| error.with_answer(&written))?;
    Ok(written)
}

/// Fails if too few members have acknowledged a write.
pub(super) fn check_acks(acks: Option<&Acks>) -> Result<(), ApiError> {
    let Some(Acks { enough: false, have, missing }) = acks else { return Ok(()) };
    let shortfall = if missing.is_empty() {
        "too few members with a store are alive to acknowledge it".into()
    } else {
        let asked = have.len() + missing.len();
        format!("only {} of {asked} other members acknowledged it in time; missing: {}", have.len(), missing.join(", "))
    };
    let failure = Failure::unacknowledged(format!("written, but {shortfall}"))
        .hint("the write is not rolled back and continues to replicate; run `gossip members` to see who is alive");
    Err(failure.into())
}

fn quorum(text: &str) -> Result<Quorum, ApiError> {
    match text {
        "all" => Ok(Quorum::All),
        "majority" => Ok(Quorum::Majority),
        _ => match text.parse() {
            Ok(count) if count > 0 => Ok(Quorum::Count(count)),
            _ => {
                Err(ApiError::input(format!("`wait` must be a number of other members, all or majority, not `{text}`")))
            }
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_for_a_number_all_or_a_majority() {
        let quorum = |text| Wait::read(Some(text), None).map(|wait| wait.quorum).ok().flatten();
        assert_eq!(quorum("2"), Some(Quorum::Count(2)));
        assert_eq!(quorum("all"), Some(Quorum::All));
        assert_eq!(quorum("majority"), Some(Quorum::Majority));
        for text in ["", "0", "-1", "most", "1.5"] {
            assert_eq!(quorum(text), None, "{text}");
        }
    }

    #[test]
    fn a_timeout_has_limits_and_needs_a_wait() {
        assert!(Wait::read(Some("all"), Some(60_000)).is_ok());
        assert!(Wait::read(Some("all"), Some(0)).is_err());
        assert!(Wait::read(Some("all"), Some(60_001)).is_err());
        assert!(Wait::read(None, Some(5)).is_err());
    }
}
