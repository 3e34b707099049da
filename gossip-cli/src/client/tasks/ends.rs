//! Tells the agent how tasks have ended. Those that end while a request is in flight share the next one.

use gossip_api::current::{EndTask, EndTasks};
use tokio::sync::{Mutex, mpsc, oneshot};

use crate::client::http::{Client, is_unknown_request};

/// No further task is added to a request of this many bytes, or tasks.
const FULL_BYTES: usize = 256 << 10;
const FULL_TASKS: usize = 256;

type Waiting = (EndTask, oneshot::Sender<bool>);

pub(super) struct Ends {
    client: Client,
    to: mpsc::UnboundedSender<Waiting>,
    /// Locked while a request is in flight.
    waiting: Mutex<mpsc::UnboundedReceiver<Waiting>>,
}

impl Ends {
    pub(super) fn new(client: Client) -> Self {
        let (to, waiting) = mpsc::unbounded_channel();
        Self { client, to, waiting: Mutex::new(waiting) }
    }

    /// Returns whether the end counts. The task may have been cancelled meanwhile, or the agent has stopped.
    pub(super) async fn report(&self, end: EndTask) -> bool {
        let (answer, mut answered) = oneshot::channel();
        _ = self.to.send((end, answer));
        loop {
            let mut waiting = self.waiting.lock().await;
            match answered.try_recv() {
                Err(oneshot::error::TryRecvError::Empty) => self.send(&mut waiting).await,
                counts => return counts == Ok(true),
            }
        }
    }

    async fn send(&self, waiting: &mut mpsc::UnboundedReceiver<Waiting>) {
        let (mut request, mut answers, mut bytes) = (EndTasks::default(), Vec::new(), 0);
        while bytes < FULL_BYTES
            && answers.len() < FULL_TASKS
            && let Ok((end, answer)) = waiting.try_recv()
        {
            bytes += [&end.result, &end.result_hex, &end.error].into_iter().flatten().map(String::len).sum::<usize>();
            request.tasks.push(end);
            answers.push(answer);
        }
        match self.client.call(&request).await {
            Ok(ends) => ends.tasks.iter().zip(answers).for_each(|(end, answer)| _ = answer.send(end.error.is_none())),
            Err(failure) if is_unknown_request(&failure) => {
                for (end, answer) in request.tasks.iter().zip(answers) {
                    _ = answer.send(self.client.call(end).await.is_ok());
                }
            }
            Err(_) => {}
        }
    }
}
