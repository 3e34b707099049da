//! What the socket for applications refuses: all that shows the cluster's key, or changes members, seats or the agent.

use gossip_api::{LaterOperation, Operation, Route};
use gossip_core::kv::Scope;
use gossip_member::{is_internal_agreed, is_internal_key};
use hyper::StatusCode;

use super::guard::Guard;
use crate::agent::api::error::ApiError;

impl Guard {
    pub(super) fn check_route(self, route: &Route) -> Result<(), ApiError> {
        let is_for_operators = match route.later_operation {
            Some(LaterOperation::GetLiveness | LaterOperation::GetReadiness | LaterOperation::SaveSnapshot) => false,
            Some(_) => true,
            None => matches!(
                route.operation,
                Operation::GetInvite
                    | Operation::Join
                    | Operation::Leave
                    | Operation::ForceLeave
                    | Operation::SetCommittee
            ),
        };
        self.refuse_if(is_for_operators, || format!("{} {}", route.method, route.path))
    }

    /// Checks a write of a shared key. The committee is found by an internal one.
    pub(crate) fn check_key(self, key: &str) -> Result<(), ApiError> {
        self.refuse_if(is_internal_key(Scope::Shared, key.as_bytes()), || format!("the internal key {key:?}"))
    }

    /// Checks a write of an agreed key. Internal ones choose the seats, and permit tasks.
    pub(crate) fn check_agreed_key(self, key: &str) -> Result<(), ApiError> {
        self.refuse_if(is_internal_agreed(key), || format!("the internal key {key:?}"))
    }

    fn refuse_if(self, is_for_operators: bool, what: impl FnOnce() -> String) -> Result<(), ApiError> {
        if self != Self::Application || !is_for_operators {
            return Ok(());
        }
        let error = ApiError::input(format!("the socket for applications refuses {}", what()));
        Err(error.with_status(StatusCode::FORBIDDEN).hint("an operator can do that at the agent's own --socket"))
    }
}
