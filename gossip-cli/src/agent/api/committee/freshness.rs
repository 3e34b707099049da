//! Keeps a list of the committee's state from passing for current if no majority has confirmed it.

use std::time::Duration;

use gossip_committee::Mode;
use tokio::time::Instant;

use crate::agent::api::error::ApiError;
use crate::agent::api::state::State;
use crate::exit::Failure;

/// How long to keep asking a committee whose seats are live, for example while its leader changes.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Brings the agent's copy up to date, and returns whether it may be stale. Only a `local` request accepts that.
pub(super) async fn refresh(state: &State, local: bool) -> Result<bool, ApiError> {
    let start = Instant::now();
    while !state.committee.refresh().await {
        if local {
            return Ok(true);
        }
        if state.committee.mode() != Mode::Normal || start.elapsed() >= CONFIRMATION_TIMEOUT {
            let failure =
                Failure::incomplete("this list may be incomplete: no majority of the committee has confirmed it");
            return Err(failure.hint("`gossip status` shows why; --local shows this agent's copy").into());
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Ok(false)
}
