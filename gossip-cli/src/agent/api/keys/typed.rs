//! Changes typed values: counters, sets, maps and so on.

use std::net::SocketAddr;

use gossip_api::current::{ChangeKey, Written};
use gossip_core::Node;
use gossip_core::kv::KvError;

use super::terms::Terms;
use super::wait::Wait;
use crate::agent::api::error::{ApiError, of_key};
use crate::agent::api::gate;
use crate::agent::api::state::State;
use crate::agent::content::{self, Misfit, apply, has_nothing_for, misfit};
use crate::agent::keyname;
use crate::change::Change;

/// Changes a key, and answers with its new content, or with the changed part. A key that holds another type is left as it is.
pub(crate) async fn change(state: &State, request: ChangeKey) -> Result<Written, ApiError> {
    let ChangeKey { key: text, change, changed_only, own, expires_ms, if_absent, if_version, wait, timeout_ms } =
        request;
    change.check().map_err(ApiError::input)?;
    let wait = Wait::read(wait.as_deref(), timeout_ms)?;
    let terms = Terms::read(expires_ms, if_absent, if_version, wait.quorum)?;
    let (scope, key) = keyname::parse(&text, own, state.me)?;
    gate::refresh(state, scope, key).await;

    let key = key.as_bytes();
    let mut held = None;
    let mut update = |node: &mut Node<SocketAddr>, now| {
        let found = node.kv().key(scope, key);
        let options = terms.check(&text, found)?;
        if let Some(misfit) = found.and_then(|found| found.with_content(|content| misfit(content, &change))) {
            return Err(of_another_type(&text, &misfit));
        }
        let removes_nothing = change.only_removes()
            && found.is_none_or(|found| found.with_content(|content| has_nothing_for(content, &change)));

        let mut kv = node.kv_mut(now);
        // Check the key first. If it may not be written, that is the error to report, whatever the key holds.
        kv.check(scope, key, 0).map_err(|error| of_key(&text, error))?;
        if removes_nothing {
            return Err(nothing_there(&text, &change));
        }
        let stamp = kv.stamp();
        let written = kv.update_with(scope, key, &options, |content, pen| apply(content, pen, stamp, &change));
        let (version, ()) = written.map_err(|error| of_key(&text, error))?;
        held = node.kv().key(scope, key).and_then(|stored| match changed_only {
            true => stored.with_content(|content| content::changed(content, &change)),
            false => Some(content::content(stored)),
        });
        Ok(version)
    };
    let written = gate::attempt(state, || state.write(&text, &terms, &mut update)).await?;
    // The request's reservation has ended, so its data must not be held while the write is awaited.
    drop(change);
    Ok(Written { content: held, ..wait.answer(state, text, written).await? })
}

fn nothing_there(shown: &str, change: &Change) -> ApiError {
    match change {
        Change::Map(_) => {
            ApiError::not_found(format!("{shown:?} has no such field")).hint("`gossip get` shows its fields")
        }
        _ => of_key(shown, KvError::NotFound),
    }
}

fn of_another_type(shown: &str, misfit: &Misfit) -> ApiError {
    let Misfit { path, found, wanted } = misfit;
    let of = if path.is_empty() { String::new() } else { format!(", field {:?},", path.join(".")) };
    ApiError::failed(format!("nothing was written: {shown:?}{of} has the type {found}, not {wanted}"))
        .hint("use another key or field, or delete the current value first")
}
