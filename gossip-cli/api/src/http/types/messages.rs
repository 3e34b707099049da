//! Broadcast messages, direct messages and queries.

use std::fmt;
use std::num::NonZeroU64;

use serde::de::value::{Error as ValueError, StrDeserializer};
use serde::{Deserialize, Serialize};

use crate::http::codec::{Invalid, Scalar, whole};

parameters! {
    /// Read messages that members sent to this agent: one JSON object per line.
    ///
    /// The first line is the event `start`. Queued messages follow, and then new ones as they arrive. Each message is
    /// sent once, to one reader at a time; a second reader is rejected. If 1024 messages are queued and there is no
    /// reader, senders get an error that the inbox is full.
    pub struct ReadInbox {
        /// Stop after this number of messages.
        pub count: Option<NonZeroU64>,
    }

    /// Send the request's body to all members.
    ///
    /// The body is the payload, without any encoding. The parameters are the other fields of /v1/publish.
    #[non_exhaustive]
    pub struct PublishRaw {
        /// At most 255 bytes.
        pub topic: String,
        pub class: Option<Class>,
        /// Time in milliseconds after which the message is no longer delivered.
        pub expires_ms: Option<u64>,
        /// The message replaces older ones of this agent with the same topic and key that are still spreading.
        pub key: Option<String>,
        /// Deliver the message after earlier ordered messages of this agent, on every member.
        pub ordered: bool,
        /// Respond once this fraction of the other members has the whole message.
        pub wait_coverage: Option<f64>,
        /// Maximum time to wait, in milliseconds. Only with `wait_coverage`.
        pub timeout_ms: Option<u64>,
    }

    /// Send the request's body to one member, and respond once it is delivered.
    ///
    /// The body is the message, without any encoding. Otherwise it works like /v1/send.
    #[non_exhaustive]
    pub struct SendRaw {
        /// Name or id of the member.
        pub to: String,
    }
}

