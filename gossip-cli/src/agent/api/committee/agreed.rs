//! Handlers for agreed (linearizable) keys, which are written through the committee.

use gossip_api::current::{self as api, AgreedKeys, AgreedWrite, DeleteAgreed, GetAgreed, ListAgreed, SetAgreed};
use gossip_committee::registry::{Agreed, Command, Condition, Reply};
use gossip_core::Members;
use gossip_core::reserved::agreed::{GROWTH, PERMITS};
use gossip_mesh::committee::is_internal_agreed;
use hyper::StatusCode;

use super::seats::time;
use crate::agent::api::error::ApiError;
use crate::agent::api::http::request::bytes;
use crate::agent::api::names::name_of;
use crate::agent::api::state::State;
use crate::digits;
use crate::exit::Failure;

/// Reads a key: as the committee has it at this moment, or with `local` as this agent knows it.
pub(crate) async fn get(state: &State, request: GetAgreed) -> Result<api::Agreed, ApiError> {
    let (key, timeout) = (request.key.as_str(), time(request.timeout_ms));
    let found = if request.local {
        state.committee.read(timeout, |registry, _| registry.keys.get(key).cloned()).await?.flatten()
    } else {
        state.committee.get_within(key, timeout).await?
    };
    let found = found.ok_or_else(|| unknown(key))?;
    Ok(state.handle.inspect(|node, _| row(key, &found, &node.members())))
}

pub(crate) async fn set(state: &State, request: SetAgreed) -> Result<AgreedWrite, ApiError> {
    let SetAgreed { key, value, value_hex, if_version, timeout_ms } = request;
    if value.is_none() && value_hex.is_none() {
        return Err(ApiError::input("a write needs `value` or `value_hex`"));
    }
    let value = Some(bytes("value", value, value_hex)?);
    write(state, key, value, if_version, timeout_ms).await
}

pub(crate) async fn delete(state: &State, request: DeleteAgreed) -> Result<AgreedWrite, ApiError> {
    write(state, request.key, None, request.if_version, request.timeout_ms).await
}

/// Lists the keys that this agent knows.
pub(crate) async fn list(state: &State, request: ListAgreed) -> Result<AgreedKeys, ApiError> {
    let is_current = state.committee.refresh().await;
    let prefix = request.prefix.as_deref().unwrap_or_default();
    let rows = state.committee.read(time(None), |registry, members| {
        let keys = registry.keys.iter_from(prefix).take_while(|(key, _)| key.starts_with(prefix));
        // A prefix that names them shows the internal keys, too.
        let shows_internal = [GROWTH, PERMITS].iter().any(|internal| prefix.starts_with(internal));
        let keys = keys.filter(|(key, _)| shows_internal || !is_internal_agreed(key));
        keys.map(|(key, agreed)| row(key, agreed, members)).collect::<Vec<_>>()
    });
    Ok(filled!(AgreedKeys { entries: rows.await?.unwrap_or_default(), stale: !is_current }))
}

async fn write(
    state: &State,
    key: String,
    value: Option<Vec<u8>>,
    if_version: Option<u64>,
    timeout_ms: Option<u64>,
) -> Result<AgreedWrite, ApiError> {
    let condition = if_version.map_or(Condition::Always, Condition::Version);
    let command = Command::Write { key: key.clone(), value, condition };
    match state.committee.decide(&command, time(timeout_ms)).await? {
        Reply::Done(version) => Ok(AgreedWrite { key, version }),
        Reply::Conflict(version) => Err(conflict(&key, version)),
        Reply::Unknown => Err(unknown(&key)),
        Reply::Full => Err(ApiError::failed("the agreed keys have reached their limit").hint(
            "delete some of them; the limit is 4 MiB until all seats and their followers are known to be later than \
             0.1.1, then 256 MiB or a million keys",
        )),
        _ => Err(ApiError::input("an agreed key has 1 to 256 bytes, and its value at most 8192")
            .hint("store the rest elsewhere, and agree on its place")),
    }
}

fn row(key: &str, agreed: &Agreed, members: &Members<'_, std::net::SocketAddr>) -> api::Agreed {
    let (value, value_hex) = digits::split(&agreed.value);
    api::Agreed { key: key.into(), value, value_hex, version: agreed.version, by: name_of(members, agreed.by) }
}

fn unknown(key: &str) -> ApiError {
    ApiError::not_found(format!("no agreed key {key:?}")).hint("`gossip list --agreed` shows them")
}

fn conflict(key: &str, version: u64) -> ApiError {
    let found = if version == 0 { "does not exist".to_owned() } else { format!("has version {version}") };
    let failure = Failure::changed(format!("nothing was written: the agreed key {key:?} {found}"));
    ApiError::from(failure.hint("read it again with `gossip get --agreed KEY --json`"))
        .with_status(StatusCode::PRECONDITION_FAILED)
}
