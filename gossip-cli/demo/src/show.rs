//! Prints each demo phase's description and result to standard error, with a progress bar on a terminal.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use crate::checks::Progress;
use crate::report::PhaseReport;

pub(crate) struct Show {
    /// The bar of the current phase; `None` if standard error is not a terminal.
    bar: Option<ProgressBar>,
    /// Whether to print explanations, which are meant for people rather than scripts.
    explains: bool,
}

impl Show {
    pub(crate) fn new(explains: bool) -> Self {
        Self { bar: None, explains }
    }

    pub(crate) fn explain(&self, text: &str) {
        if self.explains {
            // If standard error is closed, nobody is left to read the line.
            let _ = writeln!(io::stderr(), "{text}");
        }
    }

    pub(crate) fn begin(&mut self, name: &'static str, explanation: &str) {
        self.explain(&format!("\n{explanation}"));
        if io::stderr().is_terminal() {
            let bar = ProgressBar::new(1).with_style(style()).with_prefix(name);
            if gossip_cli_common::task::has_spare_thread() {
                bar.enable_steady_tick(Duration::from_millis(100));
            }
            self.bar = Some(bar);
        }
    }

    pub(crate) fn progress(&self, progress: &Progress) {
        if let Some(bar) = &self.bar {
            bar.set_length(progress.total as u64);
            bar.set_position(progress.done as u64);
            bar.set_message(progress.missing.first().cloned().unwrap_or_default());
        }
    }

    pub(crate) fn end(&mut self, phase: &PhaseReport) {
        if let Some(bar) = self.bar.take() {
            bar.finish_and_clear();
        }
        let PhaseReport { name, seconds, done, total, .. } = phase;
        let result = if phase.complete() { "done" } else { "unfinished" };
        let _ = writeln!(io::stderr(), "{name}: {result}, {done} of {total}, {seconds:.2} s");
    }
}

fn style() -> ProgressStyle {
    let template = "{prefix:>10} {bar:30.cyan/blue} {pos:>6}/{len:<6} {elapsed:>4} {wide_msg:.dim}";
    // The template is a constant. If it is ever wrong, the default style is good enough.
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}
