//! The background thread that writes the committee log and dispatches events to waiting callers.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use gossip_committee::Trouble;
use gossip_committee::registry::Client;
use gossip_core::Peer;
use gossip_handle::Attached;
use gossip_store::Log;

use crate::handle::CommitteeHandle;

/// Runs until the node is closed.
pub(crate) fn run<P: Peer>(committee: &CommitteeHandle<P>, client: &Attached<P, Client>, mut log: Option<Log>) {
    let mut logged: Vec<Trouble> = Vec::new();
    loop {
        let (news, write, troubles) = committee.with_client(|client, node, now| {
            let news: Vec<_> = std::iter::from_fn(|| client.poll_news()).collect();
            (news, client.take_write(), client.troubles(node, now))
        });
        news.into_iter().for_each(|news| committee.deliver(news));
        let is_grave = |it: &&Trouble| matches!(it, Trouble::LogDamaged { .. } | Trouble::SecondCommittee { .. });
        troubles.iter().filter(is_grave).filter(|it| !logged.contains(it)).for_each(|it| tracing::error!("{it}"));
        logged = troubles;
        if let Some(write) = write {
            let written = log.as_mut().map_or(Ok(()), |log| log.write(&write.bytes, write.replace));
            if let Err(error) = &written
                && !logged.iter().any(|trouble| matches!(trouble, Trouble::LogRefused { .. }))
            {
                tracing::error!(
                    "this member cannot participate in the committee until its log can be written: {error}"
                );
            }
            committee.with_client(|client, node, now| match written {
                Ok(()) => client.written(node, now, write.number),
                Err(_) => client.write_failed(now, write.number),
            });
        }
        if !block_on(client.news()) {
            return committee.close();
        }
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(value) => return value,
            Poll::Pending => thread::park(),
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
