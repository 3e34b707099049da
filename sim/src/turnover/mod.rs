//! Simulates months of continuous churn, in which short-lived members write and all long-lived members are replaced.
//!
//! Each short-lived member (a *job*) joins under an old or a new name, sets a key, increments a counter, and leaves or
//! is killed. Most do not wait for the initial key sync. The long-lived members (*servers*) delete the keys, and are
//! partitioned from each other for days. Some jobs and servers are killed with a write that exists only on their disk.
//! That disk returns within 20 days, and then once more as a clone.

pub(crate) mod net;
mod oracle;

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use gossip_core::internal::NodeExt as _;
use gossip_core::{Config, Identity, Instant, Node, NodeId, Status};

use self::net::{Host, Net};
use self::oracle::Oracle;
use crate::random::{Random, Stream};

const DAY: Duration = Duration::from_secs(24 * 3600);
const ABSENCE: Duration = Duration::from_secs(20 * 24 * 3600);
/// Number of probe intervals after which a wait fails.
const TIMEOUT_INTERVALS: u32 = 500;
const SERVERS: usize = 4;
const KEYS: u8 = 8;

type Checked<T = ()> = Result<T, Box<dyn Error>>;

/// The costs that must stop growing.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Costs {
    /// Bytes of a server's snapshot.
    pub disk: usize,
    /// Bytes that a new member receives until it has all keys.
    pub join: usize,
}

#[derive(Debug)]
struct Disk {
    id: NodeId,
    snapshot: Vec<u8>,
    is_clone: bool,
}

/// A cluster under endless churn.
#[derive(Debug)]
pub struct Turnover {
    config: Config,
    interval: Duration,
    random: Random,
    net: Net,
    oracle: Oracle,
    /// The addresses of the servers, the oldest first.
    servers: Vec<u64>,
    /// The number of starts. It is also the address of the last one.
    starts: u64,
    /// The disks that are away, by the time of their return and their last address.
    disks: BTreeMap<(Instant, u64), Disk>,
    heals_at: Option<Instant>,
}

impl Turnover {
    /// Starts the servers. One job will start in each `interval`.
    ///
    /// # Errors
    /// If the configuration is invalid.
    pub fn new(config: Config, interval: Duration, seed: u64) -> Checked<Self> {
        let mut run = Self {
            config,
            interval,
            random: Random::new(seed, Stream::Members),
            net: Net::new(seed),
            oracle: Oracle::default(),
            servers: Vec::new(),
            starts: 0,
            disks: BTreeMap::new(),
            heals_at: None,
        };
        let first = run.start(run.new_name())?;
        run.servers.push(first);
        for _ in 1..SERVERS {
            run.add_server()?;
        }
        Ok(run)
    }

    /// Runs `jobs` more jobs, then replaces a server and returns it, so that a test can measure its memory.
    ///
    /// # Errors
    /// If a write is refused or lost, a count is wrong, a deleted value returns, or members do not converge.
    pub fn run(&mut self, jobs: usize) -> Checked<(Costs, Node<u64>)> {
        for _ in 0..jobs {
            let next = self.net.now + self.interval;
            self.step().map_err(|error| format!("after {} starts: {error}", self.starts))?;
            self.net.run_until(next.since(self.net.now), |_| false);
        }
        self.heal()?;
        let join = self.add_server()?;
        let oldest = self.net.hosts.remove(&self.servers.remove(0)).ok_or("a server is missing")?.node;
        Ok((Costs { disk: oldest.snapshot().to_vec().len(), join }, oldest))
    }

    fn step(&mut self) -> Checked {
        let daily = self.interval.div_duration_f64(DAY);
        if self.heals_at.is_some_and(|at| at <= self.net.now) {
            self.heal()?;
        } else if self.heals_at.is_none() && self.random.chance(daily / 8.0) {
            self.heal()?;
            self.heals_at = Some(self.net.now + self.random.between(Duration::ZERO, 3 * DAY));
            let count = 1 + self.random.below(2);
            for index in self.random.choose((0..SERVERS).collect(), count) {
                self.net.host(self.servers[index]).side = 1;
            }
        } else if self.heals_at.is_none() && self.random.chance(daily / 4.0) {
            self.add_server()?;
            let oldest = self.servers.remove(0);
            self.kill_with_disk(oldest, ABSENCE)?;
        }
        while let Some(due) = self.disks.first_entry().filter(|disk| disk.key().0 <= self.net.now) {
            let disk = due.remove();
            self.bring_back(disk)?;
        }

        let server = self.servers[self.random.below(SERVERS)];
        let key = self.random.below(KEYS.into()) as u8;
        let now = self.net.now;
        self.oracle.delete(&mut self.net.host(server).node, now, key)?;
        if self.random.chance(0.05) {
            self.write(server, key)?;
        }
        self.run_job(server, self.starts as u8 % KEYS, daily)
    }

