//! Implements a member's runtime interface for smol.

use std::sync::Arc;
use std::time::Duration;

use super::blocking_pool::BlockingPool;
use super::{Runtime, Work};

/// An executor of smol. The default is the global one.
#[derive(Debug, Default)]
pub(crate) struct Smol {
    executor: Option<Arc<smol::Executor<'static>>>,
    pool: BlockingPool,
}

impl Smol {
    pub(super) fn on(executor: Arc<smol::Executor<'static>>) -> Self {
        Self { executor: Some(executor), pool: BlockingPool::default() }
    }
}

impl Runtime for Smol {
    fn spawn(&self, work: Work) {
        match &self.executor {
            Some(executor) => executor.spawn(work).detach(),
            None => smol::spawn(work).detach(),
        }
    }

    fn spawn_blocking(&self, call: Box<dyn FnOnce() + Send>) {
        self.pool.spawn(self, call, |call| {
            smol::unblock(call).detach();
            true
        });
    }

    fn sleep(&self, time: Duration) -> Work {
        let timer = smol::Timer::after(time);
        Box::pin(async { _ = timer.await })
    }
}
