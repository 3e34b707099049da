//! Queries of this agent: clients wait for replies, and handlers run for questions.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_core::broadcast::BroadcastError;
use gossip_core::{Instant, Node};
use gossip_member::query::{self, AskError, Dropped, Limits, News, Query, Question};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::hooks::{Context, Counts, Hooks, Job, Outcome, check_name};
use super::member::MemberHandle;
use super::past::Past;
use crate::exit::Failure;

/// The queries that this agent asks and answers.
pub(super) struct Queries {
    member: MemberHandle,
    /// Clients that wait for replies. Each gets at most two from a member.
    clients: Mutex<HashMap<u64, mpsc::UnboundedSender<News>>>,
    handlers: Counts,
}

/// A query under way. Once it is dropped, further replies are ignored.
pub(super) struct Asked {
    queries: Arc<Queries>,
    pub(super) id: u64,
    /// Number of members that were asked.
    pub(super) members: usize,
    /// The replies, and then the end.
    pub(super) news: mpsc::UnboundedReceiver<News>,
}

impl Drop for Asked {
    fn drop(&mut self) {
        self.queries.clients().remove(&self.id);
        self.queries.with(|queries, _, _| queries.cancel(self.id));
    }
}

impl Queries {
    pub(super) fn new(member: MemberHandle) -> Arc<Self> {
        Arc::new(Self { member, clients: Mutex::default(), handlers: Counts::default() })
    }

    fn with<R>(&self, f: impl FnOnce(&mut query::Queries, &mut Node<SocketAddr>, Instant) -> R) -> R {
        self.member.with(|services, node, now| f(services.queries(), node, now))
    }

    /// Checks a query and sends it to all members.
    pub(super) fn ask(self: &Arc<Self>, query: Query) -> Result<Asked, Failure> {
        check_name(&query.name)?;
        // The replies must not come before the client is in the list.
        let mut clients = self.clients();
        let (id, members) = self.with(|queries, node, now| queries.ask(node, now, query)).map_err(refused)?;
        let (to, news) = mpsc::unbounded_channel();
        clients.insert(id, to);
        Ok(Asked { queries: Arc::clone(self), id, members, news })
    }

    /// The error for a question that is too long.
    pub(super) fn too_long(&self) -> Failure {
        let max = self.with(|_, node, _| query::max_question(node));
        refused(AskError::Broadcast(BroadcastError::TooLarge { max }))
    }

    /// The counters of the handlers. Locks the node.
    pub(super) fn handlers(&self) -> &Counts {
        let (running, waiting) = self.with(|queries, _, _| queries.load());
        self.handlers.set_load(running, waiting);
        &self.handlers
    }

    /// The numbers of dropped questions and replies, by the name of the reason. Locks the node.
    pub(super) fn dropped(&self) -> [(&'static str, u64); Dropped::ALL.len()] {
        self.with(|queries, _, _| Dropped::ALL.map(|why| (why.name(), queries.dropped(why))))
    }

    fn clients(&self) -> MutexGuard<'_, HashMap<u64, mpsc::UnboundedSender<News>>> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Passes replies to clients, and runs the handlers of questions.
pub(super) struct Handlers {
    queries: Arc<Queries>,
    past: Arc<Past>,
    hooks: watch::Receiver<Hooks>,
    context: Arc<Context>,
    running: JoinSet<()>,
}

impl Handlers {
    pub(super) fn new(queries: Arc<Queries>, past: Arc<Past>, hooks: watch::Receiver<Hooks>, context: Context) -> Self {
        Self { queries, past, hooks, context: Arc::new(context), running: JoinSet::new() }
    }

    /// Ends all waiting, and stops the running handlers. Nobody could receive their answers.
    pub(super) fn close(&mut self) {
        self.running.abort_all();
        self.queries.clients().clear();
    }

    pub(super) fn deliver(&mut self, news: News) {
        match news {
            News::Question(question) if question.message.as_ref().is_none_or(|message| self.past.is_news(message)) => {
                self.offer(question);
            }
            News::Run(question) => self.run(question),
            // A client that is gone needs no replies.
            News::Reply { query, .. } | News::Ended { query, .. } => {
                if let Some(to) = self.queries.clients().get(&query) {
                    _ = to.send(news);
                }
            }
            _ => {}
        }
    }

    /// The command of the handler for a question.
    fn command(&self, question: &Question) -> Option<String> {
        self.hooks.borrow().queries.iter().find(|rule| rule.name == question.name).map(|rule| rule.command.clone())
    }

    fn offer(&self, question: Question) {
        let limits = self.hooks.borrow().limits;
        let has_handler = self.command(&question).is_some();
        self.queries.with(|queries, node, now| {
            queries.set_limits(Limits { at_once: limits.at_once, waiting: limits.waiting });
            if !has_handler {
                queries.decline(node, now, question);
            } else if !queries.accept(node, now, question) {
                self.queries.handlers.drop_one();
            }
        });
    }

    fn run(&mut self, mut question: Question) {
        while self.running.try_join_next().is_some() {}
        let (left, max) = self.queries.with(|_, node, now| (question.deadline.since(now), query::max_answer(node)));
        let limits = self.hooks.borrow().limits;
        let limit = limits.time.min(left);
        let (input, context) = (std::mem::take(&mut question.data), Arc::clone(&self.context));
        // A reload may have removed the handler meanwhile.
        let job = self.command(&question).map(|command| Job { command, kind: "query", input, context });
        let queries = Arc::clone(&self.queries);
        self.running.spawn(async move {
            let (outcome, output) = match job {
                Some(job) => job.run(limit, limits.grace, Some(max)).await,
                None => (Outcome::NotStarted, Vec::new()),
            };
            let output = match outcome {
                _ if output.len() > max => Ok(output),
                Outcome::Succeeded => Ok(output),
                Outcome::Failed => Err("the handler failed".into()),
                Outcome::TimedOut => Err(format!("the handler took longer than {limit:.1?}")),
                Outcome::NotStarted => Err("the handler could not be started".into()),
            };
            queries.handlers.end(outcome);
            queries.with(|queries, node, now| queries.answer(node, now, question, output));
        });
    }
}

fn refused(error: AskError) -> Failure {
    match error {
        AskError::Timeout => Failure::input(error),
        AskError::TooMany => Failure::failed(error).hint("wait until some have ended"),
        AskError::Broadcast(BroadcastError::TooLarge { .. }) => {
            Failure::input(error).hint("the name, tags and data of a query must fit one datagram")
        }
        AskError::Broadcast(BroadcastError::Disabled) => {
            Failure::failed(error).hint("set broadcast.enabled in the agent's configuration")
        }
        AskError::Broadcast(BroadcastError::Busy { .. }) => Failure::busy(error).hint("try again a little later"),
        _ => Failure::failed(error),
    }
}
