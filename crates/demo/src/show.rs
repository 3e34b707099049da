//! Live progress of the phases on standard error: bars on a terminal, lines elsewhere.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::checks::Progress;
use crate::report::PhaseReport;

pub(crate) struct Show {
    /// All bars and the bar of the current phase; `None` if standard error is not a terminal.
    bars: Option<(MultiProgress, ProgressBar)>,
}

impl Show {
    pub(crate) fn new() -> Self {
        let terminal = io::stderr().is_terminal();
        let bars = || (MultiProgress::with_draw_target(ProgressDrawTarget::stderr_with_hz(15)), ProgressBar::hidden());
        Self { bars: terminal.then(bars) }
    }

    pub(crate) fn begin(&mut self, name: &'static str) {
        if let Some((all, current)) = &mut self.bars {
            *current = all.add(ProgressBar::new(1).with_style(style()).with_prefix(name));
            current.enable_steady_tick(Duration::from_millis(100));
        }
    }

    pub(crate) fn progress(&self, progress: &Progress) {
        if let Some((_, current)) = &self.bars {
            current.set_length(progress.total as u64);
            current.set_position(progress.done as u64);
            current.set_message(progress.missing.first().cloned().unwrap_or_default());
        }
    }

    pub(crate) fn end(&self, phase: &PhaseReport) {
        match &self.bars {
            Some((_, current)) if phase.complete() => current.finish_with_message("done"),
            Some((_, current)) => current.abandon(),
            None => {
                let (name, seconds) = (phase.name, phase.seconds);
                let result = if phase.complete() { "done" } else { "unfinished" };
                // If standard error is closed, nobody is left to read the line.
                let _ = writeln!(io::stderr(), "{name}: {result}, {} of {}, {seconds:.2} s", phase.done, phase.total);
            }
        }
    }
}

fn style() -> ProgressStyle {
    let template = "{prefix:>10} {bar:30.cyan/blue} {pos:>6}/{len:<6} {elapsed:>4} {wide_msg:.dim}";
    // The template is a constant. If it is ever wrong, the default style is good enough.
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}
