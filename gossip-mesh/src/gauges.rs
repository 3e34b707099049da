//! Gauges through which the host application reports its own limits, such as an agent's client connections.

use std::sync::{Arc, Mutex, Weak};

use gossip_member::Limit;

use crate::lock;

/// An application-defined entry in the member's list of limits. Dropping the gauge removes the entry.
#[derive(Debug)]
pub struct Gauge(Arc<Mutex<Limit>>);

impl Gauge {
    /// Sets the amount in use.
    pub fn set(&self, used: usize) {
        lock(&self.0).used = used as u64;
    }
}

#[derive(Default)]
pub(crate) struct Gauges(Mutex<Vec<Weak<Mutex<Limit>>>>);

impl Gauges {
    /// Adds a row, in place of any earlier one with its name.
    pub(crate) fn add(&self, limit: Limit) -> Gauge {
        let mut rows = lock(&self.0);
        rows.retain(|row| row.upgrade().is_some_and(|row| lock(&row).name != limit.name));
        let row = Arc::new(Mutex::new(limit));
        rows.push(Arc::downgrade(&row));
        Gauge(row)
    }

    pub(crate) fn limits(&self) -> Vec<Limit> {
        lock(&self.0).iter().filter_map(Weak::upgrade).map(|row| lock(&row).clone()).collect()
    }
}
