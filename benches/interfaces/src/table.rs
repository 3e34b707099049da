//! Runs each row at two sizes, and prints and checks the ratio of the costs.

use std::process::ExitCode;
use std::time::Duration;

use crate::Result;

/// The factor between the two sizes.
const SCALE: usize = 10;
/// Limit on the ratio of the costs per unit of work. A scan gives up to [`SCALE`], and the margin above 1 allows for
/// logarithmic lookups, cache misses and noise.
const MAX_RATIO: f64 = 2.5;
/// A row that exceeds the limit is measured this many times, and the lowest cost at each size counts.
const ATTEMPTS: usize = 3;
/// Time limit for one measurement. It only serves to catch a hang.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Table {
    filters: Vec<String>,
    /// The interface whose rows are being measured.
    pub(crate) interface: &'static str,
    rows: usize,
    failures: Vec<String>,
}

impl Table {
    pub(crate) fn new(filters: Vec<String>) -> Self {
        println!("| row | N | µs at N | µs at 10 N | ratio |\n|---|---|---|---|---|");
        Self { filters, interface: "", rows: 0, failures: Vec::new() }
    }

    /// Measures a row if it is selected. `measure` takes a size, and returns the cost of one unit of work at that size.
    pub(crate) async fn row(&mut self, name: &str, size: usize, measure: impl AsyncFn(usize) -> Result<f64>) {
        let name = format!("{}: {name}", self.interface);
        if !self.filters.is_empty() && !self.filters.iter().any(|filter| name.contains(filter)) {
            return;
        }

        self.rows += 1;
        match lowest_costs(size, measure).await {
            Ok([small, large]) => {
                let ratio = large / small;
                println!("| {name} | {size} | {small:.2} | {large:.2} | {ratio:.1} |");
                if ratio > MAX_RATIO {
                    self.failures.push(format!("{name}: the ratio of {ratio:.1} exceeds {MAX_RATIO}"));
                }
            }
            Err(error) => self.failures.push(format!("{name}: {error}")),
        }
    }

    pub(crate) fn finish(mut self) -> ExitCode {
        if self.rows == 0 {
            self.failures.push(format!("no row contains any of {:?}", self.filters));
        }
        for failure in &self.failures {
            eprintln!("error: {failure}");
        }
        if self.failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}

async fn lowest_costs(size: usize, measure: impl AsyncFn(usize) -> Result<f64>) -> Result<[f64; 2]> {
    let mut small = f64::INFINITY;
    let mut large = f64::INFINITY;
    for _ in 0..ATTEMPTS {
        small = small.min(tokio::time::timeout(TIMEOUT, Box::pin(measure(size))).await??);
        large = large.min(tokio::time::timeout(TIMEOUT, Box::pin(measure(size * SCALE))).await??);
        if large <= small * MAX_RATIO {
            break;
        }
    }
    Ok([small, large])
}
