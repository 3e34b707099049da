//! Finds a task for the model. Its own tasks go back to their queue, for other workers.

use std::collections::HashSet;
use std::time::Duration;

use gossip_api::current::{Order, ReserveTask, Run};
use tokio::time::{Instant, sleep_until};

use super::super::http::Client;
use super::super::reply::{Reply, Stream};
use super::answer::stopped;
use super::mesh::Mesh;
use crate::exit::Failure;

/// Time for which own tasks are set aside, until they are offered to other workers again.
const ASIDE_TIME: Duration = Duration::from_secs(1);
/// Maximum number of own tasks that are set aside, since each needs a connection.
const MAX_ASIDE: usize = 32;

/// The fate of a task that the model has submitted itself, and that no other member can do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OwnTask {
    Take,
    Leave,
}

/// A place for a single task. Unless the task is accepted, it waits again when this is dropped.
pub(super) struct Reservation {
    pub(super) client: Client,
    pub(super) orders: Stream<Order>,
    /// Maximum length of the result, in bytes.
    pub(super) max_result: usize,
}

/// A reserved task.
pub(super) struct Offer {
    pub(super) reservation: Reservation,
    pub(super) run: Reply<Run>,
    pub(super) is_own: bool,
}

impl Reservation {
    async fn open(client: Client, can: &[String]) -> Result<Self, Failure> {
        let mut orders = client.stream(&ReserveTask { can: can.to_vec() }).await?;
        let max_result = match orders.next().await?.ok_or_else(stopped)?.typed {
            Order::Start { max_result: Some(max), .. } => max,
            _ => usize::MAX,
        };
        Ok(Self { client, orders, max_result })
    }

    /// Waits for the task. Cancel safe.
    async fn run(&mut self) -> Result<Reply<Run>, Failure> {
        loop {
            if let Reply { typed: Order::Run(run), json } = self.orders.next().await?.ok_or_else(stopped)? {
                return Ok(Reply { typed: run, json });
            }
        }
    }
}

impl Mesh {
    /// Waits for a task that needs one of these skills.
    ///
    /// An owner gives a declined task to the same worker again only if no other one has the skill. So an own task is
    /// declined first. If it comes back, it is taken, or set aside to make way for the tasks behind it.
    pub(super) async fn reserve(&self, can: &[String], own: OwnTask) -> Result<Offer, Failure> {
        let mut declined = HashSet::new();
        let mut aside = Vec::new();
        let mut release = Instant::now();
        loop {
            if aside.len() == MAX_ASIDE {
                sleep_until(release).await;
                aside.clear();
            }
            let mut reservation = Reservation::open(self.client()?, can).await?;
            let run = loop {
                tokio::select! {
                    run = reservation.run() => break run?,
                    () = sleep_until(release), if !aside.is_empty() => aside.clear(),
                }
            };

            let is_own = self.submitted.contains(&run.task).await;
            if is_own && declined.insert(run.task.clone()) {
                continue;
            }
            if !is_own || own == OwnTask::Take {
                return Ok(Offer { reservation, run, is_own });
            }
            if aside.is_empty() {
                release = Instant::now() + ASIDE_TIME;
            }
            aside.push(reservation);
        }
    }
}
