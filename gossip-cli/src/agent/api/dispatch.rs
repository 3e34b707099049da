//! Reads the body of an HTTP request, decodes it, and calls the handler of the route's operation.

use gossip_api::{self as api, LaterOperation, Object, Operation, Request, Route};
use hyper::body::Bytes;

use super::committee::{agreed, locks, seats, snapshot, votes};
use super::error::{ApiError, of_long_value};
use super::http::answer::{Answer, Reply};
use super::http::guard::Guard;
use super::http::request::{Body, check_values};
use super::keys::{aggregates, diff, import, listing, plain, typed, watch};
use super::members::{join, list, reachability, rtt};
use super::messages::{broadcast, direct, events, inbox, questions};
use super::state::State;
use super::status::{card, health, info, keyring, metrics, openapi, page};
use super::{lifecycle, runs, task_batches, task_list, tasks, trust};

/// Decodes the query string and the body as the request type of an operation. A second name gives a newer request type,
/// which has more fields than the released one.
macro_rules! decode_request {
    ($query:ident, $body:ident, $operation:ident) => {
        api::$operation::decode($query, &$body)?
    };
    ($query:ident, $body:ident, $operation:ident, $newer_request:ident) => {
        api::$newer_request::decode($query, &$body)?
    };
}

/// A `match` on the operation, in which each arm gets the decoded request. It compiles only if every operation has an
/// arm, and every arm returns the response type that its route declares.
macro_rules! match_operation {
    (
        $operation:ident, $query:ident, $body:ident;
        $($name:ident $(as $newer_request:ident)? ($request:pat) => $handler:expr,)*
    ) => {
        match $operation {
            $(Operation::$name => {
                let $request = decode_request!($query, $body, $name $(, $newer_request)?);
                // Free the body now, because the handler may run for a long time.
                drop($body);
                Reply::<<api::$name as Request>::Answer>::into_answer($handler)
            })*
        }
    };
}

/// Reads the request, passes it to its handler, and returns the response.
pub(super) async fn answer(
    state: &State,
    guard: Guard,
    route: &Route,
    query: &str,
    body: Body,
) -> Result<Answer, ApiError> {
    // Large uploads take turns, to limit the agent's memory. This one keeps its turn until the handler returns.
    let (_upload_turn, body) = state.uploads.admit(route.operation, body).await?;
    let body = read_body(state, route, body).await?;
    lifecycle::await_start(state, route.operation).await;
    call_handler(state, guard, route.operation, query, body).await
}

/// Reads the whole body, if the route has one. Fails if it has too many bytes or too many JSON values.
async fn read_body(state: &State, route: &Route, body: Body) -> Result<Bytes, ApiError> {
    let bytes =
        if route.has_body { body.read(|max| body_too_long_error(state, route, max)).await? } else { Bytes::new() };
    check_values(&bytes, max_json_values(route.operation))?;
    Ok(bytes)
}

