//! Runs the handlers for incoming requests and queries.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_lite::FutureExt as _;
#[cfg(feature = "tasks")]
use gossip_member::query::Workload;
use gossip_member::query::{Limits, News, Question};

use super::check_name;
use crate::error::{BoxError, Result};
use crate::handler::Handler;
use crate::internal::MeshExt as _;
use crate::lock;
use crate::mesh::{Mesh, Phase, Shared};
use crate::transport::Address;

/// Time after the deadline in which a handler may end by itself. Then its future is dropped.
const GRACE: Duration = Duration::from_secs(5);
/// Maximum number of threads in one blocking handler, with those whose caller no longer waits.
const MAX_THREADS: usize = 256;

/// A request passed to a handler. It originates from [`Mesh::request`], [`Mesh::query`] or `gossip query`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Request<T = Bytes> {
    /// The name of the requesting member.
    pub from: String,
    /// The input.
    pub input: T,
    /// The time remaining until the requester times out.
    pub time_left: Duration,
    /// The maximum response size in bytes. A larger response fails the request.
    pub max_output: usize,
}

/// # Serving requests
impl<P: Address> Mesh<P> {
    /// Registers a handler for requests and queries with this name, replacing any previous handler. Handler errors and
    /// panics are reported to the requesting member.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh, other] = net.start(["web-1", "db-1"]).await?;
    /// other.serve("shout", |request| async move { Ok(request.input.to_ascii_uppercase()) })?;
    /// assert_eq!(mesh.request("db-1", "shout", "hi").await?, "HI");
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// Returns an error if the name is invalid.
    pub fn serve<F, T>(&self, name: &str, handler: impl Fn(Request) -> F + Send + Sync + 'static) -> Result<()>
    where
        F: Future<Output = Result<T, BoxError>> + Send + 'static,
        T: Into<Bytes>,
    {
        self.set_handler(name, Handler::new(handler))
    }

    /// Like [`Mesh::serve`], for a handler that blocks. Each call gets a dedicated thread and runs to completion, even
    /// if the request times out.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// mesh.serve_blocking("motd", |_| Ok(std::fs::read("/etc/motd")?))?;
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// Returns the same errors as [`Mesh::serve`].
    pub fn serve_blocking<T: Into<Bytes>>(
        &self,
        name: &str,
        handler: impl Fn(Request) -> Result<T, BoxError> + Send + Sync + 'static,
    ) -> Result<()> {
        self.set_handler(name, Handler::blocking(MAX_THREADS, handler))
    }

    fn set_handler(&self, name: &str, handler: Handler<Request>) -> Result<()> {
        check_name(name)?;
        let former = lock(&self.shared.queries.handlers).insert(name.into(), handler);
        drop(former);
        Ok(())
    }

    /// Returns whether a name has a handler.
    pub fn is_serving(&self, name: &str) -> bool {
        lock(&self.shared.queries.handlers).contains_key(name)
    }

    /// Unregisters the handler for a name. Calls in progress continue.
    pub fn stop_serving(&self, name: &str) {
        let former = lock(&self.shared.queries.handlers).remove(name);
        drop(former);
    }

    /// Sets the maximum numbers of concurrent handlers and queued requests. The defaults are 64 and 256.
    pub fn set_handler_limits(&self, at_once: usize, waiting: usize) {
        self.with(|services, _, _| services.queries().set_limits(Limits { at_once, waiting }));
    }
}

impl<P: Address> Shared<P> {
    pub(crate) fn deliver_query(self: &Arc<Self>, news: News) {
        match news {
            #[cfg(feature = "tasks")]
            News::Question(question) if question.is_request && question.name == Workload::REQUEST => {
                self.services.with(|services, node, now| {
                    Workload::of(services.tasks()).answer(services.queries(), node, now, &question);
                });
            }
            // The history that comes with a join has questions that an earlier generation has answered.
            News::Question(question)
                if question.message.as_ref().is_none_or(|message| self.intake.receive_question(message)) =>
            {
                self.offer(question);
            }
            News::Run(question) => self.runtime.spawn(Box::pin(Arc::clone(self).answer(question))),
            // A caller that is gone needs no replies.
            News::Reply { query, .. } => _ = lock(&self.queries.callers).get(&query).map(|to| to.send(news).is_ok()),
            News::Ended { query, .. } => _ = lock(&self.queries.callers).remove(&query).map(|to| to.send(news).is_ok()),
            _ => {}
        }
    }

    fn offer(&self, question: Question) {
        let has_handler = lock(&self.queries.handlers).contains_key(&question.name);
        self.services.with(|services, node, now| {
            if !has_handler {
                services.queries().decline(node, now, question);
            } else if !services.queries().accept(node, now, question) {
                self.queries.refused.count();
            }
        });
    }

    async fn answer(self: Arc<Self>, mut question: Question) {
        let handler = lock(&self.queries.handlers).get(&question.name).cloned();
        let (time_left, max_output) =
            self.handle.inspect(|node, now| (question.deadline.since(now), question.max_answer(node)));
        let input = std::mem::take(&mut question.data).into();
        let request = Request { from: self.name_of(question.from), input, time_left, max_output };
        let run = async {
            let handler = handler.ok_or("the handler was removed")?;
            handler.call(&self.runtime, request).await.map(Vec::from).map_err(|failure| failure.describe("handler"))
        };
        let closed = async {
            self.reached(Phase::Closed).await;
            Err("the member has stopped".to_string())
        };
        let output = self.runtime.timeout(time_left + GRACE, run.or(closed)).await;
        let output = output.unwrap_or_else(|| Err("the handler took too long".into()));
        if let Err(reason) = &output {
            debug!("the handler for {} failed: {reason}", question.name);
        }
        self.services.with(|services, node, now| services.queries().answer(node, now, question, output));
    }
}
