//! The JSON form of a key's TTL. Sentinel values of `expires_ms` stand for the words `run` and `never`.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

/// The value of `expires_ms` for an own key that ends with the run of its agent. In JSON a request has `"run"` instead,
/// and an answer has `"ends_with_run": true`.
pub const THIS_RUN_MS: u64 = 1 << 47;

/// The value of `expires_ms` that removes a key's TTL. In JSON a request has `"never"` instead.
pub const NEVER_MS: u64 = u64::MAX;

const RUN: &str = "run";
const NEVER: &str = "never";

#[allow(clippy::ref_option, reason = "serde passes a reference")]
pub(super) fn write_request<S: Serializer>(expires_ms: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
    match *expires_ms {
        Some(THIS_RUN_MS) => RUN.serialize(serializer),
        Some(NEVER_MS) => NEVER.serialize(serializer),
        _ => expires_ms.serialize(serializer),
    }
}

pub(super) fn read_request<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let value = Value::deserialize(deserializer)?;
    match value.as_str() {
        Some(RUN) => Ok(Some(THIS_RUN_MS)),
        Some(NEVER) => Ok(Some(NEVER_MS)),
        _ => Option::deserialize(value).map_err(D::Error::custom),
    }
}

#[cfg(feature = "routes")]
pub(super) fn allow_words(schema: &mut schemars::Schema) {
    schema.insert("type".into(), serde_json::json!(["integer", "string", "null"]));
    schema.insert("pattern".into(), format!("^({RUN}|{NEVER})$").into());
    schema.insert("minimum".into(), 1.into());
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
pub(super) struct AnswerFields {
    /// Time in milliseconds until the key is removed, if it expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_ms: Option<u64>,
    /// Set if this own key is ephemeral: it is removed when its member's current run ends.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    ends_with_run: bool,
}

#[allow(clippy::ref_option, reason = "serde passes a reference")]
pub(super) fn write_answer<S: Serializer>(expires_ms: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
    let ends_with_run = *expires_ms == Some(THIS_RUN_MS);
    AnswerFields { expires_ms: expires_ms.filter(|_| !ends_with_run), ends_with_run }.serialize(serializer)
}

pub(super) fn read_answer<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let fields = AnswerFields::deserialize(deserializer)?;
    Ok(if fields.ends_with_run { Some(THIS_RUN_MS) } else { fields.expires_ms })
}
