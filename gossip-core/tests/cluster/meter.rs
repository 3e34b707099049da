//! Counts the bytes that a node allocates.

#[derive(Default)]
pub struct Meter {
    pub held: i64,
    pub peak: usize,
    /// The sum of all allocations, freed ones included.
    pub total: usize,
}

/// Does some work, and adds its allocations to the meter if there is one.
pub fn metered<T>(meter: Option<&mut Meter>, work: impl FnOnce() -> T) -> T {
    let Some(meter) = meter else { return work() };
    let mut result = None;
    let mut work = Some(work);
    measure(meter, &mut || result = work.take().map(|work| work()));
    result.unwrap()
}

/// Not generic, so that it is compiled once for all callers of [`metered`].
fn measure(meter: &mut Meter, work: &mut dyn FnMut()) {
    let counted = allocation_counter::measure(work);
    meter.peak = meter.peak.max((meter.held + counted.bytes_max as i64).max(0) as usize);
    meter.held += counted.bytes_current;
    meter.total += counted.bytes_total as usize;
}
