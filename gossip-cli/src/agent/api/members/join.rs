//! Joins other members on request, and reports the outcome for each contact.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_api::current::{Join, JoinOutcome, Joined};
use tokio::task::JoinSet;

use crate::agent::api::error::ApiError;
use crate::agent::api::state::State;
use crate::exit::{Code, Failure, Kind};
use crate::mesh_error::failure;

/// Maximum wait for each further outcome once one contact has answered.
const GRACE: Duration = Duration::from_secs(1);

/// The address that answered, and how many live members it knows.
type Outcome = Result<(SocketAddr, usize), Failure>;

/// Joins through all contacts at once. One that answers is enough.
pub(crate) async fn join(state: &State, Join { contacts }: Join) -> Result<Joined, ApiError> {
    if contacts.is_empty() {
        return Err(ApiError::input("`contacts` is empty: specify at least one member to join through"));
    }
    let mut joins = JoinSet::new();
    for (index, text) in contacts.iter().cloned().enumerate() {
        let mesh = state.mesh.clone();
        joins.spawn(async move { (index, mesh.join(&text).await.map_err(of_contact)) });
    }
    let mut outcomes: Vec<Option<Outcome>> = contacts.iter().map(|_| None).collect();
    let mut first = None;
    loop {
        let ended = match first {
            None => joins.join_next().await,
            // The node goes on trying the others in the background.
            Some(_) => tokio::time::timeout(GRACE, joins.join_next()).await.ok().flatten(),
        };
        let Some(ended) = ended else { break };
        let (index, outcome) = ended.map_err(|error| ApiError::failed(format!("joining failed: {error}")))?;
        first = first.or(outcome.as_ref().ok().copied());
        outcomes[index] = Some(outcome);
    }
    let Some((contact, live)) = first else { return Err(refused(outcomes.into_iter().flatten())) };
    let contacts = contacts.into_iter().zip(outcomes).map(|(contact, outcome)| reported(contact, outcome)).collect();
    Ok(Joined { joined: true, contact: contact.to_string(), members: live, contacts })
}

fn of_contact(mut error: gossip_mesh::Error) -> Failure {
    error.message = error.message.replace("this member itself", "this agent itself");
    failure(error)
}

fn reported(contact: String, outcome: Option<Outcome>) -> JoinOutcome {
    match outcome.unwrap_or_else(|| Err(Failure::failed(format!("no answer from {contact} yet")))) {
        Ok((addr, live)) => JoinOutcome { contact, addr: Some(addr.to_string()), members: Some(live), error: None },
        Err(failure) => JoinOutcome { contact, addr: None, members: None, error: Some(failure.message) },
    }
}

/// The error if no contact answered, with the reason for each. It is an input error if all of them are.
fn refused(outcomes: impl Iterator<Item = Outcome>) -> ApiError {
    let failures: Vec<Failure> = outcomes.filter_map(Result::err).collect();
    let messages: Vec<&str> = failures.iter().map(|failure| failure.message.as_str()).collect();
    let wrong = failures.iter().all(|failure| failure.code == Code::Input);
    let message = messages.join("; ");
    let failure = if wrong { Failure::input(message) } else { Failure::failed(message) };
    let kind = [Kind::Stopped, Kind::OwnAddress].into_iter().find(|kind| failures.iter().any(|it| it.kind == *kind));
    let failure = kind.into_iter().fold(failure, Failure::of_kind);
    // Prefer the hint for a contact that could have answered.
    let hint = failures.iter().find(|failure| wrong || failure.code != Code::Input);
    ApiError::from(Failure { hint: hint.and_then(|failure| failure.hint.clone()), ..failure })
}
