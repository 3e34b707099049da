//! Demo phases for membership, keys and messages. Each waits, with a timeout, for all members to converge.

use std::time::Duration;

use gossip_core::kv::Scope;
use tokio::time::{Instant, sleep, sleep_until};

use crate::checks::{self, Holdings, Progress};
use crate::fleet::Fleet;
use crate::report::{PhaseReport, Report};
use crate::show::Show;
use gossip_cli_common::catalogue::Entry;
use gossip_cli_common::exit::Failure;

/// Number of entries that are deleted again.
pub(crate) const DELETED: usize = 10;
/// Number of members that are killed.
const KILLED: usize = 3;
/// Delay between an event and the next check of the members, because events come in bursts.
const SETTLE: Duration = Duration::from_millis(10);
/// Number of members that the time limits below are made for. Larger clusters get more time.
const REFERENCE_NODES: usize = 32;
/// Factor for the time limits. `cargo run` builds without the optimiser, and the members then run slower.
const SLOWDOWN: u64 = if cfg!(debug_assertions) { 5 } else { 1 };

pub(crate) struct Demo {
    pub(crate) fleet: Fleet,
    catalogue: Vec<Entry>,
    pub(crate) show: Show,
    pub(crate) report: Report,
}

/// Phase that has begun.
pub(crate) struct Begun {
    name: &'static str,
    since: Instant,
    bytes_before: u64,
    pub(crate) limit: Duration,
}

impl Begun {
    pub(crate) fn deadline(&self) -> Instant {
        self.since + self.limit
    }
}

impl Demo {
    pub(crate) async fn start(nodes: usize, catalogue: Vec<Entry>, show: Show) -> Result<Self, Failure> {
        let bytes = catalogue.iter().map(|(key, value)| key.len() + value.len()).sum();
        let report = Report::new(nodes, catalogue.len(), bytes);
        Ok(Self { fleet: Fleet::start(nodes).await?, catalogue, show, report })
    }

    /// Runs all phases.
    pub(crate) async fn run(&mut self) -> Result<(), Failure> {
        self.join().await?;
        self.import().await?;
        self.broadcast().await?;
        self.delete().await?;
        let victims = self.kill().await?;
        self.revive(&victims).await?;
        self.work().await
    }

    async fn join(&mut self) -> Result<(), Failure> {
        let begun =
            self.begin("join", 10, "Each member starts with one address and discovers all the others through gossip.");
        for index in 1..self.fleet.members.len() {
            self.fleet.join(index)?;
        }
        self.wait(begun, checks::all_alive).await
    }

    async fn import(&mut self) -> Result<(), Failure> {
        let begun =
            self.begin("import", 12, "One member writes the catalogue. Every key is replicated to all other members.");
        let entries = self.catalogue.clone();
        for (key, value) in &entries {
            self.write(0, |handle| handle.set(Scope::Shared, key.as_bytes(), value.as_bytes()).map(drop), key)?;
        }
        let mut holdings = Holdings::default();
        self.wait(begun, move |fleet| holdings.all_held(fleet, &entries)).await
    }

    async fn broadcast(&mut self) -> Result<(), Failure> {
        let begun = self.begin(
            "broadcast",
            5,
            "One member publishes a message. The others forward it until everyone has received it.",
        );
        let sender = self.fleet.members.len() - 1;
        let handle = self.fleet.mesh(sender)?.handle();
        let message = handle
            .publish(b"demo", "hello, everybody".as_bytes())
            .map_err(|error| Failure::failed(format!("cannot broadcast: {error}")))?;
        self.wait(begun, move |fleet| checks::all_delivered(fleet, sender, message)).await
    }

    async fn delete(&mut self) -> Result<(), Failure> {
        let begun = self.begin("delete", 5, "Other members delete ten keys. The deletions propagate to every member.");
        // The deleted keys are spread over the catalogue, and deleted by members that did not write them.
        let step = self.catalogue.len() / DELETED;
        let gone: Vec<Entry> = self.catalogue.iter().step_by(step).take(DELETED).cloned().collect();
        self.catalogue.retain(|entry| !gone.contains(entry));
        let others = self.fleet.members.len() - 1;
        for (index, (key, _)) in gone.iter().enumerate() {
            self.write(1 + index % others, |handle| handle.delete(Scope::Shared, key.as_bytes()).map(drop), key)?;
        }
        self.wait(begun, move |fleet| checks::all_gone(fleet, &gone)).await
    }