    fn run_job(&mut self, contact: u64, key: u8, daily: f64) -> Checked {
        let has_old_name = self.random.chance(0.5);
        let id = if has_old_name { NodeId::from_name(&format!("job {key}")) } else { self.new_name() };
        let job = self.start(id)?;
        self.join(job, contact)?;
        if self.random.chance(4.0 * daily) {
            self.converge(job)?;
        }
        self.write(job, key)?;
        self.net.run_until(4 * self.config.kv.push_interval, |_| false);
        let now = self.net.now;
        self.net.host(job).node.hand_over(now);
        self.wait("a write is not confirmed", |net| net.node(job).unconfirmed().writes == 0)?;

        if self.random.chance(daily) {
            let absence = self.random.between(Duration::ZERO, ABSENCE);
            self.kill_with_disk(job, absence)?;
        } else if self.random.chance(0.1) {
            self.net.hosts.remove(&job);
        } else {
            self.leave(job, contact);
        }
        Ok(())
    }

    fn write(&mut self, addr: u64, key: u8) -> Checked {
        let now = self.net.now;
        Ok(self.oracle.write(&mut self.net.host(addr).node, now, key)?)
    }

    fn kill_with_disk(&mut self, addr: u64, absence: Duration) -> Checked {
        // Nobody else holds a value of this key, so the unsent write replaces none.
        self.write(addr, KEYS)?;
        let node = self.net.hosts.remove(&addr).ok_or("a host is missing")?.node;
        let disk = Disk { id: node.identity().id, snapshot: node.snapshot().to_vec(), is_clone: false };
        self.disks.insert((self.net.now + absence, addr), disk);
        Ok(())
    }

    fn bring_back(&mut self, disk: Disk) -> Checked {
        let addr = self.start(disk.id)?;
        let now = self.net.now;
        self.net.host(addr).node.restore(now, &disk.snapshot)?;
        self.write(addr, 0)?;
        let contact = self.servers[self.random.below(SERVERS)];
        self.join(addr, contact)?;
        self.converge(addr)?;

        let now = self.net.now;
        self.oracle.delete(&mut self.net.host(contact).node, now, KEYS)?;
        self.leave(addr, contact);
        if !disk.is_clone {
            self.disks.insert((now + 2 * DAY, addr), Disk { is_clone: true, ..disk });
        }
        Ok(())
    }

    fn new_name(&self) -> NodeId {
        NodeId::from_name(&self.starts.to_string())
    }

    fn start(&mut self, id: NodeId) -> Checked<u64> {
        self.starts += 1;
        let unix_ms = 1_800_000_000_000 + self.net.now.as_micros() / 1000;
        let me = Identity::new(id, unix_ms);
        let mut node = Node::new(me, self.starts, self.config.clone(), self.random.seed(), self.net.now)?;
        node.handle_wall_clock(self.net.now, unix_ms);
        self.net.hosts.insert(self.starts, Box::new(Host::new(node)));
        Ok(self.starts)
    }

    fn join(&mut self, addr: u64, contact: u64) -> Checked {
        let now = self.net.now;
        self.net.host(addr).side = self.net.host(contact).side;
        self.net.host(addr).node.join_once(now, contact)?;
        let is_live = |net: &Net, at, of| status(net, at, of).is_some_and(Status::is_live);
        self.wait("a join fails", |net| is_live(net, addr, contact) && is_live(net, contact, addr))
    }

    fn leave(&mut self, addr: u64, contact: u64) {
        let now = self.net.now;
        // It would download the whole store while it waits for a killed member, which takes most of the time of a run.
        self.net.host(addr).max_len = 256;
        self.net.host(addr).node.leave(now);
        let time = self.config.membership.leave_timeout;
        self.net.run_until(time, |net| status(net, contact, addr) == Some(Status::Left));
        self.net.hosts.remove(&addr);
    }

    /// Returns the bytes of its join.
    fn add_server(&mut self) -> Checked<usize> {
        let addr = self.start(self.new_name())?;
        self.join(addr, self.servers[0])?;
        self.converge(addr)?;
        self.servers.push(addr);
        Ok(self.net.host(addr).received_bytes)
    }

    /// Ends a partition, and checks all servers. Members that have forgotten each other need a join.
    fn heal(&mut self) -> Checked {
        self.heals_at = None;
        self.net.hosts.values_mut().for_each(|host| host.side = 0);
        for index in 1..SERVERS {
            self.join(self.servers[index], self.servers[0])?;
        }
        self.converge(self.servers[0])?;
        let disks = self.disks.values().filter(|disk| !disk.is_clone).count();
        Ok(self.servers.iter().try_for_each(|server| self.oracle.check(self.net.node(*server), disks))?)
    }

    /// Waits until all hosts on this host's side of the partition hold the same data.
    fn converge(&mut self, addr: u64) -> Checked {
        self.wait("the stores differ", |net| {
            let one = &net.hosts[&addr];
            let mut others = net.hosts.values().filter(|host| host.side == one.side);
            others.all(|host| host.node.kv().fingerprint() == one.node.kv().fingerprint())
        })
    }

    fn wait(&mut self, failure: &str, holds: impl Fn(&Net) -> bool) -> Checked {
        if self.net.run_until(TIMEOUT_INTERVALS * self.config.membership.probe_interval, holds) {
            Ok(())
        } else {
            Err(failure.into())
        }
    }
}

/// Returns the status that one node sees for the present run of another.
fn status(net: &Net, at: u64, of: u64) -> Option<Status> {
    let Identity { id, generation } = net.node(of).identity();
    net.node(at).members().get(id).filter(|member| member.generation == generation).map(|member| member.status)
}
