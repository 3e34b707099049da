//! Defers the wake-ups of drivers while a thread makes a series of calls.
//!
//! A driver on another thread would otherwise send each message of the series as soon as it is published. That takes more
//! packets, and wakes every receiver once for each of them.

use std::cell::RefCell;

use crate::coop::Coop;

/// Maximum number of wake-ups that one scope defers. A long series of calls then overlaps with sending again.
const MAX_DEFERRED: usize = 256;

thread_local! {
    /// `None` outside of [`defer_wakeups`].
    static DEFERRED: RefCell<Option<Deferred>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Deferred {
    drivers: Vec<Coop>,
    wakeups: usize,
}

/// Wakes the deferred drivers when it is dropped, which includes a panic.
struct Scope {
    outer: Option<Deferred>,
}

/// Runs `calls`, and only then wakes the drivers of the nodes that they have used.
///
/// `calls` must not block until a driver has run. A driver's own timers and packets still wake it.
pub fn defer_wakeups<R>(calls: impl FnOnce() -> R) -> R {
    let _scope = Scope { outer: DEFERRED.replace(Some(Deferred::default())) };
    calls()
}

/// Returns whether the wake-up of this driver is deferred. If not, the caller has to wake it.
pub(crate) fn try_defer(coop: &Coop) -> bool {
    let defer = |deferred: &RefCell<Option<Deferred>>| deferred.borrow_mut().as_mut().is_some_and(|it| it.add(coop));
    DEFERRED.try_with(defer).unwrap_or(false)
}

impl Deferred {
    fn add(&mut self, coop: &Coop) -> bool {
        if self.wakeups == MAX_DEFERRED {
            return false;
        }
        self.wakeups += 1;
        if !self.drivers.iter().any(|other| other.has_driver_of(coop)) {
            self.drivers.push(coop.clone());
        }
        true
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        if let Some(deferred) = DEFERRED.replace(self.outer.take()) {
            deferred.drivers.iter().for_each(Coop::wake_driver);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
    use std::task::{Context, Waker};

    use super::*;

    fn was_woken(coop: &Coop) -> bool {
        coop.poll_wake(&Context::from_waker(Waker::noop())).is_ready()
    }

    fn sleeping_driver() -> Coop {
        let coop = Coop::new(false);
        assert!(was_woken(&coop));
        coop
    }

    #[test]
    fn each_used_driver_is_woken_at_the_end_of_the_outermost_scope() {
        let [first, second, unused] = [(); 3].map(|()| sleeping_driver());
        defer_wakeups(|| {
            first.wake_driver();
            defer_wakeups(|| second.wake_driver());
            assert!(!was_woken(&first) && !was_woken(&second));
        });
        assert!(was_woken(&first) && was_woken(&second) && !was_woken(&unused));
    }

    #[test]
    fn a_long_series_of_calls_wakes_the_driver_before_it_ends() {
        let coop = sleeping_driver();
        defer_wakeups(|| {
            (0..=MAX_DEFERRED).for_each(|_| coop.wake_driver());
            assert!(was_woken(&coop));
        });
    }

    #[test]
    fn a_panic_loses_no_wake_up_and_ends_the_scope() {
        let coop = sleeping_driver();
        let calls = || {
            coop.wake_driver();
            resume_unwind(Box::new("a bug in a handler"))
        };
        assert!(catch_unwind(AssertUnwindSafe(|| defer_wakeups::<()>(calls))).is_err());
        assert!(was_woken(&coop));

        coop.wake_driver();
        assert!(was_woken(&coop));
    }
}
