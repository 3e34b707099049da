//! Failures of commands: an exit code, an error message and a hint for the user.

use std::fmt::Display;
use std::process::ExitCode;

use gossip_handle::internal::io_hint;
use serde_json::{Value, json};

use crate::{output, redact};

/// Exit codes. Scripts rely on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// Not a failure: the reader of the output went away, as in `gossip list | head`.
    Done = 0,
    /// The command is valid, but could not be carried out.
    Failed = 1,
    /// Bad usage or bad input: the same command will never work.
    Input = 2,
    /// No agent answers at the socket.
    NoAgent = 3,
    /// A write or a message was not acknowledged in time by as many members as requested.
    Unacknowledged = 4,
    /// The agent stopped because another live member has the same name.
    Namesake = 5,
    /// The agent is busy, for example because its send queue is full. Retry the command later.
    Busy = 6,
    /// Nothing was written, because the precondition of `--if-absent`, `--if-version` or `--pick` failed.
    Changed = 7,
    /// Two members do not hold the same keys.
    Differs = 8,
    /// The agent lacks the data to answer, and has changed nothing.
    Incomplete = 9,
}

impl Code {
    /// Returns the code as a number, as in the agent's answers.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// Converts a number from [`Code::number`] back. Other numbers become [`Code::Failed`].
    pub const fn from_number(number: u64) -> Self {
        match number {
            2 => Self::Input,
            3 => Self::NoAgent,
            4 => Self::Unacknowledged,
            5 => Self::Namesake,
            6 => Self::Busy,
            7 => Self::Changed,
            8 => Self::Differs,
            9 => Self::Incomplete,
            _ => Self::Failed,
        }
    }
}

/// A machine-readable failure category. Programs must use this rather than the message text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    Failed,
    Invalid,
    NoAgent,
    Unconfirmed,
    Namesake,
    Busy,
    Conflict,
    Differs,
    Incomplete,
    NotFound,
    TooLarge,
    Forbidden,
    /// The agent has no such route.
    UnknownRequest,
    /// The request has this parameter or field, which the agent does not know.
    UnknownField(String),
    /// The task with this id was submitted, but is under-replicated or not on disk.
    TaskNotSafe(String),
    /// A contact is the agent itself, and no other one has answered.
    OwnAddress,
    /// The agent is joining, is draining, or has stopped.
    NotReady,
    /// The agent is leaving the cluster, and has changed nothing.
    Leaving,
    /// The agent's member has stopped.
    Stopped,
    /// The task has ended, but its result was evicted.
    ResultGone,
    /// Another client is reading the inbox.
    InboxInUse,
    /// The access list is not based on the agent's current one.
    OutdatedAccessList,
    /// Another program has the port that the agent needs.
    AddressInUse,
    /// The agent's version is too old for this client.
    OldAgent,
}

impl Kind {
    /// The kinds without a field.
    const PLAIN: [Self; 22] = [
        Self::Failed,
        Self::Invalid,
        Self::NoAgent,
        Self::Unconfirmed,
        Self::Namesake,
        Self::Busy,
        Self::Conflict,
        Self::Differs,
        Self::Incomplete,
        Self::NotFound,
        Self::TooLarge,
        Self::Forbidden,
        Self::UnknownRequest,
        Self::OwnAddress,
        Self::NotReady,
        Self::Leaving,
        Self::Stopped,
        Self::ResultGone,
        Self::InboxInUse,
        Self::OutdatedAccessList,
        Self::AddressInUse,
        Self::OldAgent,
    ];

    /// The kind of a failure of which only the exit code is known.
    pub const fn of_code(code: Code) -> Self {
        match code {
            Code::Done | Code::Failed => Self::Failed,
            Code::Input => Self::Invalid,
            Code::NoAgent => Self::NoAgent,
            Code::Unacknowledged => Self::Unconfirmed,
            Code::Namesake => Self::Namesake,
            Code::Busy => Self::Busy,
            Code::Changed => Self::Conflict,
            Code::Differs => Self::Differs,
            Code::Incomplete => Self::Incomplete,
        }
    }

    /// Reads the fields `kind`, `field` and `task` of an error. `None` if the kind is newer than this program.
    pub fn read(name: &str, field: Option<String>, task: Option<String>) -> Option<Self> {
        let with_fields = [field.map(Self::UnknownField), task.map(Self::TaskNotSafe)];
        Self::PLAIN.into_iter().chain(with_fields.into_iter().flatten()).find(|kind| kind.name() == name)
    }

    /// The name in JSON.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Invalid => "invalid",
            Self::NoAgent => "no_agent",
            Self::Unconfirmed => "unconfirmed",
            Self::Namesake => "namesake",
            Self::Busy => "busy",
            Self::Conflict => "conflict",
            Self::Differs => "differs",
            Self::Incomplete => "incomplete",
            Self::NotFound => "not_found",
            Self::TooLarge => "too_large",
            Self::Forbidden => "forbidden",
            Self::UnknownRequest => "unknown_request",
            Self::UnknownField(_) => "unknown_field",
            Self::TaskNotSafe(_) => "task_not_safe",
            Self::OwnAddress => "own_address",
            Self::NotReady => "not_ready",
            Self::Leaving => "leaving",
            Self::Stopped => "stopped",
            Self::ResultGone => "result_gone",
            Self::InboxInUse => "inbox_in_use",
            Self::OutdatedAccessList => "outdated_access_list",
            Self::AddressInUse => "address_in_use",
            Self::OldAgent => "old_agent",
        }
    }
}

