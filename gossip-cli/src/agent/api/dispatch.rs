//! The handler of each operation.

use gossip_api::{self as api, Operation, Request, Route};
use hyper::body::Bytes;

use super::answer::{Answer, Reply};
use super::error::{ApiError, of_long_value};
use super::request::Body;
use super::state::State;
use super::{
    aggregates, diff, info, join, keyring, keys, listing, members, messages, reachability, rtt, status, stream, typed,
    watch,
};

/// Reads the request, and passes it to its handler.
pub(super) async fn answer(state: &State, route: &Route, query: &str, body: Body) -> Result<Answer, ApiError> {
    let body = if route.has_body { body.read(|max| too_long(state, route, max)).await? } else { Bytes::new() };
    // Each arm gets the decoded request. It compiles only if its result is the answer that the route declares.
    macro_rules! handlers {
        ($($name:ident($request:pat) => $handler:expr,)*) => {
            match route.operation {
                $(Operation::$name => {
                    let $request = api::$name::decode(query, &body)?;
                    drop(body);
                    Reply::<<api::$name as Request>::Answer>::into_answer($handler)
                })*
                _ => return Err(ApiError::failed("the request has no handler")),
            }
        };
    }
    Ok(handlers! {
        GetInfo(_) => info::show(state),
        GetStatus(_) => status::show(state),
        GetConfig(_) => state.config(),
        GetKeyring(_) => keyring::show(state)?,
        ListMembers(request) => members::list(state, &request)?,
        GetRtt(request) => rtt::show(state, &request)?,
        Join(request) => join::join(state, request).await?,
        Leave(_) => members::leave(state).await,
        ForceLeave(request) => members::force_leave(state, &request.member)?,
        TestReachability(request) => reachability::test(state, request).await?,
        GetAggregates(request) => aggregates::show(state, &request)?,
        Contribute(request) => aggregates::contribute(state, request)?,
        Withdraw(request) => aggregates::withdraw(state, request.name)?,
        GetKey(request) => keys::get(state, &request)?,
        SetKey(request) => keys::set(state, request).await?,
        ChangeKey(request) => typed::change(state, request).await?,
        DeleteKey(request) => keys::delete(state, request).await?,
        ListKeys(request) => listing::list(state, request),
        WatchKeys(request) => watch::watch(state, request)?,
        ShowDiff(it) => diff::compare(state, &it.member, it.limit, it.timeout_ms).await?,
        Compare(it) => diff::compare(state, &it.member, it.limit, it.timeout_ms).await?,
        Publish(request) => messages::publish(state, request).await?,
        CancelMessage(request) => messages::cancel(state, request.version)?,
        WatchEvents(request) => stream::events(state, request),
    })
}

/// The error for a body of more than `max` bytes, if a limit that users know is the reason.
fn too_long(state: &State, route: &Route, max: usize) -> Option<ApiError> {
    match route.operation {
        Operation::SetKey | Operation::ChangeKey => of_long_value(&state.handle, max),
        Operation::Publish => messages::too_long(state, max),
        _ => None,
    }
}
