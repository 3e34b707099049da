//! The JSON form of a key's TTL. A sentinel value of `expires_ms` marks ephemeral keys.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

/// The value of `expires_ms` for an own key that ends with the run of its agent. In JSON a request has `"run"` instead,
/// and an answer has `"ends_with_run": true`.
pub const THIS_RUN_MS: u64 = 1 << 47;

const RUN: &str = "run";

#[allow(clippy::ref_option, reason = "serde passes a reference")]
pub(super) fn write_request<S: Serializer>(expires_ms: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
    if *expires_ms == Some(THIS_RUN_MS) { RUN.serialize(serializer) } else { expires_ms.serialize(serializer) }
}

pub(super) fn read_request<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let value = Value::deserialize(deserializer)?;
    if value == RUN { Ok(Some(THIS_RUN_MS)) } else { Option::deserialize(value).map_err(D::Error::custom) }
}

#[cfg(feature = "routes")]
pub(super) fn allow_run(schema: &mut schemars::Schema) {
    schema.insert("type".into(), serde_json::json!(["integer", "string", "null"]));
    schema.insert("pattern".into(), format!("^{RUN}$").into());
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
