//! Reserves a single task for a model or a person, enforces its timeout, and reports its outcome.

use std::collections::HashSet;
use std::time::Duration;

use gossip_api::current::{EndTask, Json, Order, Request, ReserveTask, Run};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::http::Client;
use super::reply::{Reply, Stream};
use crate::exit::{Code, Failure, Kind};
use crate::output;

/// Maximum time for which a report is repeated. It fits into one call of a tool.
const REPORT_TIMEOUT: Duration = Duration::from_secs(45);
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// Time for which own tasks are set aside, until they are offered to other workers again.
const ASIDE_TIME: Duration = Duration::from_secs(1);
/// Maximum number of own tasks that are set aside, since each needs a connection.
const MAX_ASIDE: usize = 32;

/// The fate of a task that the taker has submitted itself, and that no other member can do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OwnTask {
    Take,
    Leave,
}

/// A place for a single task. Unless the task is accepted, it waits again when this is dropped.
pub(super) struct Reservation {
    pub(super) client: Client,
    orders: Stream<Order>,
    /// Maximum length of the result, in bytes.
    pub(super) max_result: usize,
}

/// A reserved task.
pub(super) struct Offer {
    pub(super) reservation: Reservation,
    pub(super) run: Reply<Run>,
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

    /// Waits until the accepted task is stopped, or ends it at its time limit. Returns the reason.
    pub(super) async fn interruption(&mut self, task: &str, limit: Option<Duration>) -> String {
        let limit = limit.unwrap_or(Duration::MAX);
        match timeout(limit, self.orders.next()).await {
            Ok(Ok(Some(Reply { typed: Order::Stop { .. }, .. }))) => {
                "it was cancelled or has ended on another member".into()
            }
            Ok(_) => "the agent has stopped".into(),
            Err(_) => {
                let why = format!("it took longer than {limit:?}");
                let request = filled!(EndTask { task: task.into(), error: Some(why.clone()) });
                if let Err(failure) = report(&self.client, &request).await {
                    output::warn(&format!("cannot abort task {task} after its timeout: {}", failure.message));
                }
                why
            }
        }
    }
}

impl Offer {
    /// Waits for a task that needs one of these skills.
    ///
    /// An owner gives a declined task to the same worker again only if no other one has the skill. So an own task is
    /// declined first. If it comes back, it is taken, or set aside to make way for the tasks behind it.
    pub(super) async fn find<F: Future<Output = bool>>(
        client: &Client,
        can: &[String],
        own: OwnTask,
        is_own: impl Fn(String) -> F,
    ) -> Result<Self, Failure> {
        let mut declined = HashSet::new();
        let mut aside = Vec::new();
        let mut release = Instant::now();
        loop {
            if aside.len() == MAX_ASIDE {
                sleep_until(release).await;
                aside.clear();
            }
            let mut reservation = Reservation::open(client.clone(), can).await?;
            let run = loop {
                tokio::select! {
                    run = reservation.run() => break run?,
                    () = sleep_until(release), if !aside.is_empty() => aside.clear(),
                }
            };

            let is_own = is_own(run.task.clone()).await;
            if is_own && declined.insert(run.task.clone()) {
                continue;
            }
            if !is_own || own == OwnTask::Take {
                return Ok(Self { reservation, run });
            }
            if aside.is_empty() {
                release = Instant::now() + ASIDE_TIME;
            }
            aside.push(reservation);
        }
    }
}

/// Repeats a request about a run while the connection fails or the agent is busy. The run ends with its agent, so a
/// missing agent is not awaited.
pub(super) async fn report<R: Request<Answer: Json>>(
    client: &Client,
    request: &R,
) -> Result<Reply<R::Answer>, Failure> {
    let deadline = Instant::now() + REPORT_TIMEOUT;
    let mut may_have_arrived = false;
    loop {
        let failure = match client.try_call(request).await {
            Ok(Err(refusal)) if refusal.code == Code::Busy => refusal,
            Ok(Err(refusal)) if refusal.kind == Kind::NotFound && may_have_arrived => {
                return Err(Failure::unacknowledged(
                    "the agent's response was lost, and the task is no longer running here",
                )
                .hint("the report was probably received; check the task's state"));
            }
            Ok(answer) => return answer,
            Err(failure) if failure.code == Code::NoAgent => return Err(failure),
            Err(failure) => {
                may_have_arrived = true;
                failure
            }
        };
        if Instant::now() >= deadline {
            return Err(failure.hint("the report was not confirmed; try again"));
        }
        sleep(REPORT_INTERVAL).await;
    }
}

/// Refuses a result that would make the try fail.
pub(super) fn check_length(result: &[u8], max: usize) -> Result<(), Failure> {
    if result.len() <= max {
        return Ok(());
    }
    Err(Failure::input(format!("the result is {} bytes, but the limit is {max}", result.len()))
        .hint("you still hold the task: finish it with a smaller result, such as the location of the data"))
}

/// The start of the id of the member that has submitted a task.
pub(super) fn origin(task: &str) -> &str {
    task.split('.').next().unwrap_or(task)
}

pub(super) fn stopped() -> Failure {
    Failure::no_agent("the agent has stopped").hint("nothing was taken; try again once the agent is running")
}
