//! Tracks in-flight tool calls, and the messages and tasks that their responses deliver to the model.
//!
//! A tool only reserves a message or task, and registers a *commit*: a future that consumes it once the response has
//! been written. If the call is cancelled or the client disconnects, the commit is dropped. That closes its connection
//! to the agent, which then redelivers the message or task to the next reader.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rmcp::model::RequestId;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::task::{self, Work};

/// Maximum time that a tool waits, in seconds. Clients usually give up after 60.
pub(super) const MAX_WAIT: u64 = 50;
/// Delay before a commit, unless another call arrives first. A cancellation may race with the response, in which case
/// the client discards the response.
const CROSSING: Duration = Duration::from_millis(250);
/// Maximum time that a tool goes on waiting after the end of the input.
const LAST_WAIT: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Calls {
    commits: Mutex<Commits>,
    /// Held while commits run.
    settling: tokio::sync::Mutex<()>,
    has_ended: watch::Sender<bool>,
}

#[derive(Default)]
struct Commits {
    /// Calls without an answer yet.
    open: HashMap<RequestId, Option<Work<()>>>,
    answered: Vec<(RequestId, Work<()>)>,
}

/// The end of a wait of so many seconds, which begins now.
pub(super) fn deadline(seconds: u64) -> Instant {
    Instant::now() + Duration::from_secs(seconds.min(MAX_WAIT))
}

impl Calls {
    pub(super) fn begin(&self, id: RequestId) {
        self.commits().open.insert(id, None);
    }

    /// Sets the commit of a call. It is dropped if the call was cancelled.
    pub(super) fn on_delivery(&self, id: &RequestId, commit: impl Future<Output = ()> + Send + 'static) {
        if let Some(place) = self.commits().open.get_mut(id) {
            *place = Some(Box::pin(commit));
        }
    }

    pub(super) fn cancel(&self, id: &RequestId) {
        let mut commits = self.commits();
        commits.open.remove(id);
        commits.answered.retain(|(other, _)| other != id);
    }

    /// Notes that an answer is about to be written. Its commit waits for the returned channel to report that it was.
    pub(super) fn answer(self: &Arc<Self>, id: &RequestId) -> Option<oneshot::Sender<()>> {
        let mut commits = self.commits();
        // A client that has closed the input may not read any more.
        let commit = commits.open.remove(id)?.filter(|_| !*self.has_ended.borrow())?;
        let (report, written) = oneshot::channel();
        let commit = async {
            if written.await.is_ok() {
                commit.await;
            }
        };
        commits.answered.push((id.clone(), Box::pin(commit)));
        let (calls, id) = (Arc::clone(self), id.clone());
        task::spawn(async move {
            sleep(CROSSING).await;
            calls.commit(Some(&id)).await;
        });
        Some(report)
    }

    /// Runs the commits of all answered calls.
    pub(super) async fn settle(&self) {
        self.commit(None).await;
    }

    /// Runs the commit of one answered call, or those of all.
    async fn commit(&self, only: Option<&RequestId>) {
        let _settling = self.settling.lock().await;
        let answered: Vec<(RequestId, Work<()>)> =
            self.commits().answered.extract_if(.., |(id, _)| only.is_none_or(|only| *only == *id)).collect();
        for (_, commit) in answered {
            commit.await;
        }
    }

    /// Notes the end of the input.
    pub(super) fn end(&self) {
        self.has_ended.send_replace(true);
    }

    /// Waits for `work` until the deadline, or until shortly after the end of the input.
    pub(super) async fn wait<T>(&self, deadline: Instant, work: impl Future<Output = T>) -> Option<T> {
        let mut has_ended = self.has_ended.subscribe();
        let ended = async {
            _ = has_ended.wait_for(|has_ended| *has_ended).await;
            sleep(LAST_WAIT).await;
        };
        tokio::select! {
            biased;
            result = work => Some(result),
            () = sleep_until(deadline) => None,
            () = ended => None,
        }
    }

    fn commits(&self) -> MutexGuard<'_, Commits> {
        self.commits.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    /// Answers a call. The returned channel gets a value if the commit runs, and closes if the commit is dropped.
    fn answered(calls: &Arc<Calls>, id: &RequestId) -> oneshot::Receiver<()> {
        let (commit_tx, commit_rx) = oneshot::channel();
        calls.begin(id.clone());
        calls.on_delivery(id, async move { commit_tx.send(()).unwrap() });
        calls.answer(id).unwrap().send(()).unwrap();
        commit_rx
    }

    #[tokio::test(start_paused = true)]
    async fn each_answer_can_be_cancelled_for_a_quarter_of_a_second() {
        let calls = Arc::new(Calls::default());
        let mut first = answered(&calls, &RequestId::Number(1));
        sleep(Duration::from_millis(100)).await;
        let mut second = answered(&calls, &RequestId::Number(2));

        // The first commit runs meanwhile, and must not take the second one with it.
        sleep(Duration::from_millis(245)).await;
        assert_eq!(first.try_recv(), Ok(()));
        assert_eq!(second.try_recv(), Err(TryRecvError::Empty));

        calls.cancel(&RequestId::Number(2));
        assert_eq!(second.try_recv(), Err(TryRecvError::Closed));
    }
}