/// Decodes the request, and calls the handler of its operation.
async fn call_handler(
    state: &State,
    guard: Guard,
    operation: Operation,
    query: &str,
    body: Bytes,
) -> Result<Answer, ApiError> {
    Ok(match_operation! {
        operation, query, body;

        // The agent and its status
        GetPage(_) => page::show()?,
        GetOpenApi(_) => Object(openapi::show()),
        GetMetrics(_) => metrics::show(state),
        GetCard(_) => Object(card::show(state)?),
        GetInfo(_) => info::show(state),
        GetStatus(_) => health::show(state),
        GetReport(_) => state.recorder.report(),
        GetConfig(_) => state.config(),
        GetKeyring(_) => keyring::show(state)?,
        GetInvite(request) => keyring::invite(state, request.contact)?,

        // Members
        ListMembers(request) => list::members(state, &request)?,
        GetRtt(request) => rtt::show(state, &request)?,
        Join(request) => join::join(state, request).await?,
        Leave(_) => api::Left { left: lifecycle::drain(state).await.left },
        ForceLeave(request) => list::force_leave(state, &request.member)?,
        TestReachability(request) => reachability::test(state, request).await?,

        // Aggregates
        GetAggregates(request) => aggregates::show(state, &request)?,
        Contribute(request) => aggregates::contribute(state, request)?,
        Withdraw(request) => aggregates::withdraw(state, request.name)?,

        // The key-value store
        GetKey(request) => plain::get(state, &request)?,
        SetKey(request) => {
            guard.check_key(state, &request.key, request.own)?;
            plain::set(state, request).await?
        },
        ChangeKey(request) => {
            guard.check_key(state, &request.key, request.own)?;
            typed::change(state, request).await?
        },
        DeleteKey(request) => {
            guard.check_key(state, &request.key, request.own)?;
            plain::delete(state, request).await?
        },
        ListKeys(request) => listing::list(state, request)?,
        ImportKeys(request) => import::import(state, request).await?,
        WatchKeys(request) => watch::watch(state, request)?,
        ShowDiff(request) => diff::compare(state, &request.member, request.limit, request.timeout_ms).await?,
        Compare(request) => diff::compare(state, &request.member, request.limit, request.timeout_ms).await?,

        // Messages, queries and events
        Publish(request) => broadcast::publish(state, request).await?,
        PublishMany(request) => broadcast::publish_many(state, request).await?,
        CancelMessage(request) => broadcast::cancel(state, request.version)?,
        SendMessage(request) => direct::send(state, request).await?,
        Query(request) => direct::query(state, request)?,
        ServeQuery(request) => questions::serve(state, request)?,
        AnswerQuestion(request) => questions::answer(state, request)?,
        ReadInbox(request) => inbox::take(state, request).await?,
        ReserveMessages(request) => inbox::reserve(state, request).await?,
        AcknowledgeMessages(request) => inbox::acknowledge(state, &request.receipt)?,
        WatchEvents(request) => events::watch(state, request),

        // The committee: locks, votes and agreed keys
        GetCommittee(_) => seats::show(state),
        SetCommittee(request) => seats::set(state, request).await?,
        ListLocks(_) => locks::locks(state).await?,
        ClaimLock(request) => locks::lock(state, request).await?,
        Propose(request) => votes::propose(state, request).await?,
        Vote(request) => votes::vote(state, request).await?,
        ListDecisions(request) => votes::decisions(state, request).await?,
        GetAgreed(request) => agreed::get(state, request).await?,
        SetAgreed(request) => {
            guard.check_agreed_key(state, &request.key)?;
            agreed::set(state, request).await?
        },
        DeleteAgreed(request) => {
            guard.check_agreed_key(state, &request.key)?;
            agreed::delete(state, request).await?
        },
        ListAgreed(request) => agreed::list(state, request).await?,

        // Tasks, workers and their ratings
        ListTasks(request) => task_list::list(state, &request)?,
        SubmitTask as NewTask(request) => tasks::submit(state, request).await?,
        SubmitTasks as NewTasks(request) => task_batches::submit(state, request).await?,
        ShowTask(request) => tasks::show(state, &request.task).await?,
        WatchTask(request) => tasks::watch(state, &request.task, request.parts).await?,
        CancelTask(request) => tasks::cancel(state, request.task).await?,
        RetryTask(request) => tasks::retry(state, request.task).await?,
        Work(request) => tasks::work(state, &request).await?,
        ReserveTask(request) => tasks::reserve(state, &request.can)?,
        AcceptTask(request) => runs::accept(state, request.task)?,
        SetSlots(request) => tasks::set_slots(state, &request)?,
        ReportProgress(request) => runs::progress(state, request)?,
        EndTask as RunEnd(request) => runs::end(state, request).await?,
        AddPart(request) => runs::part(state, request).await?,
        EndTasks as RunEnds(request) => runs::end_many(state, request).await?,
        ListWorkers(_) => tasks::workers(state),
        RateTask(request) => trust::rate(state, request).await?,
        GetTrust(request) => trust::scores(state, &request)?,
        GetOwners(request) => trust::owners(state, request)?,
    })
}

/// As [`answer`], for the routes that came after version 0.1.2.
pub(super) async fn answer_later(
    state: &State,
    operation: LaterOperation,
    query: &str,
    body: Body,
) -> Result<Answer, ApiError> {
    Ok(match operation {
        LaterOperation::GetLiveness => lifecycle::liveness(state)?.into_answer(),
        LaterOperation::GetReadiness => lifecycle::readiness(state)?.into_answer(),
        LaterOperation::Drain => lifecycle::drain(state).await.into_answer(),
        LaterOperation::Reload => lifecycle::reload(state).await?.into_answer(),
        LaterOperation::SaveSnapshot => {
            api::SaveSnapshot::decode(query, &[])?;
            snapshot::save(state).await?
        }
        LaterOperation::RestoreSnapshot => {
            snapshot::restore(state, api::RestoreSnapshot::decode(query, &[])?, body).await?.into_answer()
        }
        LaterOperation::StandBy => {
            let body = body.read(|_| None).await?;
            check_values(&body, max_json_values(Operation::ReserveTask))?;
            tasks::stand_by(state, &api::StandBy::decode(query, &body)?.can)?.into_answer()
        }
        _ => return Err(ApiError::not_found(format!("this agent has no handler for {operation:?}"))),
    })
}

/// Maximum number of values in the JSON of a request. A decoded value takes far more memory than its text.
fn max_json_values(operation: Operation) -> usize {
    match operation {
        // An import that fills the whole store has four values for each key.
        Operation::ImportKeys | Operation::PublishMany => 4 << 20,
        _ => 1 << 18,
    }
}

/// Returns the error for a body of more than `max` bytes, if the limit follows from one that users know, such as the
/// maximum size of a value. `None` selects the general error.
fn body_too_long_error(state: &State, route: &Route, max: usize) -> Option<ApiError> {
    match route.operation {
        Operation::SetKey | Operation::ChangeKey => of_long_value(&state.handle, max),
        Operation::Publish => broadcast::too_long(state, max),
        Operation::SendMessage => direct::too_long(state, max),
        Operation::Query => Some(direct::too_long_query(state)),
        _ => None,
    }
}
