//! The table of routes.

#[cfg(feature = "routes")]
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::codec::{Encoded, Input, Invalid, Lines, Text};
use super::types::*;

const JSON: &str = "application/json";
const LINES: &str = "application/x-ndjson";
const HTML: &str = "text/html; charset=utf-8";
pub(crate) const BYTES: &str = "application/octet-stream";
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

/// An operation, with its place and its formats.
#[derive(Debug)]
#[non_exhaustive]
pub struct Route {
    operation: Operation,
    pub method: &'static str,
    pub path: &'static str,
    /// Whether the request has a JSON body.
    pub has_body: bool,
    /// The media type of the answer.
    pub media_type: &'static str,
    /// The `operationId` in the OpenAPI document.
    #[cfg(feature = "routes")]
    pub(super) id: &'static str,
    #[cfg(feature = "routes")]
    pub(super) request: fn(&mut SchemaGenerator) -> Schema,
    #[cfg(feature = "routes")]
    pub(super) answer: fn(&mut SchemaGenerator) -> Schema,
}

impl Route {
    /// The operation of this route.
    pub fn operation(&self) -> Operation {
        self.operation
    }

    /// Whether the request's body is bytes instead of JSON. [`Request::encode`] leaves that body to the caller.
    pub fn has_raw_body(&self) -> bool {
        matches!(self.operation, Operation::RestoreSnapshot | Operation::PublishRaw | Operation::SendRaw)
    }

    /// Whether the answer goes on while the client reads.
    pub fn is_stream(&self) -> bool {
        self.media_type == LINES
    }
}

fn target(path: &str, query: &str) -> String {
    if query.is_empty() { path.into() } else { format!("{path}?{query}") }
}

macro_rules! routes {
    ($($method:ident $path:literal as $id:literal: $request:ident => $answer:ty, $media_type:ident;)*) => {
        /// The operations, each named like its request.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Operation {
            $($request,)*
        }

        /// All routes of the agent.
        pub static ROUTES: &[Route] = &[$(Route {
            operation: Operation::$request,
            method: stringify!($method),
            path: $path,
            has_body: $request::HAS_BODY,
            media_type: $media_type,
            #[cfg(feature = "routes")]
            id: $id,
            #[cfg(feature = "routes")]
            request: $request::json_schema,
            #[cfg(feature = "routes")]
            answer: SchemaGenerator::subschema_for::<$answer>,
        }),*];

        /// A request to the agent.
        pub trait Request: Sized {
            /// The answer with status 200. Any other status comes with an [`Error`].
            type Answer;

            /// Converts the request to a method, a target and a body.
            fn encode(&self) -> Encoded;

            /// Reads the request from its query, without the question mark, and its body.
            fn decode(query: &str, body: &[u8]) -> Result<Self, Invalid>;
        }

        $(#[doc = concat!("`", stringify!($method), " ", $path, "`")]
        impl Request for $request {
            type Answer = $answer;

            fn encode(&self) -> Encoded {
                Encoded { method: stringify!($method), target: target($path, &self.query()), body: self.body() }
            }

            fn decode(query: &str, body: &[u8]) -> Result<Self, Invalid> {
                Self::read(query, body)
            }
        })*
    };
}

