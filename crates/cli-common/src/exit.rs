//! Failures of commands: an exit code, an error message and a hint for the user.

use std::fmt::Display;
use std::io::Write as _;
use std::process::ExitCode;

use serde_json::json;

use crate::redact;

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
    /// The agent is busy, for example because too much waits to be sent. The same command will work a little later.
    Busy = 6,
    /// Nothing was written: the key is not as `--if-absent`, `--if-version` or `--pick` requires.
    Changed = 7,
    /// Two members do not hold the same keys.
    Differs = 8,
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
            _ => Self::Failed,
        }
    }
}

/// Error that ends a command. Secret keys are removed from its texts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub code: Code,
    pub message: String,
    pub hint: Option<String>,
}

impl Failure {
    fn new(code: Code, message: impl Display) -> Self {
        Self { code, message: redacted(code, message), hint: None }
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

    /// Ends the command without an error message, because the reader of the output went away.
    pub fn reader_gone() -> Self {
        Self { code: Code::Done, message: "nobody reads the output".into(), hint: None }
    }

    /// Adds a hint about what the user can do.
    pub fn hint(self, hint: impl Display) -> Self {
        Self { hint: Some(redacted(self.code, hint)), ..self }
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

    /// Prints the failure on standard error, as one JSON object if `json` is set.
    pub fn report(&self, json: bool) -> ExitCode {
        if self.code == Code::Done {
            return ExitCode::SUCCESS;
        }
        let text = if json {
            json!({ "error": self.message, "hint": self.hint, "exit": self.code.number() }).to_string()
        } else {
            match &self.hint {
                Some(hint) => format!("error: {}\n hint: {hint}", self.message),
                None => format!("error: {}", self.message),
            }
        };
        // If standard error is closed, nobody is left to read the message.
        let _ = writeln!(std::io::stderr(), "{}", redact::key_lines(&text));
        ExitCode::from(self.code.number())
    }
}

/// Errors about bad input and a missing socket quote what the user gave. Others may quote the output of a command.
fn redacted(code: Code, text: impl Display) -> String {
    let text = text.to_string();
    if matches!(code, Code::Input | Code::NoAgent) { redact::keys(&text) } else { redact::key_lines(&text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_survives_its_number() {
        let others = [Code::Unacknowledged, Code::Namesake, Code::Busy, Code::Changed, Code::Differs];
        for code in [Code::Failed, Code::Input, Code::NoAgent].into_iter().chain(others) {
            assert_eq!(Code::from_number(code.number().into()), code);
        }
    }
}
