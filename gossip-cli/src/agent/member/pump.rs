//! The task that carries out the member's outputs.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use gossip_committee_handle::CommitteeHandle;
use gossip_handle::Handle;
use gossip_member::{File, Output, Write};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};

use super::MemberHandle;
use super::lookup::{Found, Lookups, OwnAddress};
use crate::agent::api::State;
use crate::agent::query::Handlers;
use crate::agent::reach::Tests;
use crate::agent::tasks::Desk;
use crate::task;

/// The running task.
pub(in crate::agent) struct Pump {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Pump {
    pub(in crate::agent) fn spawn(
        node: &Handle<SocketAddr>,
        state: &State,
        queries: Handlers,
        own: OwnAddress,
    ) -> Self {
        let (stop, stopped) = oneshot::channel();
        let jobs = Jobs {
            node: node.clone(),
            member: state.member.clone(),
            committee: CommitteeHandle::clone(&state.committee),
            tasks: state.tasks.clone(),
            queries,
            reach: Arc::clone(&state.reach),
            lookups: Lookups::new(own),
            resolving: JoinSet::new(),
            writing: JoinSet::new(),
            refused: BTreeSet::new(),
        };
        Self { stop, task: task::spawn(jobs.run(stopped)) }
    }

    /// Makes the last writes, after the node has ended.
    pub(in crate::agent) async fn stop(self) {
        drop(self.stop);
        if let Err(error) = self.task.await {
            tracing::error!("the task that writes the data folder failed: {error}");
        }
    }
}

struct Jobs {
    node: Handle<SocketAddr>,
    member: MemberHandle,
    committee: CommitteeHandle<SocketAddr>,
    tasks: Desk,
    queries: Handlers,
    reach: Arc<Tests>,
    lookups: Lookups,
    resolving: JoinSet<(String, Found)>,
    writing: JoinSet<(File, Result<u64, String>)>,
    /// Files whose last write failed.
    refused: BTreeSet<File>,
}

impl Jobs {
    async fn run(mut self, mut stopped: oneshot::Receiver<()>) {
        let mut is_open = true;
        loop {
            self.take_outputs();
            tokio::select! {
                Some(Ok((file, result))) = self.writing.join_next() => self.written(file, result),
                Some(Ok((name, found))) = self.resolving.join_next() => self.resolved(&name, found),
                has_news = self.member.services.news(), if is_open => is_open = has_news,
                _ = &mut stopped => break,
            }
            if !is_open {
                // A node that has ended runs no timers and reaches nobody, so no client must wait for it.
                self.queries.close();
                self.reach.close();
                self.member.handed_over.notify_one();
            }
        }
        self.member.with(|services, _, _| services.close());
        self.take_outputs();
        while let Some(Ok((file, result))) = self.writing.join_next().await {
            self.written(file, result);
            self.take_outputs();
        }
    }

    fn take_outputs(&mut self) {
        let outputs: Vec<_> =
            self.member.with(|services, node, now| std::iter::from_fn(|| services.poll(node, now)).collect());
        for output in outputs {
            match output {
                Output::Write(write) => self.write(write),
                Output::Lookup(name) => {
                    let found = self.lookups.resolve(&name);
                    self.resolving.spawn(async move { (name, found.await) });
                }
                Output::Saved { through, result } => self.member.answer_writers(through, &result),
                Output::Committee(news) => self.committee.deliver(news),
                Output::Task(news) => self.tasks.deliver(news),
                Output::TaskNotSaved { id, reason } => self.tasks.refuse(id, &reason),
                Output::Query(news) => self.queries.deliver(news),
                Output::Reach(round, findings) => self.reach.deliver(round, findings),
                Output::WorkStopped => self.tasks.dismiss_workers(),
                Output::HandedOver => self.member.handed_over.notify_one(),
                _ => {}
            }
        }
    }

    fn write(&mut self, write: Write) {
        let (Some(files), node, file) = (self.member.files.clone(), self.node.clone(), write.file()) else { return };
        self.writing.spawn_blocking(move || {
            // The member waits for an outcome, so a panic has to be one.
            let written = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| files.write(write, &node)));
            (file, written.map_or(Err("an internal check failed".into()), |it| it.map_err(|error| error.message)))
        });
    }

    fn written(&mut self, file: File, result: Result<u64, String>) {
        match &result {
            Err(reason) if self.refused.insert(file) => tracing::error!("{reason}; the agent keeps trying"),
            Ok(_) if self.refused.remove(&file) && self.refused.is_empty() => {
                tracing::info!("the disk accepts writes again");
            }
            _ => {}
        }
        self.member.with(|services, node, now| services.handle_written(node, now, file, result));
    }

    fn resolved(&mut self, name: &str, found: Found) {
        self.member.with(|services, node, now| {
            let found = self.lookups.take(node, now, name, found);
            services.handle_resolved(node, now, name, found);
        });
    }
}