routes! {
    GET "/" as "page": GetPage => Text, HTML;
    GET "/v1/info" as "info": GetInfo => Info, JSON;
    GET "/v1/status" as "status": GetStatus => Health, JSON;
    GET "/v1/report" as "report": GetReport => Report, JSON;
    GET "/v1/config" as "config": GetConfig => Configuration, JSON;
    GET "/v1/members" as "members": ListMembers => Members, JSON;
    GET "/v1/rtt" as "rtt": GetRtt => Distances, JSON;
    GET "/v1/aggregates" as "aggregates": GetAggregates => Aggregates, JSON;
    PUT "/v1/aggregates" as "contribute": Contribute => Contributed, JSON;
    DELETE "/v1/aggregates" as "withdraw": Withdraw => Contributed, JSON;
    GET "/v1/keyring" as "keyring": GetKeyring => Keyring, JSON;
    GET "/v1/invite" as "invite": GetInvite => Invite, JSON;
    POST "/v1/join" as "join": Join => Joined, JSON;
    POST "/v1/leave" as "leave": Leave => Left, JSON;
    POST "/v1/force-leave" as "force_leave": ForceLeave => MarkedLeft, JSON;
    GET "/v1/key" as "getKey": GetKey => Entry, JSON;
    PUT "/v1/key" as "setKey": SetKey => Written, JSON;
    POST "/v1/key" as "changeKey": ChangeKey => Written, JSON;
    DELETE "/v1/key" as "deleteKey": DeleteKey => Written, JSON;
    GET "/v1/keys" as "listKeys": ListKeys => Entries, JSON;
    POST "/v1/keys" as "importKeys": ImportKeys => ImportOutcome, JSON;
    GET "/v1/diff" as "showDiff": ShowDiff => Diff, JSON;
    POST "/v1/diff" as "diff": Compare => Diff, JSON;
    POST "/v1/publish" as "publish": Publish => Published, JSON;
    POST "/v1/messages" as "publishMany": PublishMany => PublishedMany, JSON;
    POST "/v1/cancel" as "cancel": CancelMessage => Cancelled, JSON;
    POST "/v1/send" as "send": SendMessage => Delivered, JSON;
    GET "/v1/inbox" as "inbox": ReadInbox => Lines<Received>, LINES;
    POST "/v1/inbox/reserve" as "reserveMessages": ReserveMessages => Lines<Received>, LINES;
    POST "/v1/inbox/acknowledge" as "acknowledgeMessages": AcknowledgeMessages => Removed, JSON;
    POST "/v1/query" as "query": Query => Lines<QueryLine>, LINES;
    POST "/v1/query/serve" as "serveQuery": ServeQuery => Lines<Question>, LINES;
    POST "/v1/query/answer" as "answerQuestion": AnswerQuestion => Answered, JSON;
    POST "/v1/reachability" as "reachability": TestReachability => Reachability, JSON;
    GET "/v1/watch" as "watch": WatchKeys => Lines<WatchLine>, LINES;
    GET "/v1/committee" as "committee": GetCommittee => Committee, JSON;
    PUT "/v1/committee" as "setCommittee": SetCommittee => Committee, JSON;
    GET "/v1/committee/locks" as "locks": ListLocks => Locks, JSON;
    POST "/v1/committee/lock" as "lock": ClaimLock => Lines<ClaimLine>, LINES;
    POST "/v1/committee/propose" as "propose": Propose => Proposed, JSON;
    POST "/v1/committee/vote" as "vote": Vote => Voted, JSON;
    GET "/v1/committee/decisions" as "decisions": ListDecisions => Decisions, JSON;
    GET "/v1/committee/key" as "getAgreed": GetAgreed => Agreed, JSON;
    PUT "/v1/committee/key" as "setAgreed": SetAgreed => AgreedWrite, JSON;
    DELETE "/v1/committee/key" as "deleteAgreed": DeleteAgreed => AgreedWrite, JSON;
    GET "/v1/committee/keys" as "listAgreed": ListAgreed => AgreedKeys, JSON;
    GET "/v1/events" as "events": WatchEvents => Lines<Event>, LINES;
    GET "/v1/tasks" as "listTasks": ListTasks => Tasks, JSON;
    POST "/v1/tasks" as "submitTask": SubmitTask => Task, JSON;
    POST "/v1/tasks/batch" as "submitTasks": SubmitTasks => Lines<BatchEvent>, LINES;
    GET "/v1/tasks/show" as "showTask": ShowTask => Task, JSON;
    GET "/v1/tasks/watch" as "watchTask": WatchTask => Lines<Task>, LINES;
    POST "/v1/tasks/cancel" as "cancelTask": CancelTask => Task, JSON;
    POST "/v1/tasks/retry" as "retryTask": RetryTask => Task, JSON;
    POST "/v1/tasks/work" as "work": Work => Lines<Order>, LINES;
    PUT "/v1/tasks/work" as "setSlots": SetSlots => Slots, JSON;
    POST "/v1/tasks/reserve" as "reserveTask": ReserveTask => Lines<Order>, LINES;
    POST "/v1/tasks/accept" as "acceptTask": AcceptTask => Accepted, JSON;
    POST "/v1/tasks/progress" as "reportProgress": ReportProgress => Progress, JSON;
    POST "/v1/tasks/part" as "addPart": AddPart => Streamed, JSON;
    POST "/v1/tasks/end" as "endTask": EndTask => Ended, JSON;
    POST "/v1/tasks/ends" as "endTasks": EndTasks => Ends, JSON;
    GET "/v1/tasks/workers" as "listWorkers": ListWorkers => Workers, JSON;
    POST "/v1/tasks/rate" as "rateTask": RateTask => Rated, JSON;
    GET "/v1/trust" as "trust": GetTrust => TrustScores, JSON;
    GET "/v1/owners" as "owners": GetOwners => Owners, JSON;
    GET "/.well-known/agent-card.json" as "agentCard": GetCard => Object, JSON;
    GET "/metrics" as "metrics": GetMetrics => Text, PROMETHEUS;
    GET "/openapi.json" as "openapi": GetOpenApi => Object, JSON;
    GET "/livez" as "livez": GetLiveness => Probe, JSON;
    GET "/readyz" as "readyz": GetReadiness => Probe, JSON;
    POST "/v1/drain" as "drain": Drain => Drained, JSON;
    POST "/v1/reload" as "reload": Reload => Reloaded, JSON;
    GET "/v1/snapshot" as "saveSnapshot": SaveSnapshot => Text, BYTES;
    POST "/v1/snapshot/restore" as "restoreSnapshot": RestoreSnapshot => SnapshotRestored, JSON;
    POST "/v1/tasks/standby" as "standBy": StandBy => Lines<Order>, LINES;
    POST "/v1/tasks/work/pool" as "openPool": OpenPool => Lines<PoolOrder>, LINES;
    PUT "/v1/tasks/work/pool" as "updatePool": UpdatePool => Pool, JSON;
    POST "/v1/tasks/results" as "watchResults": WatchResults => Lines<ResultEvent>, LINES;
    PUT "/v1/tasks/results" as "updateResults": UpdateResults => ResultStream, JSON;
    GET "/v1/tasks/input" as "showInput": ShowInput => TaskInput, JSON;
    POST "/v1/drain/for-good" as "drainForGood": DrainForGood => Drained, JSON;
    GET "/v1/invites" as "access": GetAccess => Access, JSON;
    POST "/v1/invites/change" as "changeAccess": ChangeAccess => AccessChanged, JSON;
    GET "/v1/invites/key" as "keyInvite": GetKeyInvite => Invite, JSON;
    POST "/v1/publish/raw" as "publishRaw": PublishRaw => Published, JSON;
    POST "/v1/send/raw" as "sendRaw": SendRaw => Delivered, JSON;
    DELETE "/v1/keys" as "deleteKeys": DeleteKeys => DeletedKeys, JSON;
}
