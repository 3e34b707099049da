//! Passes orders to the workers of another process, through one channel. See [`gossip_tasks::Tasks::open_pool`].

use std::collections::BTreeMap;

use gossip_tasks::{PoolError, PoolState};
use tokio::sync::mpsc;

use super::clients::{Order, PoolChannel, Queue};
use super::load::{FIRST_SAMPLE, INTERVAL, Meter};
use crate::lock;
use crate::transport::Address;

impl<P: Address> Queue<P> {
    /// Opens a pool. Returns its id, and its orders with the number of their worker. Returns `None` if the member
    /// leaves.
    pub fn open_pool(&self, outlives_member: bool) -> Option<(u64, mpsc::UnboundedReceiver<(u32, Order)>)> {
        let mut clients = lock(&self.0.tasks);
        if clients.is_closed {
            return None;
        }
        let pool = self.with(|tasks, _, _| tasks.open_pool(outlives_member))?;
        let (orders, receiver) = mpsc::unbounded_channel();
        clients.pools.insert(pool, PoolChannel { orders, numbers: BTreeMap::new(), is_metered: false });
        Some((pool, receiver))
    }

    /// Adds, changes and removes the workers of a pool, and adopts their runs.
    ///
    /// # Errors
    /// See [`PoolError`].
    pub fn update_pool(&self, pool: u64, state: &PoolState) -> Result<(), PoolError> {
        let mut clients = lock(&self.0.tasks);
        let channel = clients.pools.get_mut(&pool).ok_or(PoolError::Closed)?;
        self.with(|tasks, node, now| {
            tasks.update_pool(node, now, pool, state)?;
            channel.numbers = tasks.pool_seats(pool).into_iter().flatten().map(|(number, id)| (*id, *number)).collect();
            Ok(())
        })
    }

    /// Closes the pool of a process whose connection has ended.
    pub fn close_pool(&self, pool: u64) {
        lock(&self.0.tasks).pools.remove(&pool);
        if let Err(error) = self.with(|tasks, node, now| tasks.close_pool(node, now, pool)) {
            warn!("cannot withdraw this member's worker advertisement: {error}");
        }
    }

    /// Prepares a pool for a worker with a limit on the CPU load. The first call takes a measurement, and starts
    /// periodic sampling.
    ///
    /// # Errors
    /// Returns an error if the limit is not 1 to 100, or the system does not report its load.
    pub async fn meter_pool(&self, pool: u64, limit: u8) -> crate::Result<()> {
        let mut meter = Meter::new(limit)?;
        if lock(&self.0.tasks).pools.get(&pool).is_none_or(|channel| channel.is_metered) {
            return Ok(());
        }
        self.0.runtime.sleep(FIRST_SAMPLE).await;
        lock(&self.0.tasks).pools.entry(pool).and_modify(|channel| channel.is_metered = true);
        self.report_pool_load(pool, meter.sample());

        let queue = self.clone();
        self.0.runtime.spawn(Box::pin(async move {
            while lock(&queue.0.tasks).pools.contains_key(&pool) {
                queue.0.runtime.sleep(INTERVAL).await;
                queue.report_pool_load(pool, meter.sample());
            }
        }));
        Ok(())
    }

    fn report_pool_load(&self, pool: u64, load: u8) {
        if let Err(error) = self.with(|tasks, node, now| tasks.handle_pool_load(node, now, pool, load)) {
            warn!("cannot advertise the load of a worker: {error}");
        }
    }
}
