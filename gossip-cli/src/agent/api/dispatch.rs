//! The handler of each operation.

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

/// Reads the request, and passes it to its handler.
pub(super) async fn answer(
    state: &State,
    guard: Guard,
    route: &Route,
    query: &str,
    body: Body,
) -> Result<Answer, ApiError> {
    let (_turn, body) = state.uploads.admit(route.operation, body).await?;
    let body = if route.has_body { body.read(|max| too_long(state, route, max)).await? } else { Bytes::new() };
    check_values(&body, max_values(route.operation))?;
    lifecycle::await_start(state, route.operation).await;
    // Each arm gets the decoded request. It compiles only if its result is the answer that the route declares.
    macro_rules! decode {
        ($name:ident) => {
            api::$name::decode(query, &body)?
        };
        ($name:ident $grown:ident) => {
            api::$grown::decode(query, &body)?
        };
    }
    macro_rules! handlers {
        ($($name:ident $(as $grown:ident)? ($request:pat) => $handler:expr,)*) => {
            match route.operation {
                $(Operation::$name => {
                    let $request = decode!($name $($grown)?);
                    drop(body);
                    Reply::<<api::$name as Request>::Answer>::into_answer($handler)
                })*
            }
        };
    }
    Ok(handlers! {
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
        ListMembers(request) => list::members(state, &request)?,
        GetRtt(request) => rtt::show(state, &request)?,
        Join(request) => join::join(state, request).await?,
        Leave(_) => api::Left { left: lifecycle::drain(state).await.left },
        ForceLeave(request) => list::force_leave(state, &request.member)?,
        TestReachability(request) => reachability::test(state, request).await?,
        GetAggregates(request) => aggregates::show(state, &request)?,
        Contribute(request) => aggregates::contribute(state, request)?,
        Withdraw(request) => aggregates::withdraw(state, request.name)?,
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
        ShowDiff(it) => diff::compare(state, &it.member, it.limit, it.timeout_ms).await?,
        Compare(it) => diff::compare(state, &it.member, it.limit, it.timeout_ms).await?,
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
            check_values(&body, max_values(Operation::ReserveTask))?;
            tasks::stand_by(state, &api::StandBy::decode(query, &body)?.can)?.into_answer()
        }
        _ => return Err(ApiError::not_found(format!("this agent has no handler for {operation:?}"))),
    })
}

/// Maximum number of values in the JSON of a request. A decoded value takes far more memory than its text.
fn max_values(operation: Operation) -> usize {
    match operation {
        // An import that fills the whole store has four values for each key.
        Operation::ImportKeys | Operation::PublishMany => 4 << 20,
        _ => 1 << 18,
    }
}

/// The error for a body of more than `max` bytes, if a limit that users know is the reason.
fn too_long(state: &State, route: &Route, max: usize) -> Option<ApiError> {
    match route.operation {
        Operation::SetKey | Operation::ChangeKey => of_long_value(&state.handle, max),
        Operation::Publish => broadcast::too_long(state, max),
        Operation::SendMessage => direct::too_long(state, max),
        Operation::Query => Some(direct::too_long_query(state)),
        _ => None,
    }
}
