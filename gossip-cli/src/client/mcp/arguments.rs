//! Arguments of the tools. Their comments are the descriptions that the AI agent reads.

use rmcp::model::{JsonObject, Tool};
use rmcp::schemars::{self, JsonSchema};
use serde::Deserialize;
use serde_json::Value;

use crate::exit::Failure;

/// Removes optional arguments that are null or empty, and empty texts in lists. Models often fill in every argument.
/// They also write a threshold as a number.
pub(super) fn normalise(arguments: &mut JsonObject, tool: &Tool) {
    if let Some(threshold) = arguments.get_mut("threshold").filter(|threshold| threshold.is_number()) {
        *threshold = threshold.to_string().into();
    }
    let required = tool.input_schema.get("required").and_then(Value::as_array);
    arguments.retain(|name, value| {
        if let Value::Array(items) = value {
            items.retain(|item| item != "");
        }
        // An empty `value` is written, and an empty `result` is one.
        let is_empty = value.is_null() || *value == "" && name != "value" && name != "result";
        !is_empty || required.is_some_and(|required| required.iter().any(|other| other == name))
    });
}

/// Checks the arguments against the types of the schema, so that an error names its argument. A number such as `60.0`
/// becomes an integer, as JSON Schema has it.
pub(super) fn check_types(arguments: &mut JsonObject, tool: &Tool) -> Result<(), Failure> {
    let Some(properties) = tool.input_schema.get("properties") else { return Ok(()) };
    for (name, value) in arguments {
        let types = &properties[name]["type"];
        let (fits, expected) = match types.as_str().or_else(|| types[0].as_str()) {
            Some("integer") => {
                *value = whole(value).into();
                (value.is_u64(), "a whole number from 0 to 2^64 - 1")
            }
            Some("number") => (value.is_number(), "a number"),
            Some("string") => (value.is_string(), "a string"),
            Some("boolean") => (value.is_boolean(), "true or false"),
            Some("array") => {
                (value.as_array().is_some_and(|all| all.iter().all(Value::is_string)), "a list of strings")
            }
            _ => continue,
        };
        if !fits {
            return Err(Failure::input(format!("`{name}` must be {expected}")));
        }
    }
    Ok(())
}

fn whole(value: &Value) -> Option<u64> {
    let is_whole = |number: &f64| number.fract() == 0.0 && (0.0..u64::MAX as f64).contains(number);
    value.as_u64().or_else(|| value.as_f64().filter(is_whole).map(|number| number as u64))
}

