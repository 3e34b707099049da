//! Logging setup. Logs go to standard error, because standard output is reserved for command output.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};

use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Registry, fmt, reload};

use super::json_log::JsonLines;
use super::repeats::{Repeats, Writer};
use crate::args::{LogFormat, LogLevel};
use crate::supervisor::{STDERR, records};
use crate::task;

/// Changes the log level.
pub(super) struct Control(reload::Handle<LevelFilter, Registry>);

/// Sets the format of everything on standard error but the events, as soon as it is known.
pub(super) fn set_format(format: LogFormat) {
    if format == LogFormat::Json {
        records::use_json();
        std::panic::set_hook(Box::new(|panic| {
            let fields = serde_json::json!({ "backtrace": std::backtrace::Backtrace::capture().to_string() });
            STDERR.write(records::record("error", &panic.to_string(), fields).as_bytes());
        }));
    }
}

/// Starts the log. Call it within a runtime: a task reports the lines that were left out.
pub(super) fn init(level: LogLevel, format: LogFormat) -> Control {
    let repeats = Repeats::default();
    task::spawn(repeats.clone().report());
    let writer = move || Writer(repeats.clone());
    let (filter, handle) = reload::Layer::new(filter(level));
    let colour = has_colour(io::stderr().is_terminal(), std::env::var_os("NO_COLOR"));
    let is_json = format == LogFormat::Json;
    let json = is_json.then(|| fmt::layer().event_format(JsonLines).with_writer(writer.clone()));
    let text = (!is_json).then(|| fmt::layer().with_writer(writer).with_ansi(colour).with_target(false));
    // An agent is one member, so its lines need no span with the member's name.
    let no_spans = filter_fn(|metadata| !metadata.is_span());
    // A second subscriber in one process is only possible in tests.
    let _ = tracing_subscriber::registry().with(filter).with(no_spans).with(json).with(text).try_init();
    Control(handle)
}

impl Control {
    pub(super) fn set(&self, level: LogLevel) {
        // This fails only without a subscriber, and then nothing is logged anyway.
        let _ = self.0.reload(filter(level));
    }
}

/// Terminals show colours, unless the user wants none (<https://no-color.org>).
fn has_colour(is_terminal: bool, no_color: Option<OsString>) -> bool {
    is_terminal && no_color.is_none_or(|value| value.is_empty())
}

const fn filter(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Off => LevelFilter::OFF,
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_has_colours_on_a_terminal_unless_the_user_wants_none() {
        assert!(has_colour(true, None) && has_colour(true, Some("".into())));
        assert!(!has_colour(true, Some("1".into())) && !has_colour(false, None));
    }
}