    async fn kill(&mut self) -> Result<Vec<usize>, Failure> {
        let begun =
            self.begin("crash", 18, "Three members are killed. They stop responding to pings and are declared down.");
        let nodes = self.fleet.members.len();
        let victims: Vec<usize> = (1..=KILLED).map(|which| which * (nodes - 1) / (KILLED + 1) + 1).collect();
        for victim in &victims {
            self.fleet.kill(*victim);
        }
        let killed = victims.clone();
        self.wait(begun, move |fleet| checks::all_down(fleet, &killed)).await?;
        Ok(victims)
    }

    async fn revive(&mut self, victims: &[usize]) -> Result<(), Failure> {
        let begun =
            self.begin("return", 10, "The three members restart with no data, rejoin the cluster and fetch the keys.");
        for victim in victims {
            self.fleet.revive(*victim).await?;
        }
        let (entries, mut holdings) = (self.catalogue.clone(), Holdings::default());
        let check = move |fleet: &Fleet| checks::all_alive(fleet).and(holdings.all_held(fleet, &entries));
        self.wait(begun, check).await
    }

    fn write(
        &self,
        index: usize,
        write: impl FnOnce(&gossip_handle::Handle<std::net::SocketAddr>) -> Result<(), gossip_core::kv::KvError>,
        key: &str,
    ) -> Result<(), Failure> {
        let mesh = self.fleet.mesh(index)?;
        write(mesh.handle())
            .map_err(|error| Failure::input(format!("{}: cannot write the key {key:?}: {error}", mesh.name())))
    }

    pub(crate) fn begin(&mut self, name: &'static str, seconds: u64, explanation: &str) -> Begun {
        let scale = self.fleet.members.len().div_ceil(REFERENCE_NODES).max(1);
        let limit = Duration::from_secs(seconds * SLOWDOWN) * u32::try_from(scale).unwrap_or(1);
        self.show.begin(name, explanation);
        Begun { name, since: Instant::now(), bytes_before: self.fleet.bytes_sent(), limit }
    }

    /// Waits until all conditions of the phase hold, rechecking after member events. The timeout resets on progress, so
    /// a slow machine takes longer but does not fail.
    async fn wait(&mut self, begun: Begun, mut check: impl FnMut(&Fleet) -> Progress) -> Result<(), Failure> {
        let mut deadline = begun.deadline();
        let mut most_done = 0;
        loop {
            self.fleet.changed.mark_unchanged();
            let progress = check(&self.fleet);
            self.show.progress(&progress);
            if progress.done > most_done {
                most_done = progress.done;
                deadline = Instant::now() + begun.limit;
            }
            if progress.complete() || Instant::now() >= deadline {
                return self.end(&begun, &progress);
            }
            let settled = async {
                // The fleet holds the sender of this channel, so the wait ends only with a change.
                if self.fleet.changed.changed().await.is_ok() {
                    sleep(SETTLE).await;
                }
            };
            tokio::select! {
                () = settled => {}
                () = sleep_until(deadline) => {}
            }
        }
    }

    pub(crate) fn end(&mut self, begun: &Begun, progress: &Progress) -> Result<(), Failure> {
        let phase = PhaseReport {
            name: begun.name,
            seconds: begun.since.elapsed().as_secs_f64(),
            bytes: self.fleet.bytes_sent() - begun.bytes_before,
            done: progress.done,
            total: progress.total,
            missing: progress.missing.clone(),
        };
        self.show.end(&phase);
        self.report.phases.push(phase);
        if progress.complete() {
            return Ok(());
        }
        let (name, limit) = (begun.name, begun.limit.as_secs());
        Err(Failure::failed(format!("phase `{name}` did not finish within {limit} s: {}", named(&progress.missing)))
            .hint("if the machine is busy, use fewer --nodes"))
    }
}

/// Lists the first few items, and the number of the others.
fn named(missing: &[String]) -> String {
    const SHOWN: usize = 8;
    let first = missing.iter().take(SHOWN).cloned().collect::<Vec<_>>().join("; ");
    match missing.len().saturating_sub(SHOWN) {
        0 => first,
        more => format!("{first}; and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_of_what_is_missing_is_cut() {
        let missing: Vec<String> = (0..10).map(|i| format!("n{i}")).collect();
        assert!(named(&missing).ends_with("n7; and 2 more"));
        assert_eq!(named(&missing[..1]), "n0");
    }
}