bodies! {
    /// Send a message to all members.
    pub struct Publish {
        /// At most 255 bytes.
        pub topic: String,
        pub payload: Option<String>,
        /// Bytes as pairs of hexadecimal digits, instead of `payload`.
        pub payload_hex: Option<String>,
        #[serde(default)]
        pub class: Class,
        /// Time in milliseconds after which the message is no longer delivered.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(range(min = 1)))]
        pub expires_ms: Option<u64>,
        /// 1 to 64 bytes. The message replaces older ones of this agent with the same topic and key that are still
        /// spreading.
        pub key: Option<String>,
        /// Deliver the message after earlier ordered messages of this agent, on every member.
        #[serde(default)]
        pub ordered: bool,
        /// Respond once this fraction of the other members has the whole message, with 95 % confidence. Otherwise
        /// the response is the error `unconfirmed`.
        #[cfg_attr(feature = "routes", schemars(range(min = 0, max = 1)))]
        pub wait_coverage: Option<f64>,
        /// Maximum time to wait, in milliseconds. Only with `wait_coverage`. By default, the wait ends after 10 s, unless
        /// members are still downloading the payload.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(range(min = 1, max = 60_000)))]
        pub timeout_ms: Option<u64>,
    }

    /// Send many messages of one topic to all members.
    ///
    /// Messages are sent in order, and the request blocks under backpressure. The response reports how many were sent.
    /// If none were sent, the response is an error.
    pub struct PublishMany {
        /// At most 255 bytes.
        pub topic: String,
        /// 1 to 10000 payloads.
        pub payloads: Option<Vec<String>>,
        /// Payloads as pairs of hexadecimal digits, instead of `payloads`.
        pub payloads_hex: Option<Vec<String>>,
        #[serde(default)]
        pub class: Class,
        /// Time in milliseconds after which a message is no longer delivered.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(range(min = 1)))]
        pub expires_ms: Option<u64>,
        /// Deliver each message after earlier ordered messages of this agent, on every member.
        #[serde(default)]
        pub ordered: bool,
        /// Maximum time to wait under backpressure, in milliseconds.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(range(min = 0, max = 60_000), extend("default" = 10_000)))]
        pub timeout_ms: Option<u64>,
    }

    /// Stop a message of this agent from reaching members that do not have it yet.
    pub struct CancelMessage {
        /// Version of the message, as returned by /v1/publish.
        pub version: String,
    }

    /// Send a message to one member, and respond once it is delivered.
    ///
    /// The message is retransmitted until the member acknowledges it, for at most direct.timeout. If it may have
    /// arrived without an acknowledgement, the error is `unconfirmed`.
    pub struct SendMessage {
        /// Name or id of the member.
        pub to: String,
        /// Text.
        pub data: Option<String>,
        /// Bytes as pairs of hexadecimal digits, instead of `data`.
        pub data_hex: Option<String>,
    }

    /// Read messages and leave them in the inbox: one JSON object per line.
    ///
    /// The first line is the event `start`. Each message has a receipt for /v1/inbox/acknowledge. No other reader gets the
    /// inbox until the client closes the connection. Messages that were not acknowledged go to the next reader.
    pub struct ReserveMessages {
        /// Maximum number of messages.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(range(min = 1, max = 100), extend("default" = 100)))]
        pub count: Option<u64>,
    }

    /// Remove reserved messages from the inbox.
    ///
    /// Removes the message with this receipt and all earlier messages. A receipt can be sent again, but not after the
    /// agent has restarted.
    pub struct AcknowledgeMessages {
        /// `receipt` of the last message to remove.
        pub receipt: String,
    }

    /// Query all members, or some of them, and stream their replies: one JSON object per line.
    ///
    /// The response ends when all members have answered, failed or reported that they have no handler, or after the
    /// timeout.
    pub struct Query {
        /// Name of the query, as in `on_query`.
        pub name: String,
        /// Text.
        pub data: Option<String>,
        /// Bytes as pairs of hexadecimal digits, instead of `data`.
        pub data_hex: Option<String>,
        /// Only members with all these tags are asked, each as KEY=VALUE.
        #[serde(default)]
        pub tags: Vec<String>,
        /// Maximum time to wait for answers, in milliseconds.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(range(min = 1, max = 3_600_000), extend("default" = 5000)))]
        pub timeout_ms: Option<u64>,
    }

    /// Handle queries with a given name: one JSON object per line, for as long as the client reads.
    ///
    /// The first line is the event `start`. Answer each query with /v1/query/answer. The request is rejected if the
    /// name already has a handler on this agent.
    pub struct ServeQuery {
        /// Name of the query.
        pub name: String,
    }

    /// Answer a query received from /v1/query/serve.
    pub struct AnswerQuestion {
        /// The number of the query.
        pub question: u64,
        /// Text.
        pub data: Option<String>,
        /// Bytes as pairs of hexadecimal digits, instead of `data`.
        pub data_hex: Option<String>,
        /// The reason why there is no answer.
        pub error: Option<String>,
    }
}

/// Urgent messages use more links. Bulk messages are sent only when nothing else is queued.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Class {
    Urgent,
    #[default]
    Normal,
    Bulk,
}

