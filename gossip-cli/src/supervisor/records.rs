//! Converts text that bypasses `tracing` (command output and the final error) into JSON log records.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use gossip_cli_common::terminal::Escaper;
use serde_json::{Value, json};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime as _, SystemTime};

use crate::output::printable_json;
use crate::redact;

/// Length from which a command's line is divided into several records.
const MAX_LINE: usize = 16 << 10;

static IS_JSON: AtomicBool = AtomicBool::new(false);

/// Makes each further line on standard error a record.
pub(crate) fn use_json() {
    IS_JSON.store(true, Relaxed);
}

pub(crate) fn is_json() -> bool {
    IS_JSON.load(Relaxed)
}

/// One line of the log. `fields` is an object with further fields.
pub(crate) fn record(level: &str, message: &str, mut fields: Value) -> String {
    let mut time = String::new();
    // Writing to a string cannot fail.
    _ = SystemTime.format_time(&mut Writer::new(&mut time));
    fields["time"] = time.into();
    fields["level"] = level.into();
    fields["message"] = redact::key_lines(message).into();
    printable_json(&fields.to_string()) + "\n"
}

/// A warning in the format of the log.
pub(super) fn warning(message: &str) -> String {
    if is_json() { record("warn", message, json!({})) } else { format!("warning: {message}\n") }
}

/// Puts the standard error of one command into the format of the log.
pub(super) struct CommandLog {
    /// The line that has not ended yet.
    line: Vec<u8>,
    escaper: Escaper,
}

impl Default for CommandLog {
    fn default() -> Self {
        Self { line: Vec::new(), escaper: Escaper::new(&std::io::stderr()) }
    }
}

impl CommandLog {
    /// Takes the next output, and returns the bytes for the log.
    pub(super) fn push(&mut self, output: &[u8]) -> Vec<u8> {
        if !is_json() {
            return self.escaper.push(output);
        }
        let mut records = Vec::new();
        for &byte in output {
            // A character of UTF-8 has up to three further bytes, which stay with it.
            let max = if byte & 0xc0 == 0x80 { MAX_LINE + 3 } else { MAX_LINE };
            if byte == b'\n' || self.line.len() >= max {
                records.extend(self.end_line());
            }
            if byte != b'\n' {
                self.line.push(byte);
            }
        }
        records
    }

    /// Returns the bytes for the rest of the present line.
    pub(super) fn end_line(&mut self) -> Vec<u8> {
        if !is_json() {
            return self.escaper.finish();
        }
        let line = std::mem::take(&mut self.line);
        if line.is_empty() {
            return line;
        }
        record("info", &String::from_utf8_lossy(&line), json!({ "source": "handler" })).into_bytes()
    }
}
