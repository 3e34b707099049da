//! Tasks that wait for a change in the node's state. They read the state themselves, so nothing is queued for them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::Waker;

use atomic_waker::AtomicWaker;
use gossip_core::Event;
use gossip_core::watch::KeyView;

use crate::by_prefix::ByPrefix;
use crate::retry::RetryTimer;
use crate::startup::Progress;
use crate::sweep::Sweeper;

/// The tasks that wait for one value to change. A task stops waiting by dropping its waker.
#[derive(Default)]
pub(crate) struct WaitList<T> {
    value: T,
    wakers: Vec<Weak<AtomicWaker>>,
    sweeper: Sweeper,
}

impl<T: PartialEq> WaitList<T> {
    pub(crate) fn add(&mut self) -> Arc<AtomicWaker> {
        self.sweeper.sweep_weak(&mut self.wakers);
        let waker = Arc::default();
        self.wakers.push(Arc::downgrade(&waker));
        waker
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.wakers.is_empty()
    }

    pub(crate) fn update(&mut self, value: T, woken: &mut Vec<Waker>) {
        if self.value != value {
            self.value = value;
            self.wake(woken);
        }
    }

    pub(crate) fn wake(&self, woken: &mut Vec<Waker>) {
        woken.extend(self.wakers.iter().filter_map(|waker| waker.upgrade()?.take()));
    }
}

#[derive(Debug)]
pub(crate) struct KeyWatcher {
    /// Only locked while the node is locked.
    view: Mutex<KeyView>,
    pub(crate) waker: AtomicWaker,
}

impl KeyWatcher {
    pub(crate) fn view(&self) -> MutexGuard<'_, KeyView> {
        self.view.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Default)]
pub(crate) struct Watchers {
    pub(crate) progress: WaitList<Progress>,
    /// The value is the revision of the member table.
    pub(crate) members: WaitList<u64>,
    pub(crate) retries: RetryTimer,
    keys: ByPrefix<KeyWatcher>,
}

impl Watchers {
    pub(crate) fn add_keys(&mut self, prefix: &[u8], view: KeyView) -> Arc<KeyWatcher> {
        let watcher = Arc::new(KeyWatcher { view: Mutex::new(view), waker: AtomicWaker::new() });
        self.keys.add(prefix, &watcher);
        watcher
    }

    pub(crate) fn handle_event<P>(&mut self, event: &Event<P>, woken: &mut Vec<Waker>) {
        self.keys.visit_concerned(event, |watcher| {
            if watcher.view().handle_event(event) {
                woken.extend(watcher.waker.take());
            }
        });
    }

    pub(crate) fn wake_all(&self, woken: &mut Vec<Waker>) {
        self.progress.wake(woken);
        self.members.wake(woken);
        self.retries.waiting.wake(woken);
        woken.extend(self.keys.all().filter_map(|watcher| watcher.waker.take()));
    }
}