/// Error that ends a command. Secret keys are removed from its texts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub code: Code,
    pub message: String,
    pub hint: Option<String>,
    pub kind: Kind,
}

impl Failure {
    fn new(code: Code, message: impl Display) -> Self {
        Self::of_code(code, redacted(code, message), None)
    }

    /// Creates a failure from a message and hint that are already redacted.
    pub const fn of_code(code: Code, message: String, hint: Option<String>) -> Self {
        Self { code, message, hint, kind: Kind::of_code(code) }
    }

    pub fn failed(message: impl Display) -> Self {
        Self::new(Code::Failed, message)
    }

    pub fn input(message: impl Display) -> Self {
        Self::new(Code::Input, message)
    }

    pub fn no_agent(message: impl Display) -> Self {
        Self::new(Code::NoAgent, message)
    }

    pub fn unacknowledged(message: impl Display) -> Self {
        Self::new(Code::Unacknowledged, message)
    }

    pub fn namesake(message: impl Display) -> Self {
        Self::new(Code::Namesake, message)
    }

    pub fn busy(message: impl Display) -> Self {
        Self::new(Code::Busy, message)
    }

    pub fn changed(message: impl Display) -> Self {
        Self::new(Code::Changed, message)
    }

    pub fn differs(message: impl Display) -> Self {
        Self::new(Code::Differs, message)
    }

    pub fn incomplete(message: impl Display) -> Self {
        Self::new(Code::Incomplete, message)
    }

    /// Ends the command without an error message, because the reader of the output went away.
    pub fn reader_gone() -> Self {
        Self::of_code(Code::Done, "standard output was closed".into(), None)
    }

    /// Adds a hint about what the user can do.
    pub fn hint(self, hint: impl Display) -> Self {
        Self { hint: Some(redacted(self.code, hint)), ..self }
    }

    /// Adds a hint for a failed file operation, if its cause is known. `choose_another` applies to an unsuitable path.
    pub fn file_hint(self, error: &std::io::Error, choose_another: &str) -> Self {
        match io_hint::for_path(error, choose_another) {
            Some(hint) => self.hint(hint),
            None => self,
        }
    }

    /// Sets a kind that says more than the exit code.
    pub fn of_kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    /// Puts `prefix`, such as a file name, in front of the message.
    pub fn prefixed(mut self, prefix: &str) -> Self {
        self.message.insert_str(0, &redacted(self.code, prefix));
        self
    }

    /// Appends `suffix`, such as the consequence of the failure, to the message.
    pub fn suffixed(mut self, suffix: &str) -> Self {
        self.message.push_str(suffix);
        self
    }

    /// The failure as commands print it with `--json`, and as the agent answers it.
    pub fn to_json(&self) -> Value {
        let mut object =
            json!({ "error": self.message, "hint": self.hint, "exit": self.code.number(), "kind": self.kind.name() });
        match &self.kind {
            Kind::UnknownField(field) => object["field"] = redact::keys(field).into(),
            Kind::TaskNotSafe(task) => object["task"] = task.as_str().into(),
            _ => {}
        }
        object
    }

    /// Prints the failure on standard error, as one JSON object if `json` is set.
    pub fn report(&self, json: bool) -> ExitCode {
        if self.code == Code::Done {
            return ExitCode::SUCCESS;
        }
        let text = if json {
            self.to_json().to_string()
        } else {
            match &self.hint {
                Some(hint) => format!("error: {}\n hint: {hint}", self.message),
                None => format!("error: {}", self.message),
            }
        };
        output::note(&redact::key_lines(&text));
        ExitCode::from(self.code.number())
    }
}

/// Redacts secret keys. Errors about bad input or a missing socket quote user input, so anything resembling a key is
/// hidden. Other errors may quote a command's output, so only quoted key files are redacted.
fn redacted(code: Code, text: impl Display) -> String {
    let text = text.to_string();
    if matches!(code, Code::Input | Code::NoAgent) { redact::keys(&text) } else { redact::key_lines(&text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_survives_its_json_and_is_in_the_manual() {
        let manual = std::fs::read_to_string("../../docs/reference.md").unwrap();
        for kind in Kind::PLAIN.into_iter().chain([Kind::UnknownField("x".into()), Kind::TaskNotSafe("t".into())]) {
            let json = Failure::failed("").of_kind(kind.clone()).to_json();
            let text = |name: &str| json[name].as_str().map(String::from);
            assert!(manual.contains(&format!("| `{}` |", kind.name())), "{kind:?}");
            assert_eq!(Kind::read(&text("kind").unwrap(), text("field"), text("task")), Some(kind));
        }
        assert_eq!(Kind::read("newer", None, None), None);
    }

    #[test]
    fn a_code_survives_its_number() {
        let others = [Code::Unacknowledged, Code::Namesake, Code::Busy, Code::Changed, Code::Differs, Code::Incomplete];
        for code in [Code::Failed, Code::Input, Code::NoAgent].into_iter().chain(others) {
            assert_eq!(Code::from_number(code.number().into()), code);
        }
    }
}
