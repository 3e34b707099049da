//! The work of the cluster as tables: tasks, workers and their trust, locks, and open votes.

use std::time::Duration;

use gossip_api::current::{
    Choice, Committee, Decision, GetCommittee, ListDecisions, ListLocks, ListTasks, ListWorkers,
};
use gossip_api::current::{Info, Lock, Mode, Outcome, SkillCounts, StateCounts, Task, Worker};

use crate::client::{BusySlots, Client, SKILL_HEADER, skill_row};
use crate::exit::{Code, Failure};
use crate::output::printable;

/// Maximum number of tasks that are listed.
const TASKS: u64 = 10;
/// Maximum time to wait for the state of the committee. The agent itself waits about 2 s for a majority.
const COMMITTEE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of characters of a text among the columns, and of a note behind them.
const MAX_CELL: usize = 60;
const MAX_NOTE: usize = 200;

#[derive(Clone, Default)]
pub(super) struct Work {
    pub(super) tasks: Vec<Task>,
    /// The numbers of this agent's tasks by state, and of the unfinished ones that it keeps for other members.
    pub(super) task_counts: Option<StateCounts>,
    pub(super) skills: Vec<SkillCounts>,
    /// Number of tasks that are not listed.
    more_tasks: usize,
    /// The least trusted first.
    pub(super) workers: Vec<Worker>,
    pub(super) committee: Option<Committee>,
    pub(super) locks: Vec<Lock>,
    pub(super) votes: Vec<Decision>,
    /// Whether locks and votes may be out of date.
    pub(super) is_stale: bool,
}

/// Its texts are not escaped yet.
pub(super) struct Table {
    pub(super) name: &'static str,
    /// A line above the table.
    pub(super) caption: Option<String>,
    pub(super) header: &'static [&'static str],
    pub(super) rows: Vec<Vec<String>>,
}

impl Work {
    pub(super) async fn look(client: &Client) -> Result<Self, Failure> {
        let listed = client.call(&ListTasks { all: true, limit: Some(TASKS), ..ListTasks::default() }).await?;
        // The counts of that list include finished copies, which their owners count too.
        let own = client.call(&ListTasks { limit: Some(0), ..ListTasks::default() }).await?.typed.counts;
        let task_counts = listed.counts.clone().zip(own).map(|(mut counts, own)| {
            counts.ended = own.ended;
            counts
        });

        let mut workers = client.call(&ListWorkers).await?.typed.workers;
        workers.sort_by(|a, b| a.trust.total_cmp(&b.trust).then_with(|| a.name.cmp(&b.name)));
        let mut work = Self {
            task_counts,
            more_tasks: listed.more,
            tasks: listed.typed.tasks,
            skills: listed.typed.skills.unwrap_or_default(),
            workers,
            ..Self::default()
        };

        let committee = match client.call(&GetCommittee).await {
            Err(failure) if failure.code == Code::Incomplete => return Ok(work),
            answer => answer?.typed,
        };
        if committee.mode != Mode::None {
            work.committee = Some(committee);
            let answered = tokio::time::timeout(COMMITTEE_TIMEOUT, work.ask_committee(client)).await;
            work.is_stale |= !matches!(answered, Ok(Ok(())));
        }
        Ok(work)
    }

    async fn ask_committee(&mut self, client: &Client) -> Result<(), Failure> {
        let all = ListDecisions { local: true, ..ListDecisions::default() };
        let (locks, decisions) = tokio::try_join!(client.call(&ListLocks { local: true }), client.call(&all))?;
        self.is_stale = locks.stale || decisions.stale;
        self.locks = locks.typed.locks;
        self.votes = decisions.typed.decisions;
        self.votes.retain(|decision| decision.outcome == Outcome::Open);
        Ok(())
    }

    /// The tables that have something to say.
    pub(super) fn tables(&self, agent: &Info) -> Vec<Table> {
        let warning = "locks and votes may be out of date: no majority of the committee has confirmed them";
        let locks = Table {
            name: "locks",
            caption: self.is_stale.then(|| warning.into()),
            header: &["LOCK", "HOLDER", "TOKEN", "WAITING"],
            rows: self.locks.iter().map(lock).collect(),
        };
        let votes = Table {
            name: "votes",
            caption: None,
            header: &["VOTE", "YES", "NO", "NEEDED", "PROPOSAL"],
            rows: self.votes.iter().map(vote).collect(),
        };
        let workers = Table {
            name: "workers",
            caption: self.workers_in_words(agent),
            header: &["WORKER", "SKILLS", "SLOTS", "BUSY", "TRUST", "NOTE"],
            rows: self.workers.iter().map(|it| worker(it, agent)).collect(),
        };
        let tasks = Table {
            name: "tasks",
            caption: self.tasks_in_words(),
            header: &["TASK", "SKILL", "STATE", "WORKER", "AGE", "NOTE"],
            rows: self.tasks.iter().map(|it| task(it, agent)).collect(),
        };
        let skills = Table {
            name: "skills",
            caption: None,
            header: SKILL_HEADER,
            rows: self.skills.iter().map(skill_row).collect(),
        };
        let all = [locks, votes, skills, workers, tasks];
        all.into_iter().filter(|table| table.caption.is_some() || !table.rows.is_empty()).collect()
    }

