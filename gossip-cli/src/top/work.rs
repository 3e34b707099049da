//! The work of the cluster as tables: tasks, workers and their trust, locks, and open votes.

use std::time::Duration;

use gossip_api::{Choice, Decision, GetCommittee, ListDecisions, ListLocks, ListTasks, ListWorkers};
use gossip_api::{Lock, Mode, Outcome, Task, Worker};

use crate::client::Client;
use crate::exit::Failure;

/// Maximum number of tasks that are listed.
const TASKS: u64 = 10;
/// Maximum time to wait for the state of the committee.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Clone, Default)]
pub(super) struct Work {
    pub(super) tasks: Vec<Task>,
    /// The least trusted first.
    pub(super) workers: Vec<Worker>,
    pub(super) locks: Vec<Lock>,
    pub(super) votes: Vec<Decision>,
}

/// The names of the columns, and rows whose texts are not escaped yet.
pub(super) type Table = (&'static [&'static str], Vec<Vec<String>>);

impl Work {
    pub(super) async fn look(client: &Client) -> Result<Self, Failure> {
        let tasks =
            client.call(&ListTasks { all: true, limit: Some(TASKS), ..ListTasks::default() }).await?.typed.tasks;
        let mut work = Self { tasks, workers: client.call(&ListWorkers).await?.typed.workers, ..Self::default() };
        work.workers.sort_by(|a, b| a.trust.total_cmp(&b.trust).then_with(|| a.name.cmp(&b.name)));
        if client.call(&GetCommittee).await?.mode != Mode::None {
            let decided = async {
                work.locks = client.call(&ListLocks).await?.typed.locks;
                work.votes = client.call(&ListDecisions::default()).await?.typed.decisions;
                work.votes.retain(|decision| decision.outcome == Outcome::Open);
                Ok::<_, Failure>(())
            };
            // The problems of the status say why a committee does not answer.
            _ = tokio::time::timeout(PATIENCE, decided).await;
        }
        Ok(work)
    }

    /// The tables that have rows.
    pub(super) fn tables(&self) -> Vec<Table> {
        let all: [Table; 4] = [
            (&["LOCK", "HOLDER", "TOKEN", "WAITING"], self.locks.iter().map(lock).collect()),
            (&["VOTE", "YES", "NO", "NEEDED", "PROPOSAL"], self.votes.iter().map(vote).collect()),
            (&["WORKER", "SKILLS", "SLOTS", "TRUST", "NOTE"], self.workers.iter().map(worker).collect()),
            (&["TASK", "SKILL", "STATE", "WORKER", "AGE", "NOTE"], self.tasks.iter().map(task).collect()),
        ];
        all.into_iter().filter(|(_, rows)| !rows.is_empty()).collect()
    }
}

fn lock(lock: &Lock) -> Vec<String> {
    vec![lock.name.clone(), or_dash(lock.holder.as_ref()), lock.token.to_string(), lock.waiting.len().to_string()]
}

fn vote(it: &Decision) -> Vec<String> {
    let count = |choice| it.votes.iter().filter(|ballot| ballot.vote == Some(choice)).count().to_string();
    vec![it.id.to_string(), count(Choice::Yes), count(Choice::No), it.needed.to_string(), cut(&it.text)]
}

fn worker(it: &Worker) -> Vec<String> {
    let notes = [(it.avoided, "avoided"), (it.hot, "hot"), (it.rests_ms > 0, "rests")];
    let notes = notes.iter().filter(|(holds, _)| *holds).map(|(_, note)| *note).collect::<Vec<_>>().join(", ");
    vec![it.name.clone(), cut(&it.can.join(",")), it.slots.to_string(), format!("{:.2}", it.trust), notes]
}

fn task(it: &Task) -> Vec<String> {
    let (age, note) = (format!("{} s", it.age_ms / 1000), it.why.as_ref().or(it.progress.as_ref()));
    vec![
        it.task.clone(),
        it.can.clone(),
        it.state.to_string(),
        or_dash(it.worker.as_ref()),
        age,
        note.map_or_else(String::new, |it| cut(it)),
    ]
}

fn or_dash(text: Option<&String>) -> String {
    text.map_or_else(|| "-".into(), Clone::clone)
}

fn cut(text: &str) -> String {
    text.char_indices().nth(60).map_or_else(|| text.into(), |(end, _)| format!("{}…", &text[..end]))
}
