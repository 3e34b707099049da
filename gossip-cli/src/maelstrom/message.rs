//! Maelstrom's message format: one JSON object per line.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::refusal::Refusal;
use crate::digits;
use crate::exit::Failure;

/// Type of the messages that carry packets between nodes.
const PACKET: &str = "packet";

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Message {
    pub(super) src: String,
    pub(super) dest: String,
    pub(super) body: Map<String, Value>,
}

impl Message {
    pub(super) fn read(line: &str) -> Result<Self, Failure> {
        serde_json::from_str(line).map_err(|error| {
            Failure::input(format!(
                "invalid Maelstrom message: {error}: {}",
                line.chars().take(200).collect::<String>()
            ))
            .hint(
                "each line must be an object with `src`, `dest` and `body`; see `gossip help maelstrom` for an example",
            )
        })
    }

    /// Wraps a packet of this node.
    pub(super) fn of_packet(src: &str, dest: &str, packet: &[u8]) -> Self {
        let body = [("type".into(), PACKET.into()), ("data".into(), digits::write(packet).into())];
        Self { src: src.into(), dest: dest.into(), body: body.into_iter().collect() }
    }

    /// Returns the packet in this message, if any. Invalid data yields an empty packet, which the node rejects and
    /// counts.
    pub(super) fn packet(&self) -> Option<Vec<u8>> {
        let is_packet = self.body.get("type").is_some_and(|kind| kind == PACKET);
        is_packet.then(|| self.body.get("data").and_then(Value::as_str).and_then(digits::read).unwrap_or_default())
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&json!(self).to_string())
    }
}

/// A request of a client.
pub(super) struct Request<'a>(&'a Message);

impl<'a> Request<'a> {
    pub(super) fn new(message: &'a Message) -> Self {
        Self(message)
    }

    pub(super) fn kind(&self) -> &str {
        self.0.body.get("type").and_then(Value::as_str).unwrap_or_default()
    }

    pub(super) fn field(&self, name: &str) -> Result<&'a Value, Refusal> {
        self.0.body.get(name).ok_or_else(|| Refusal::malformed(format!("the field `{name}` is missing")))
    }

    /// Builds the response to this request. Returns `None` if the request has no `msg_id`, and so expects no response.
    pub(super) fn answer(&self, answer: Result<Map<String, Value>, Refusal>) -> Option<Message> {
        let number = self.0.body.get("msg_id")?;
        let mut body = match answer {
            Ok(mut body) => {
                body.insert("type".into(), format!("{}_ok", self.kind()).into());
                body
            }
            Err(Refusal { code, text }) => {
                let fields = [("type", json!("error")), ("code", code.into()), ("text", text.into())];
                fields.into_iter().map(|(name, value)| (name.to_string(), value)).collect()
            }
        };
        body.insert("in_reply_to".into(), number.clone());
        Some(Message { src: self.0.dest.clone(), dest: self.0.src.clone(), body })
    }
}
