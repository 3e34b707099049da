//! Parses the client's lines, so that a request gets a response even if it is malformed.

use std::fmt;

use rmcp::model::RequestId;
use rmcp::service::RxJsonRpcMessage;
use rmcp::{ErrorData, RoleServer};
use serde::Deserializer as _;
use serde::de::{IgnoredAny, MapAccess, Visitor};

/// Length of an escape such as `\u00e4`.
const ESCAPE_LEN: usize = 6;

pub(super) enum Line {
    Message(Box<RxJsonRpcMessage<RoleServer>>),
    /// A malformed line that needs this error as its response.
    Rejected(ErrorData, Option<RequestId>),
    /// A line that is not JSON and has no readable id. A response could start an endless exchange of errors.
    Unreadable(serde_json::Error),
    /// A blank line, or a malformed notification or response.
    Ignored,
}

/// Parses a line. Characters that were cut in half, in UTF-8 or in UTF-16, become U+FFFD.
pub(super) fn parse(line: &[u8]) -> Line {
    let mut text = gossip_mesh::internal::decode_lossy(line).trim().to_owned();
    if text.is_empty() {
        return Line::Ignored;
    }
    replace_unpaired_surrogates(&mut text);
    let error = match serde_json::from_str(&text) {
        Ok(message) => return Line::Message(message),
        Err(error) => error,
    };

    let mut envelope = Envelope::default();
    // The fields before a syntax error are still useful.
    _ = serde_json::Deserializer::from_str(&text).deserialize_map(&mut envelope);
    match envelope {
        Envelope { is_response: true, .. } => Line::Ignored,
        Envelope { id: None, .. } if !error.is_data() => Line::Unreadable(error),
        Envelope { id: None, has_method: true, .. } => Line::Ignored,
        Envelope { id, .. } if error.is_data() => {
            Line::Rejected(ErrorData::invalid_request("Invalid request", None), id)
        }
        Envelope { id, .. } => Line::Rejected(ErrorData::parse_error(format!("Parse error: {error}"), None), id),
    }
}

/// JavaScript and Python write such escapes for a string that was cut inside an emoji. `serde_json` rejects them.
fn replace_unpaired_surrogates(json: &mut String) {
    let mut at = 0;
    while let Some(offset) = json.as_bytes().get(at..).and_then(|rest| rest.iter().position(|byte| *byte == b'\\')) {
        at += offset;
        match (code_unit(json, at), code_unit(json, at + ESCAPE_LEN)) {
            (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => at += 2 * ESCAPE_LEN,
            (Some(0xd800..=0xdfff), _) => json.replace_range(at..at + ESCAPE_LEN, r"\ufffd"),
            // Also skip the escaped character, which may be a backslash.
            _ => at += 2,
        }
    }
}

/// Returns the value of the `\u` escape at this offset, if there is one.
fn code_unit(json: &str, at: usize) -> Option<u16> {
    u16::from_str_radix(json.get(at..at + ESCAPE_LEN)?.strip_prefix(r"\u")?, 16).ok()
}

/// The top-level fields that determine how to respond to a malformed line.
#[derive(Default)]
struct Envelope {
    id: Option<RequestId>,
    has_method: bool,
    is_response: bool,
}

impl<'de> Visitor<'de> for &mut Envelope {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON-RPC message")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        while let Some(name) = fields.next_key::<String>()? {
            self.has_method |= name == "method";
            self.is_response |= name == "result" || name == "error";
            if name == "id" {
                self.id = fields.next_value()?;
            } else {
                fields.next_value::<IgnoredAny>()?;
            }
        }
        Ok(())
    }
}
