//! The thread that writes the committee's log, hands out its news, and renews the lease of this member's claims.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Instant;

use gossip_committee::registry::{Change, Command, Registry, Reply};
use gossip_committee::{Answer, Committee, News, Refused, Ticket};
use gossip_core::{Node, Peer};
use gossip_handle::Attached;
use gossip_store::Log;
use tokio::sync::{oneshot, watch};

use crate::claim::Held;
use crate::claims::Claims;
use crate::error::Error;

pub(crate) type Layer = Committee<Registry>;
type Outcome = Option<Answer<Reply>>;

/// The part of a handle that all its clones and the thread share.
pub(crate) struct Shared<P: Peer> {
    pub(crate) layer: Attached<P, Layer>,
    pub(crate) claims: Claims,
    /// Changes with each decision. False once the thread has ended.
    pub(crate) changed: watch::Sender<bool>,
    /// `None` once the thread has ended.
    asked: Mutex<Option<HashMap<Ticket, Asked>>>,
}

/// A command under way.
struct Asked {
    at: Instant,
    /// Whether it tells the committee that this member lives.
    renews: bool,
    to: oneshot::Sender<Outcome>,
}

impl<P: Peer> Shared<P> {
    pub(crate) fn new(layer: Attached<P, Layer>, claims: Claims) -> Self {
        Self { layer, claims, changed: watch::Sender::new(true), asked: Mutex::new(Some(HashMap::new())) }
    }

    pub(crate) fn ask(&self, command: &Command) -> Result<oneshot::Receiver<Outcome>, Error> {
        let renews = matches!(command, Command::Renew { .. } | Command::Claim { .. } | Command::Release { .. });
        self.submit(renews, |layer, node, now| layer.ask_for(node, now, &command.to_bytes()))
    }

    pub(crate) fn submit(
        &self,
        renews: bool,
        ask: impl FnOnce(&mut Layer, &mut Node<P>, gossip_core::Instant) -> Result<Ticket, Refused>,
    ) -> Result<oneshot::Receiver<Outcome>, Error> {
        // Locked first, so that the answer finds its place.
        let mut asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
        let asked = asked.as_mut().ok_or(Error::Stopped)?;
        let at = Instant::now();
        let ticket = self.layer.with(ask)?;
        if renews {
            self.claims.open().asks(at);
        }
        let (to, answer) = oneshot::channel();
        asked.insert(ticket, Asked { at, renews, to });
        Ok(answer)
    }

    /// Gives up the claims that were dropped. If too many commands are under way, it is tried again after one of them.
    pub(crate) fn give_up(&self) {
        let dropped = std::mem::take(&mut self.claims.open().dropped);
        for (number, name) in dropped {
            let release = Command::Release { life: self.claims.me.generation, number, name: name.clone() };
            if matches!(self.ask(&release), Err(Error::Refused(Refused::Busy))) {
                self.claims.open().dropped.push((number, name));
            }
        }
    }

    /// Keeps the claims, and returns when to do so again.
    fn keep_claims(&self) -> Option<Instant> {
        self.give_up();
        let is_due = self.claims.open().is_due(Instant::now());
        if is_due {
            _ = self.ask(&Command::Renew { life: self.claims.me.generation });
        }
        self.claims.open().expire(Instant::now())
    }

    fn handle(&self, news: News<Registry>) {
        match news {
            News::Answer { ticket, answer } => {
                let mut asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
                let Some(Asked { at, renews, to }) = asked.as_mut().and_then(|asked| asked.remove(&ticket)) else {
                    return;
                };
                if renews {
                    self.claims.open().answered(at, matches!(answer, Some(Answer::Machine(Reply::Done(_)))));
                }
                // The caller may have stopped waiting.
                _ = to.send(answer);
            }
            News::Events(_, changes) => changes.iter().for_each(|change| match change {
                Change::Granted { claim, token, .. } => self.claims.set(claim, Held::Granted(*token)),
                Change::Ended { claim, .. } => self.claims.set(claim, Held::Ended),
                _ => {}
            }),
            News::Restored => _ = self.layer.with(|layer, _, _| layer.machine().map(|it| self.claims.compare(it))),
            _ => {}
        }
    }

    /// Ends all waiting, because there will be no more news.
    fn close(&self) {
        *self.asked.lock().unwrap_or_else(PoisonError::into_inner) = None;
        self.claims.open().end_all();
        self.changed.send_replace(false);
    }
}

/// Runs until the node is closed. Without its log a member must not vote, so a write that fails ends it too.
pub(crate) fn run<P: Peer>(shared: &Shared<P>, mut log: Option<Log>) {
    while let Some(has_news) = news(&shared.layer, shared.keep_claims()) {
        if !has_news {
            continue;
        }
        let (news, write) = shared.layer.with(|layer, _, _| {
            let news: Vec<_> = std::iter::from_fn(|| layer.take_news()).collect();
            (news, layer.take_write())
        });
        news.into_iter().for_each(|news| shared.handle(news));
        shared.changed.send_replace(true);
        let Some(write) = write else { continue };
        if let Some(Err(error)) = log.as_mut().map(|log| log.write(&write.bytes, write.replace)) {
            tracing::error!(
                "cannot write the log of the committee, so this member takes no part until it restarts: {error}"
            );
            break;
        }
        shared.layer.with(|layer, node, now| layer.written(node, now, write.number));
    }
    shared.close();
}

/// Waits for news until a deadline. Returns whether there are some, or `None` once the node is closed.
fn news<P: Peer>(layer: &Attached<P, Layer>, deadline: Option<Instant>) -> Option<bool> {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut news = pin!(layer.news());
    loop {
        if let Poll::Ready(has_news) = news.as_mut().poll(&mut Context::from_waker(&waker)) {
            return has_news.then_some(true);
        }
        match deadline.map(|deadline| deadline.saturating_duration_since(Instant::now())) {
            Some(left) if left.is_zero() => return Some(false),
            Some(left) => thread::park_timeout(left),
            None => thread::park(),
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