/// An optional time in seconds, as the agent takes it. Zero counts as absent.
pub(super) fn milliseconds(seconds: Option<u64>) -> Option<u64> {
    seconds.filter(|seconds| *seconds > 0).map(|seconds| seconds.saturating_mul(1000))
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Members {
    /// Only members whose name matches. * is a wildcard.
    pub(super) name: Option<String>,
    /// Only members with all these tags, as KEY=VALUE.
    #[serde(default)]
    pub(super) tags: Vec<String>,
    /// Only members with this skill.
    pub(super) skill: Option<String>,
    /// Include failed and departed members.
    #[serde(default)]
    pub(super) all: bool,
    /// Number of members to skip, for the next page.
    #[serde(default)]
    pub(super) offset: usize,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadKeys {
    /// Key prefix. Empty reads all keys. @NAME/ reads the own keys of member NAME.
    pub(super) prefix: String,
    /// Maximum number of keys. Default 100.
    pub(super) limit: Option<usize>,
    /// `next` from the previous page.
    pub(super) after: Option<String>,
    /// Number of keys to skip.
    #[serde(default)]
    pub(super) offset: usize,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct WriteKey {
    /// The key, at most 255 bytes.
    pub(super) key: String,
    /// The new value, which may be empty. Omit it to delete the key.
    pub(super) value: Option<String>,
    /// Write only if the key still has this version, from `read_keys`.
    pub(super) if_version: Option<String>,
    /// Write only if the key does not exist. Requires a value.
    #[serde(default)]
    pub(super) if_absent: bool,
    /// Seconds until the key expires. 0 means never.
    pub(super) expires_seconds: Option<u64>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Publish {
    /// The topic, at most 255 bytes.
    pub(super) topic: String,
    /// The message.
    pub(super) text: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SendMessage {
    /// Name or id of the member.
    pub(super) to: String,
    /// The message.
    pub(super) text: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReceiveMessages {
    /// Seconds to wait for a message: 0 to 50. Default 0.
    #[serde(default)]
    pub(super) wait_seconds: u64,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Wait {
    /// Skills to receive tasks for, kept for the session. Default: your previous skills.
    #[serde(default)]
    pub(super) skills: Vec<String>,
    /// Seconds to wait: 1 to 50. Default 50.
    pub(super) wait_seconds: Option<u64>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Ask {
    /// Name of the query, such as `load`.
    pub(super) question: String,
    /// Input for the query handlers.
    #[serde(default)]
    pub(super) text: String,
    /// Query only members with all these tags, as KEY=VALUE.
    #[serde(default)]
    pub(super) tags: Vec<String>,
    /// Seconds to wait for answers: 1 to 50. Default 5.
    pub(super) wait_seconds: Option<u64>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitTask {
    /// The skill needed, such as `translate`. `members` lists them.
    pub(super) skill: String,
    /// The task's input, for the worker.
    pub(super) text: String,
    /// Additional skills. The worker must have over 70% of all listed skills.
    #[serde(default)]
    pub(super) more_skills: Vec<String>,
    /// Tags that the worker must have, as KEY=VALUE.
    #[serde(default)]
    pub(super) tags: Vec<String>,
    /// Tasks with the same key go to the same worker.
    pub(super) key: Option<String>,
    /// Minimum worker trust score, from 0 to 1. New workers have 0.5.
    pub(super) min_trust: Option<f64>,
    /// Time limit for each attempt, in seconds.
    pub(super) timeout_seconds: Option<u64>,
    /// Seconds until the task may start.
    pub(super) delay_seconds: Option<u64>,
    /// Repeating a call with this key returns the original task.
    pub(super) idempotency_key: Option<String>,
    /// Seconds to wait for the result: 0 to 50. Default 0. `wait` returns later results.
    #[serde(default)]
    pub(super) wait_seconds: u64,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ShowTasks {
    /// The task's id. Omit it to list the tasks.
    pub(super) task: Option<String>,
    /// Number of tasks to skip or, with `task`, the `next_offset` of a long input or result.
    #[serde(default)]
    pub(super) offset: usize,
    /// Seconds to wait for it to finish: 0 to 50. Default 0.
    #[serde(default)]
    pub(super) wait_seconds: u64,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CancelTask {
    /// The task's id.
    pub(super) task: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RateTask {
    /// The task's id.
    pub(super) task: String,
    /// Whether the result is correct.
    pub(super) good: bool,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TakeTask {
    /// Your skills, kept for the session. The task will match one of them.
    pub(super) skills: Vec<String>,
    /// Seconds to wait for a task: 1 to 50. Default 1.
    #[serde(default)]
    pub(super) wait_seconds: u64,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReportProgress {
    /// The task's id.
    pub(super) task: String,
    /// Up to 200 bytes of text, such as `page 3 of 9`.
    pub(super) text: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct FinishTask {
    /// The task's id.
    pub(super) task: String,
    /// The result.
    pub(super) result: Option<String>,
    /// Why the task failed. Another worker may retry it.
    pub(super) error: Option<String>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Health {
    /// Show this aggregate instead.
    pub(super) aggregate: Option<String>,
    /// Also group the aggregate by this tag.
    pub(super) by: Option<String>,
    /// Include a report on the last 24 hours.
    #[serde(default)]
    pub(super) report: bool,
    /// Include the round-trip time to each member.
    #[serde(default)]
    pub(super) round_trips: bool,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Propose {
    /// The proposal, at most 8192 bytes.
    pub(super) text: String,
    /// Voter names. Without voters or tags, all models vote (on a shared agent, the committee).
    #[serde(default)]
    pub(super) voters: Vec<String>,
    /// Members with all these tags vote too, as KEY=VALUE.
    #[serde(default)]
    pub(super) tags: Vec<String>,
    /// Fraction of voters that must agree, such as 3/4 or 0.75. Default 2/3.
    pub(super) threshold: Option<String>,
    /// Seconds until it expires. Default: a day.
    pub(super) open_seconds: Option<u64>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Vote {
    /// The proposal's id.
    pub(super) id: u64,
    /// Whether you agree.
    pub(super) yes: bool,
    /// Your reason, visible to all. At most 512 bytes.
    #[serde(default)]
    pub(super) reason: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadDecisions {
    /// Only this proposal.
    pub(super) id: Option<u64>,
    /// Seconds to wait for its outcome: 0 to 50. Default 0.
    #[serde(default)]
    pub(super) wait_seconds: u64,
    /// Number of proposals to skip, for the next page.
    #[serde(default)]
    pub(super) offset: usize,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Lock {
    /// Name of the lock.
    pub(super) name: String,
    /// Your name, if sub-agents share this session. Callers with the same owner, or none, share the lock.
    pub(super) owner: Option<String>,
    /// Release the lock.
    #[serde(default)]
    pub(super) release: bool,
    /// Seconds to wait if it is held: 0 to 50. Default 0.
    #[serde(default)]
    pub(super) wait_seconds: u64,
}
