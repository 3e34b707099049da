//! Reads, sets and deletes one key of the store.

use std::net::SocketAddr;

use gossip_api::current::{DeleteKey, Entry, GetKey, SetKey, Written};
use gossip_core::Node;
use gossip_core::kv::{KvError, StoredKey, WriteOptions};
use hyper::StatusCode;

use super::selection::check_owner;
use super::terms::Terms;
use super::wait::Wait;
use crate::agent::api::error::{ApiError, of_key};
use crate::agent::api::gate;
use crate::agent::api::http::request::bytes;
use crate::agent::api::state::State;
use crate::agent::content::{entry, siblings};
use crate::agent::keyname;
use crate::exit::Failure;

pub(crate) async fn get(state: &State, GetKey { key: text, own, local }: &GetKey) -> Result<Entry, ApiError> {
    let (scope, key) = keyname::parse(text, *own, state.me)?;
    let read = || {
        let found =
            state.handle.inspect(|node, _| node.kv().key(scope, key.as_bytes()).map(|it| entry(text.clone(), it)));
        if found.is_none() && !own {
            check_owner(state, text)?;
        }
        found.ok_or_else(|| of_key(text, KvError::NotFound))
    };
    if *local {
        return read();
    }
    gate::refresh(state, scope, key).await;
    gate::attempt(state, read).await
}

pub(crate) async fn set(state: &State, request: SetKey) -> Result<Written, ApiError> {
    let SetKey { key: text, value, value_hex, pick, own, expires_ms, if_absent, if_version, wait, timeout_ms } =
        request;
    let value = (value.is_some() || value_hex.is_some()).then(|| bytes("value", value, value_hex)).transpose()?;
    let wait = Wait::read(wait.as_deref(), timeout_ms)?;
    let terms = Terms::read(expires_ms, if_absent, if_version, wait.quorum)?;
    let (scope, key) = keyname::parse(&text, own, state.me)?;
    gossip_mesh::internal::check_not_overwritten(scope, key.as_bytes())?;
    let set = |node: &mut Node<SocketAddr>, now, value: &[u8], options: &WriteOptions| {
        node.kv_mut(now).set_with(scope, key.as_bytes(), value, options).map_err(|error| of_key(&text, error))
    };
    let write = || match (&value, &pick) {
        (Some(value), None) => state.write(&text, &terms, |node, now| {
            let options = terms.check(&text, node.kv().key(scope, key.as_bytes()))?;
            set(node, now, value, &options)
        }),
        (None, Some(version)) => state.write(&text, &terms, |node, now| {
            let found = node.kv().key(scope, key.as_bytes());
            let options = terms.check(&text, found)?;
            let value = found.and_then(|found| picked(found, version)).ok_or_else(|| no_sibling(&text, version))?;
            // The core sees a plain write, but to the user this is an update that keeps part of the key.
            if options.expires.is_none() && found.is_some_and(|found| found.expires_in().is_some()) {
                return Err(of_key(&text, KvError::HasTtl));
            }
            set(node, now, &value, &options)
        }),
        _ => Err(ApiError::input("a write requires either `value` or `pick` (the version of a current value)")),
    };
    if pick.is_some() {
        gate::refresh(state, scope, key).await;
    }
    let written = gate::attempt(state, write).await?;
    drop(value);
    wait.answer(state, text, written).await
}

fn picked(found: StoredKey<'_>, version: &str) -> Option<gossip_core::kv::Blob> {
    siblings(found).into_iter().find(|(of, _)| of.to_string() == version).map(|(_, value)| value)
}

fn no_sibling(shown: &str, version: &str) -> ApiError {
    let failure = Failure::changed(format!("nothing was written: {shown:?} has no value of version {version}"));
    ApiError::from(failure.hint("`gossip siblings` shows its current values with their versions"))
        .with_status(StatusCode::PRECONDITION_FAILED)
}

pub(crate) async fn delete(state: &State, request: DeleteKey) -> Result<Written, ApiError> {
    let DeleteKey { key: text, own, if_version, wait, timeout_ms } = request;
    let wait = Wait::read(wait.as_deref(), timeout_ms)?;
    let terms = Terms::read(None, false, if_version, wait.quorum)?;
    let (scope, key) = keyname::parse(&text, own, state.me)?;
    if !own {
        check_owner(state, &text)?;
    }
    gate::refresh(state, scope, key).await;
    let written = gate::attempt(state, || state.delete(&text, scope, key.as_bytes(), &terms)).await?;
    wait.answer(state, text, written).await
}
