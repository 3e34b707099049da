//! Demo phases for tasks and the committee. Each waits, with a timeout, for its API calls to complete.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use gossip_cli_common::exit::Failure;
use gossip_mesh::{BoxError, ErrorKind, Mesh};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout, timeout_at};

use crate::checks::Progress;
use crate::phases::{Begun, Demo};

/// Number of committee seats. The first members fill them, and also acquire the lock and vote.
pub(crate) const SEATS: usize = 5;
/// The skill of the workers.
pub const SKILL: &str = "shout";
const WORKERS: usize = 4;
const TASKS: usize = 100;
/// Time that a task takes, and for which a lock is held.
const BUSY: Duration = Duration::from_millis(20);

/// Calls that run concurrently.
type Calls = JoinSet<Result<(), BoxError>>;

impl Demo {
    pub(crate) async fn work(&mut self) -> Result<(), Failure> {
        self.hand_out_tasks().await?;
        self.kill_a_worker().await?;
        self.pass_a_lock_on().await?;
        self.take_a_vote().await
    }

    async fn hand_out_tasks(&mut self) -> Result<(), Failure> {
        let begun = self.begin("tasks", 15, "One member submits 100 tasks. Four workers share them.");
        (1..=WORKERS).try_for_each(|index| start_worker(self.fleet.mesh(index)?, SKILL))?;
        let submitter = self.fleet.mesh(0)?;
        let calls = (0..TASKS).map(|number| run_task(submitter.clone(), SKILL, number)).collect();
        self.finish(&begun, calls, "tasks").await
    }

    /// Kills a worker in the middle of its tasks. Another worker finishes them.
    async fn kill_a_worker(&mut self) -> Result<(), Failure> {
        let begun = self.begin("failover", 30, "A worker is killed while running tasks. Another worker finishes them.");
        let (victim, started) = (self.fleet.members.len() - 1, Arc::new(Notify::new()));
        let starts = Arc::clone(&started);
        let never_ends = move |_| {
            starts.notify_one();
            std::future::pending::<Result<String, BoxError>>()
        };
        self.fleet.mesh(victim)?.work("slow", 4, never_ends).map_err(Failure::failed)?;
        let submitter = self.fleet.mesh(0)?;
        let calls = (0..8).map(|number| run_task(submitter.clone(), "slow", number)).collect();
        if timeout_at(begun.deadline(), started.notified()).await.is_ok() {
            self.fleet.kill(victim);
            start_worker(self.fleet.mesh(1)?, "slow")?;
        }
        self.finish(&begun, calls, "tasks").await?;
        self.fleet.revive(victim).await
    }

    /// Bootstraps a committee, whose members acquire one lock in turn with increasing fencing tokens.
    async fn pass_a_lock_on(&mut self) -> Result<(), Failure> {
        let begun = self.begin("lock", 30, "Five members form a committee and take turns holding a lock.");
        let (seats, last_token) = (self.seats()?, Arc::new(AtomicU64::new(0)));
        let names: Vec<String> = seats.iter().map(|mesh| mesh.name().into()).collect();
        let hold = |(index, mesh): (usize, Mesh)| {
            let (names, last_token) = (names.clone(), Arc::clone(&last_token));
            async move {
                if index == 0 {
                    mesh.found_committee(names).await?;
                }
                let lock = loop {
                    match mesh.lock("deploy").await {
                        // On a slow machine, founding the committee can take longer than `lock` waits for it.
                        Err(error) if error.kind == ErrorKind::NotFound => sleep(BUSY).await,
                        lock => break lock?,
                    }
                };
                let is_higher = last_token.swap(lock.token(), SeqCst) < lock.token();
                sleep(BUSY).await;
                let is_alone = last_token.load(SeqCst) == lock.token();
                if is_higher && is_alone { Ok(()) } else { Err("two members held the lock at the same time".into()) }
            }
        };
        self.finish(&begun, seats.into_iter().enumerate().map(hold).collect(), "holders").await
    }

    /// Four of five members agree to a proposal, and all five read the outcome.
    async fn take_a_vote(&mut self) -> Result<(), Failure> {
        let begun = self.begin("vote", 15, "They vote on a proposal. All five see the same result: four to one.");
        let seats = self.seats()?;
        // The voters are named, because some may still be waiting for their seats.
        let voters: Vec<_> = seats.iter().map(Mesh::id).collect();
        let opened = async {
            let id = seats[0].committee().propose_to(&voters, "Release on Friday", 75, begun.limit * 4).await?;
            seats[0].committee().vote(id, false, "not on a Friday").await.map(|()| id)
        };
        let id =
            timeout_at(begun.deadline(), opened).await.map_err(|_| Failure::failed("the proposal was not decided"))?;
        let id = id.map_err(Failure::failed)?;
        let vote = |(index, mesh): (usize, Mesh)| async move {
            if index > 0 {
                mesh.committee().vote(id, true, "the tests pass").await?;
            }
            let count = mesh.committee().decision(id).await?.count();
            if count == (4, 1) { Ok(()) } else { Err(format!("{} counts {count:?}", mesh.name()).into()) }
        };
        self.finish(&begun, seats.into_iter().enumerate().map(vote).collect(), "voters").await
    }

    pub(crate) fn seats(&self) -> Result<Vec<Mesh>, Failure> {
        (0..SEATS).map(|index| self.fleet.mesh(index).cloned()).collect()
    }

    /// Waits until all calls have ended, or none has ended within the time limit of the phase.
    async fn finish(&mut self, begun: &Begun, mut calls: Calls, what: &str) -> Result<(), Failure> {
        let mut progress = Progress { total: calls.len(), ..Progress::default() };
        while let Ok(Some(ended)) = timeout(begun.limit, calls.join_next()).await {
            match ended.unwrap_or_else(|panic| Err(panic.into())) {
                Ok(()) => progress.done += 1,
                Err(error) => progress.missing.push(error.to_string()),
            }
            self.show.progress(&progress);
        }
        progress.missing.extend((!calls.is_empty()).then(|| format!("{} {what} have not finished", calls.len())));
        self.end(begun, &progress)
    }
}

fn start_worker(mesh: &Mesh, skill: &str) -> Result<(), Failure> {
    let shout = |job: gossip_mesh::tasks::Job| async move {
        sleep(BUSY).await;
        Ok(job.input.to_ascii_uppercase())
    };
    mesh.work(skill, 4, shout).map(drop).map_err(Failure::failed)
}

async fn run_task(mesh: Mesh, skill: &str, number: usize) -> Result<(), BoxError> {
    let result = mesh.submit(skill, format!("task {number}")).await?.result().await?;
    if result == format!("TASK {number}") {
        Ok(())
    } else {
        Err(format!("task {number} returned the wrong result").into())
    }
}