impl fmt::Display for Class {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

impl Scalar for Class {
    fn parse(name: &str, text: &str) -> Result<Self, Invalid> {
        Self::deserialize(StrDeserializer::<ValueError>::new(text))
            .map_err(|error| Invalid::new(format!("`{name}` is invalid: {error}")))
    }
}

variants! {
    /// One line of the inbox.
    #[serde(tag = "event", rename_all = "lowercase")]
    pub enum Received {
        Start {
            /// Number of messages in the inbox. Only /v1/inbox/reserve sends it.
            #[serde(skip_serializing_if = "Option::is_none")]
            waiting: Option<usize>,
        },
        Direct {
            /// Name of the sender.
            from: String,
            /// Id of the sender.
            id: String,
            /// Text.
            #[serde(skip_serializing_if = "Option::is_none")]
            data: Option<String>,
            /// Bytes as pairs of hexadecimal digits, instead of `data`.
            #[serde(skip_serializing_if = "Option::is_none")]
            data_hex: Option<String>,
            /// For /v1/inbox/acknowledge. Only /v1/inbox/reserve sends it.
            #[serde(skip_serializing_if = "Option::is_none")]
            receipt: Option<String>,
        },
        /// A line of a newer version.
        #[serde(other)]
        #[cfg_attr(feature = "routes", schemars(skip))]
        Unknown,
    }

    /// One line of the stream sent to a query handler.
    #[serde(tag = "event", rename_all = "lowercase")]
    pub enum Question {
        Start,
        Question {
            /// The number to pass to /v1/query/answer.
            question: u64,
            /// Name of the member that sent the query.
            from: String,
            /// Time remaining until the query times out.
            time_left_ms: u64,
            /// Text.
            #[serde(skip_serializing_if = "Option::is_none")]
            data: Option<String>,
            /// Bytes as pairs of hexadecimal digits, instead of `data`.
            #[serde(skip_serializing_if = "Option::is_none")]
            data_hex: Option<String>,
        },
        /// A line of a newer version.
        #[serde(other)]
        #[cfg_attr(feature = "routes", schemars(skip))]
        Unknown,
    }

    /// One line of the replies to a query. `from` is the name of the member.
    #[serde(tag = "event", rename_all = "snake_case")]
    pub enum QueryLine {
        Start {
            query: String,
            /// Number of live members with the tags.
            asked: usize,
        },
        Acknowledged { from: String },
        Answer {
            from: String,
            /// Text.
            #[serde(skip_serializing_if = "Option::is_none")]
            data: Option<String>,
            /// Bytes as pairs of hexadecimal digits, instead of `data`.
            #[serde(skip_serializing_if = "Option::is_none")]
            data_hex: Option<String>,
            /// Reason why there is no answer.
            #[serde(skip_serializing_if = "Option::is_none")]
            error: Option<String>,
        },
        NoHandler { from: String },
        End(QueryCounts),
        /// A line of a newer version.
        #[serde(other)]
        #[cfg_attr(feature = "routes", schemars(skip))]
        Unknown,
    }
}

answers! {
    pub struct Published {
        pub topic: String,
        /// Version of the message.
        pub version: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub coverage: Option<Coverage>,
    }

    pub struct PublishedMany {
        pub topic: String,
        /// Number of payloads that were sent, counting from the first.
        pub published: usize,
        /// Version of the last message that was sent.
        pub last: String,
        /// The reason why the next payload was not sent. Only present if some payloads remain.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub stopped: Option<String>,
    }

    /// Coverage of the message. Only with `wait_coverage`.
    pub struct Coverage {
        /// Whether the requested coverage was confirmed.
        pub reached: bool,
        /// Fraction of the sampled members that have the message.
        pub estimate: f64,
        /// Lower bound on the fraction of other members that have the message, with 95 % confidence.
        pub at_least: f64,
        pub have: usize,
        pub asked: usize,
        /// Number of other live members. In a minority, it includes those that are down.
        pub members: usize,
    }

    pub struct Cancelled {
        pub version: String,
        /// Version of the message that announces the cancellation.
        pub taken_back_by: String,
    }

    pub struct Removed {
        /// Number of messages that were still in the inbox.
        pub removed: usize,
    }

    pub struct Answered {
        pub question: u64,
    }

    pub struct Delivered {
        pub to: String,
        pub id: String,
        pub delivered: bool,
    }

    #[cfg_attr(feature = "routes", schemars(inline))]
    pub struct QueryCounts {
        pub asked: usize,
        pub acknowledged: usize,
        pub answered: usize,
        pub failed: usize,
        pub no_handler: usize,
        /// Members that neither sent a final reply nor left the cluster. Their handlers may have run.
        pub silent: Vec<String>,
    }
}