    /// Names the seats, those that are not live first. The text is escaped.
    pub(super) fn committee_in_words(&self) -> Option<String> {
        let committee = self.committee.as_ref()?;
        let mut seats: Vec<_> = committee.members.iter().filter(|member| member.seat).collect();
        seats.sort_by_key(|seat| (seat.live, &seat.name));
        let margin = match committee.spare {
            _ if committee.halted => "halted by a second committee".into(),
            Some(spare) => format!("{spare} more may fail"),
            None => "this agent cannot reach a majority".into(),
        };

        let mut text = format!("the committee has {}", count(seats.len(), "seat"));
        for (at, seat) in seats.iter().enumerate() {
            text += if at == 0 { ": " } else { ", " };
            text += &printable(&seat.name);
            text += if seat.live { "" } else { " (not live)" };
        }
        Some(format!("{text}; {margin}"))
    }

    /// Describes how the seats have changed since an earlier look. The text is escaped.
    pub(super) fn seat_change(&self, earlier: &Self) -> Option<String> {
        let before = earlier.seat_names()?;
        let now = self.seat_names()?;
        (now != before).then(|| printable(&format!("seats changed to {now} (previously {before})")))
    }

    fn seat_names(&self) -> Option<String> {
        let seats = self.committee.as_ref()?.members.iter().filter(|member| member.seat);
        let mut names: Vec<&str> = seats.map(|seat| seat.name.as_str()).collect();
        names.sort_unstable();
        Some(names.join(", "))
    }

    fn workers_in_words(&self, agent: &Info) -> Option<String> {
        let each = || self.workers.iter().map(|worker| BusySlots::of(worker, agent));
        let busy = BusySlots { slots: each().map(|it| it.slots).sum(), is_exact: each().all(|it| it.is_exact) };
        let legend = if busy.is_exact { String::new() } else { format!(" ({})", BusySlots::LEGEND) };
        let workers = count(self.workers.len(), "worker");
        let slots = count(self.workers.iter().map(|worker| worker.slots as usize).sum(), "slot");
        (!self.workers.is_empty()).then(|| format!("{workers} with {slots}, {busy} busy{legend}"))
    }

    fn tasks_in_words(&self) -> Option<String> {
        let StateCounts { waiting, running, copies, ended, .. } = self.task_counts.as_ref()?;
        let all = format!("{waiting} waiting, {running} running, {copies} kept for other members, {ended} ended");
        let more = match self.more_tasks {
            0 => String::new(),
            more => {
                format!("; {more} not listed: run `gossip tasks --can SKILL` to see more, including failure reasons")
            }
        };
        (!self.tasks.is_empty()).then(|| all + &more)
    }
}

fn lock(lock: &Lock) -> Vec<String> {
    vec![lock.name.clone(), or_dash(lock.holder.as_ref()), lock.token.to_string(), lock.waiting.len().to_string()]
}

fn vote(it: &Decision) -> Vec<String> {
    let count = |choice| it.votes.iter().filter(|ballot| ballot.vote == Some(choice)).count().to_string();
    vec![it.id.to_string(), count(Choice::Yes), count(Choice::No), it.needed.to_string(), cut(&it.text, MAX_CELL)]
}

fn worker(it: &Worker, agent: &Info) -> Vec<String> {
    let notes = [(it.avoided, "avoided"), (it.hot, "hot")];
    vec![
        it.name.clone(),
        cut(&it.can.join(","), MAX_CELL),
        it.slots.to_string(),
        BusySlots::of(it, agent).to_string(),
        format!("{:.2}", it.trust),
        notes.iter().filter(|(holds, _)| *holds).map(|(_, note)| *note).collect::<Vec<_>>().join(", "),
    ]
}

fn task(it: &Task, agent: &Info) -> Vec<String> {
    let kept_for = it.owner.as_ref().filter(|owner| **owner != agent.name);
    // Only the owner knows whether an unfinished task has started.
    let state = if kept_for.is_some() && !it.state.has_ended() { "copy".into() } else { it.state.to_string() };
    let note = match (kept_for, &it.why) {
        (Some(owner), Some(why)) if it.state.has_ended() => format!("kept for {owner}: {}", cut(why, MAX_NOTE)),
        (Some(owner), _) => format!("kept for {owner}"),
        (None, why) => why.as_ref().or(it.progress.as_ref()).map(|note| cut(note, MAX_NOTE)).unwrap_or_default(),
    };
    vec![it.task.clone(), it.can.clone(), state, or_dash(it.worker.as_ref()), format!("{} s", it.age_ms / 1000), note]
}

pub(super) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

fn or_dash(text: Option<&String>) -> String {
    text.map_or_else(|| "-".into(), Clone::clone)
}

/// Shortens a text, and drops the line ends that `echo` and editors add.
fn cut(text: &str, most: usize) -> String {
    let text = text.trim_end_matches(['\r', '\n']);
    text.char_indices().nth(most).map_or_else(|| text.into(), |(end, _)| format!("{}…", &text[..end]))
}
