//! A session store and a rate limiter that run for weeks within a memory budget.

use std::ops::Range;
use std::time::Duration;

use gossip_core::Instant;
use gossip_core::kv::{KvError, KvMut, Scope, WriteOptions};

use super::cluster::Cluster;
use super::log::refusal;
use super::setup::{config_with_probes, pick};
use crate::random::{Random, Stream};

const MEMBERS: usize = 4;
const ABSENT_MEMBER: usize = MEMBERS - 1;
/// The member that closes all sessions. The other writes go to random members.
const SWEEPER: usize = 0;
const MEMORY: usize = 4_000_000;

/// Each round opens a session, closes one, and counts the requests of one client.
const ROUND: Duration = Duration::from_secs(60);
const ROUNDS_PER_HOUR: u32 = 60;
const OPEN_SESSIONS: u32 = 60;
/// Number of rounds in which a write must reach each running member.
const REPAIR_ROUNDS: u32 = 15;

const SESSIONS: &str = "session/";
const RATE_TTL: Duration = Duration::from_secs(20 * 60);
const REQUESTS: i128 = 3;
/// Number of rounds after which a regular client returns. Its counter has expired by then.
const CLIENT_PERIOD: u32 = 40;

/// Four members with 4 MB each and the default `kv.tombstone_ttl`. They restart from their disks once a day.
pub struct Service {
    cluster: Cluster,
    random: Random,
    round: u32,
    /// The round from which each member serves requests and is checked.
    ready_from: [u32; MEMBERS],
    /// For each member, the number below which it has seen all sessions closed.
    closed_below: [u32; MEMBERS],
}

impl Service {
    /// Runs for some hours. One member is down during the hours of `absence`, and returns with its disk.
    ///
    /// # Errors
    /// If a write is refused or lost, a closed session is visible, or a count is wrong.
    pub fn run(seed: u64, hours: u32, absence: Range<u32>) -> Result<(), String> {
        let mut service = Self {
            cluster: Cluster::new(seed, MEMBERS, &config_with_probes(ROUND), Some(MEMORY)),
            random: Random::new(seed, Stream::Weather),
            round: 0,
            ready_from: [0; MEMBERS],
            closed_below: [0; MEMBERS],
        };
        for member in 0..MEMBERS {
            service.cluster.start(member);
            service.wait(Duration::from_secs(1));
        }

        for hour in 0..hours {
            if hour == absence.start {
                service.cluster.kill(ABSENT_MEMBER);
            } else if hour == absence.end {
                service.cluster.start(ABSENT_MEMBER);
                service.ready_from[ABSENT_MEMBER] = service.round + REPAIR_ROUNDS;
            }
            if hour % 24 == 16 {
                service.roll_out();
            }
            for _ in 0..ROUNDS_PER_HOUR {
                let result = service.play_round();
                result.map_err(|error| format!("seed {seed}, hour {hour}, round {}: {error}", service.round))?;
            }
        }
        Ok(())
    }

    fn wait(&mut self, time: Duration) {
        self.cluster.net.run_until(time, |_| false);
    }

    fn roll_out(&mut self) {
        for member in self.cluster.running() {
            let now = self.cluster.now();
            self.cluster.node(member).leave(now);
            self.wait(self.cluster.machines[member].config.membership.leave_timeout);
            self.cluster.kill(member);
            self.cluster.start(member);
            self.wait(Duration::from_secs(10));
        }
    }

    fn ready_members(&self) -> Vec<usize> {
        self.cluster.running().into_iter().filter(|member| self.ready_from[*member] <= self.round).collect()
    }

    fn play_round(&mut self) -> Result<(), String> {
        let members = self.ready_members();
        let opener = pick(&mut self.random, &members);
        self.write(opener, &session_key(self.round), |kv, key| kv.set(Scope::Shared, key, &[0; 200]))?;
        if let Some(oldest) = self.round.checked_sub(OPEN_SESSIONS) {
            self.write(SWEEPER, &session_key(oldest), |kv, key| kv.delete(Scope::Shared, key))?;
        }

        let options = WriteOptions { expires: Some(RATE_TTL), expect: None };
        for _ in 0..REQUESTS {
            let member = pick(&mut self.random, &members);
            self.write(member, &rate_key(self.round), |kv, key| {
                kv.update_with(Scope::Shared, key, &options, |content, pen| content.counter().add(pen, 1))
            })?;
            // Some requests are concurrent.
            let time = pick(&mut self.random, &[Duration::ZERO, Duration::from_millis(50)]);
            self.wait(time);
        }

        let end = Instant::ZERO + ROUND * (self.round + 1);
        self.wait(end.since(self.cluster.now()));
        for member in members {
            self.check_sessions(member)?;
            self.check_counts(member)?;
            // A driver empties the list of changes into its journal.
            self.cluster.node(member).take_changes(end);
        }
        self.round += 1;
        Ok(())
    }

    fn write<T>(
        &mut self,
        member: usize,
        key: &str,
        change: impl FnOnce(&mut KvMut<'_, u64>, &[u8]) -> Result<T, KvError>,
    ) -> Result<(), String> {
        let now = self.cluster.now();
        let node = self.cluster.node(member);
        let result = change(&mut node.kv_mut(now), key.as_bytes());
        result.map(drop).map_err(|error| format!("{key} is refused: {}", refusal(member, node, error).detail))
    }

    fn check_sessions(&mut self, member: usize) -> Result<(), String> {
        let kv = self.cluster.node(member).kv();
        let first_open = (self.round + 1).saturating_sub(OPEN_SESSIONS);
        let is_visible = |number| kv.get(Scope::Shared, session_key(number).as_bytes()).is_some();
        if self.round >= REPAIR_ROUNDS && !is_visible(first_open) {
            return Err(format!("m{member} is missing the open {}", session_key(first_open)));
        }

        let closed_below = self.closed_below[member].max(first_open.saturating_sub(REPAIR_ROUNDS));
        let oldest = kv.prefix(Scope::Shared, SESSIONS.as_bytes()).next();
        if let Some(closed) = oldest.filter(|oldest| oldest.key < session_key(closed_below).as_bytes()) {
            return Err(format!("m{member} shows the closed {}", closed.key.escape_ascii()));
        }
        self.closed_below[member] = (closed_below..first_open).find(|number| is_visible(*number)).unwrap_or(first_open);
        Ok(())
    }

    /// Checks each counter once before its expiry, and once after it.
    fn check_counts(&mut self, member: usize) -> Result<(), String> {
        for (age, expected) in [(REPAIR_ROUNDS, REQUESTS), (CLIENT_PERIOD - 1, 0)] {
            let Some(key) = self.round.checked_sub(age).map(rate_key) else { continue };
            let content = self.cluster.node(member).kv().content(Scope::Shared, key.as_bytes());
            let count = content.map_or(0, |mut content| content.counter().get());
            if count != expected {
                return Err(format!("m{member} counts {count} in {key}, instead of {expected}"));
            }
        }
        Ok(())
    }
}

fn session_key(round: u32) -> String {
    format!("{SESSIONS}{round:08}")
}

/// Every second client is a regular one. The others never return.
fn rate_key(round: u32) -> String {
    format!("rate/{}", if round.is_multiple_of(2) { round % CLIENT_PERIOD } else { round })
}
