//! Restricts the application socket: its clients cannot read the cluster key or change members, seats or the agent.

use gossip_api::current::Route;
use gossip_member::{is_internal_agreed, is_internal_key};

use super::guard::{Guard, Refusal};
use crate::agent::api::error::ApiError;
use crate::agent::api::state::State;
use crate::agent::keyname;

impl Guard {
    /// Checks a request for a route that only operators may use.
    pub(crate) fn check_operator(self, state: &State, route: &Route) -> Result<(), ApiError> {
        self.refuse_if(true, state, || format!("{} {}", route.method, route.path))
    }

    /// Checks a write of a key, as a user wrote it. Internal ones name the committee, and hold opinions on workers.
    pub(crate) fn check_key(self, state: &State, key: &str, is_own: bool) -> Result<(), ApiError> {
        let parsed = keyname::parse(key, is_own, state.me);
        let is_internal = parsed.is_ok_and(|(scope, name)| is_internal_key(scope, name.as_bytes()));
        self.refuse_if(is_internal, state, || format!("changing the internal key {key:?}"))
    }

    /// Checks a write of an agreed key. Internal ones choose the seats, and permit tasks.
    pub(crate) fn check_agreed_key(self, state: &State, key: &str) -> Result<(), ApiError> {
        self.refuse_if(is_internal_agreed(key), state, || format!("changing the internal key {key:?}"))
    }

    fn refuse_if(self, is_for_operators: bool, state: &State, what: impl FnOnce() -> String) -> Result<(), ApiError> {
        if self != Self::Application || !is_for_operators {
            return Ok(());
        }
        state.http.add(Refusal::Application);
        Err(Refusal::Application.error_with(format!("the socket for applications does not allow {}", what())))
    }
}
