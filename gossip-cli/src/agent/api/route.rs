//! Routes requests to the functions that answer them.

use std::sync::Arc;

use hyper::body::Incoming;
use hyper::header::{ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::{Method, Request, Response, StatusCode};
use tokio::sync::mpsc;

use super::answer::{Answer, AnswerBody};
use super::error::ApiError;
use super::exchange::Exchange;
use super::guard::Guard;
use super::state::State;
use super::{agreed, card, committee, direct, dispatch, import, inbox, metrics, openapi, page, request, tasks};

/// All operations of the API, by method and path.
pub(super) static ROUTES: [Route; 58] = [
    Route::new(Method::GET, "/", Operation::Page),
    Route::new(Method::GET, "/v1/info", Operation::Info),
    Route::new(Method::GET, "/v1/status", Operation::Status),
    Route::new(Method::GET, "/v1/config", Operation::Config),
    Route::new(Method::GET, "/v1/members", Operation::Members),
    Route::new(Method::GET, "/v1/rtt", Operation::Rtt),
    Route::new(Method::GET, "/v1/aggregates", Operation::Aggregates),
    Route::new(Method::PUT, "/v1/aggregates", Operation::Contribute),
    Route::new(Method::DELETE, "/v1/aggregates", Operation::Withdraw),
    Route::new(Method::GET, "/v1/keyring", Operation::Keyring),
    Route::new(Method::POST, "/v1/join", Operation::Join),
    Route::new(Method::POST, "/v1/leave", Operation::Leave),
    Route::new(Method::POST, "/v1/force-leave", Operation::ForceLeave),
    Route::new(Method::GET, "/v1/key", Operation::GetKey),
    Route::new(Method::PUT, "/v1/key", Operation::SetKey),
    Route::new(Method::POST, "/v1/key", Operation::ChangeKey),
    Route::new(Method::DELETE, "/v1/key", Operation::DeleteKey),
    Route::new(Method::GET, "/v1/keys", Operation::ListKeys),
    Route::new(Method::POST, "/v1/keys", Operation::ImportKeys),
    Route::new(Method::GET, "/v1/diff", Operation::ShowDiff),
    Route::new(Method::POST, "/v1/diff", Operation::Diff),
    Route::new(Method::POST, "/v1/publish", Operation::Publish),
    Route::new(Method::POST, "/v1/cancel", Operation::Cancel),
    Route::new(Method::GET, "/v1/watch", Operation::Watch),
    Route::new(Method::POST, "/v1/send", Operation::Send),
    Route::new(Method::GET, "/v1/inbox", Operation::Inbox),
    Route::new(Method::POST, "/v1/inbox/reserve", Operation::ReserveMessages),
    Route::new(Method::POST, "/v1/inbox/acknowledge", Operation::AcknowledgeMessages),
    Route::new(Method::POST, "/v1/query", Operation::Query),
    Route::new(Method::POST, "/v1/reachability", Operation::Reachability),
    Route::new(Method::GET, "/v1/committee", Operation::Committee),
    Route::new(Method::PUT, "/v1/committee", Operation::SetCommittee),
    Route::new(Method::GET, "/v1/committee/locks", Operation::Locks),
    Route::new(Method::POST, "/v1/committee/lock", Operation::Lock),
    Route::new(Method::POST, "/v1/committee/propose", Operation::Propose),
    Route::new(Method::POST, "/v1/committee/vote", Operation::Vote),
    Route::new(Method::GET, "/v1/committee/decisions", Operation::Decisions),
    Route::new(Method::GET, "/v1/committee/key", Operation::GetAgreed),
    Route::new(Method::PUT, "/v1/committee/key", Operation::SetAgreed),
    Route::new(Method::DELETE, "/v1/committee/key", Operation::DeleteAgreed),
    Route::new(Method::GET, "/v1/committee/keys", Operation::ListAgreed),
    Route::new(Method::GET, "/v1/events", Operation::Events),
    Route::new(Method::GET, "/v1/tasks", Operation::ListTasks),
    Route::new(Method::POST, "/v1/tasks", Operation::SubmitTask),
    Route::new(Method::GET, "/v1/tasks/show", Operation::ShowTask),
    Route::new(Method::GET, "/v1/tasks/watch", Operation::WatchTask),
    Route::new(Method::POST, "/v1/tasks/cancel", Operation::CancelTask),
    Route::new(Method::POST, "/v1/tasks/retry", Operation::RetryTask),
    Route::new(Method::POST, "/v1/tasks/work", Operation::Work),
    Route::new(Method::PUT, "/v1/tasks/work", Operation::SetSlots),
    Route::new(Method::POST, "/v1/tasks/reserve", Operation::ReserveTask),
    Route::new(Method::POST, "/v1/tasks/accept", Operation::AcceptTask),
    Route::new(Method::POST, "/v1/tasks/progress", Operation::ReportProgress),
    Route::new(Method::POST, "/v1/tasks/end", Operation::EndTask),
    Route::new(Method::GET, "/v1/tasks/workers", Operation::ListWorkers),
    Route::new(Method::GET, "/.well-known/agent-card.json", Operation::ShowCard),
    Route::new(Method::GET, "/metrics", Operation::Metrics),
    Route::new(Method::GET, "/openapi.json", Operation::OpenApi),
];

/// One operation of the API.
pub(super) struct Route {
    pub(super) method: Method,
    pub(super) path: &'static str,
    operation: Operation,
}

#[derive(Clone, Copy)]
enum Operation {
    Page,
    Info,
    Status,
    Config,
    Members,
    Rtt,
    Aggregates,
    Contribute,
    Withdraw,
    Keyring,
    Join,
    Leave,
    ForceLeave,
    GetKey,
    SetKey,
    ChangeKey,
    DeleteKey,
    ListKeys,
    ImportKeys,
    ShowDiff,
    Diff,
    Publish,
    Cancel,
    Watch,
    Send,
    Inbox,
    ReserveMessages,
    AcknowledgeMessages,
    Query,
    Reachability,
    Committee,
    SetCommittee,
    Locks,
    Lock,
    Propose,
    Vote,
    Decisions,
    GetAgreed,
    SetAgreed,
    DeleteAgreed,
    ListAgreed,
    Events,
    ListTasks,
    SubmitTask,
    ShowTask,
    WatchTask,
    CancelTask,
    RetryTask,
    Work,
    SetSlots,
    ReserveTask,
    AcceptTask,
    ReportProgress,
    EndTask,
    ListWorkers,
    ShowCard,
    Metrics,
    OpenApi,
}

impl Route {
    const fn new(method: Method, path: &'static str, operation: Operation) -> Self {
        Self { method, path, operation }
    }
}

/// Answers one request. Errors become answers, too.
pub(super) async fn respond(
    state: Arc<State>,
    guard: Guard,
    request: Request<Incoming>,
    exchange: &Arc<Exchange>,
) -> Response<AnswerBody> {
    let uri = request.uri().clone();
    let mut policy = HeaderValue::from_static("default-src 'none'; frame-ancestors 'none'");
    let (status, kind, body) = match answer(&state, guard, request, exchange).await {
        Ok(Answer::Json(value)) => (StatusCode::OK, "application/json", AnswerBody::json(&value)),
        Ok(Answer::Text(kind, text)) => (StatusCode::OK, kind, AnswerBody::Whole(Some(text.into()))),
        Ok(Answer::Page { html, policy: own }) => {
            policy = own;
            (StatusCode::OK, "text/html; charset=utf-8", AnswerBody::Whole(Some(html.into())))
        }
        Ok(Answer::Pieces(kind, pieces)) => (StatusCode::OK, kind, AnswerBody::Pieces(pieces)),
        Ok(Answer::Stream(lines)) => (StatusCode::OK, "application/x-ndjson", AnswerBody::Lines(lines)),
        Err(error) => (error.status, "application/json", AnswerBody::json(&error.body())),
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    if status == StatusCode::METHOD_NOT_ALLOWED
        && let Ok(methods) = HeaderValue::from_str(&methods(uri.path()).join(", "))
    {
        headers.insert(ALLOW, methods);
    }
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(CONTENT_SECURITY_POLICY, policy);
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

async fn answer(
    state: &State,
    guard: Guard,
    request: Request<Incoming>,
    exchange: &Arc<Exchange>,
) -> Result<Answer, ApiError> {
    let (head, body) = request.into_parts();
    guard.check(&head, &state.http)?;
    let (query, body) = (head.uri.query(), request::Body::new(body, guard.max_body(), exchange));
    match operation(&head.method, head.uri.path())? {
        // HEAD asks for the headers only, so no stream begins and nothing is taken out of the inbox.
        Operation::Watch | Operation::Inbox | Operation::Events | Operation::WatchTask
            if head.method == Method::HEAD =>
        {
            Ok(Answer::Stream(mpsc::channel(1).1))
        }
        Operation::Page => page::show(),
        Operation::ImportKeys => import::import(state, body).await,
        Operation::Send => direct::send(state, body).await,
        Operation::Inbox => inbox::take(state, query).await,
        Operation::ReserveMessages => inbox::reserve(state, body).await,
        Operation::AcknowledgeMessages => inbox::acknowledge(state, body).await,
        Operation::Query => direct::query(state, body).await,
        Operation::Committee => Ok(committee::show(state)),
        Operation::SetCommittee => committee::set(state, body).await,
        Operation::Locks => committee::locks(state).await,
        Operation::Lock => committee::lock(state, body).await,
        Operation::Propose => committee::propose(state, body).await,
        Operation::Vote => committee::vote(state, body).await,
        Operation::Decisions => committee::decisions(state, query).await,
        Operation::GetAgreed => agreed::get(state, query).await,
        Operation::SetAgreed => agreed::set(state, body).await,
        Operation::DeleteAgreed => agreed::delete(state, query).await,
        Operation::ListAgreed => agreed::list(state, query).await,
        Operation::ListTasks => tasks::list(state, query),
        Operation::SubmitTask => tasks::submit(state, body).await,
        Operation::ShowTask => tasks::show(state, query).await,
        Operation::WatchTask => tasks::watch(state, query).await,
        Operation::CancelTask => tasks::cancel(state, body).await,
        Operation::RetryTask => tasks::retry(state, body).await,
        Operation::Work => tasks::work(state, body).await,
        Operation::SetSlots => tasks::set_slots(state, body).await,
        Operation::ReserveTask => tasks::reserve(state, body).await,
        Operation::AcceptTask => tasks::accept(state, body).await,
        Operation::ReportProgress => tasks::progress(state, body).await,
        Operation::EndTask => tasks::end(state, body).await,
        Operation::ListWorkers => Ok(tasks::workers(state)),
        Operation::ShowCard => card::show(state),
        Operation::Metrics => Ok(metrics::show(state)),
        Operation::OpenApi => Ok(openapi::show()),
        _ => {
            let method = if head.method == Method::HEAD { "GET" } else { head.method.as_str() };
            let route = gossip_api::ROUTES.iter().find(|route| route.path == head.uri.path() && route.method == method);
            let route = route.ok_or_else(|| ApiError::failed("the request has no handler"))?;
            dispatch::answer(state, route, query.unwrap_or_default(), body).await
        }
    }
}

/// The methods that a path allows. GET always comes with HEAD (RFC 9110, section 9.1).
fn methods(path: &str) -> Vec<&'static str> {
    let methods = ROUTES.iter().filter(|route| route.path == path).map(|route| route.method.as_str());
    methods.flat_map(|method| [Some(method), (method == "GET").then_some("HEAD")]).flatten().collect()
}

fn operation(method: &Method, path: &str) -> Result<Operation, ApiError> {
    let read = if method == Method::HEAD { &Method::GET } else { method };
    if let Some(route) = ROUTES.iter().find(|route| route.path == path && route.method == *read) {
        return Ok(route.operation);
    }
    let methods = methods(path);
    let unknown = ApiError::input(format!("unknown request: {method} {path}"));
    Err(if methods.is_empty() {
        unknown
            .with_status(StatusCode::NOT_FOUND)
            .hint("/openapi.json lists all requests; the agent and the command may have different versions")
    } else {
        unknown.with_status(StatusCode::METHOD_NOT_ALLOWED).hint(format!("{path} accepts {}", methods.join(", ")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_path_and_a_wrong_method_are_told_apart() {
        let status = |method, path| operation(&method, path).err().unwrap().status;
        assert_eq!(status(Method::GET, "/v1/nothing"), StatusCode::NOT_FOUND);
        assert_eq!(status(Method::PATCH, "/v1/key"), StatusCode::METHOD_NOT_ALLOWED);
        assert!(operation(&Method::DELETE, "/v1/key").is_ok());
        assert!(operation(&Method::HEAD, "/v1/key").is_ok() && operation(&Method::HEAD, "/v1/join").is_err());
        assert_eq!(methods("/v1/key"), ["GET", "HEAD", "PUT", "POST", "DELETE"]);
    }
}
