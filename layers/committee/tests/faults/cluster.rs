//! A simulated committee whose disks lose unsynced writes, and the invariants that it must maintain.
//!
//! Its members are plain nodes with a [`Committee`], because a full member's committee always runs the registry. These
//! checks need [`Chain`] instead, whose state reflects every command and their order.

#[path = "../../../../sim/tests/seeds.rs"]
mod seeds;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_committee::{Answer, Committee, Faults, Machine, Moment, News, Put, Reader, Ticket, Write};
use gossip_core::{Config, Instant, KeyPair, NodeId};
use gossip_sim::internal::world::{Application, World};

pub(crate) use self::seeds::seeds;

/// The key pair of a member. The first byte of its id is odd if its number is.
fn key_pair(member: usize) -> KeyPair {
    let mut keys =
        (0..=u8::MAX).map(|attempt| KeyPair::new(&[member as u8 + 1, attempt].repeat(16).try_into().expect("32")));
    keys.find(|key| usize::from(key.id().as_bytes()[0]) % 2 == member % 2).expect("half of all ids are odd")
}

/// Counts commands, and hashes them one after the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Chain {
    pub(crate) count: u64,
    pub(crate) hash: u64,
}

/// A command that was applied, and the state after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) command: u64,
    pub(crate) after: Chain,
    pub(crate) moment: Moment,
}

impl Machine for Chain {
    type Answer = Link;
    type Event = Link;

    fn advance(&mut self, _: Moment, _: &mut Vec<Link>) {}

    fn apply(&mut self, moment: Moment, _: NodeId, command: &[u8], events: &mut Vec<Link>) -> Link {
        let command = Reader::new(command).fixed().expect("the test sends numbers");
        self.count += 1;
        self.hash = (self.hash ^ command).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23);
        let link = Link { command, after: *self, moment };
        events.push(link);
        link
    }

    fn query(&self, command: &[u8]) -> Option<Link> {
        Some(Link { command: Reader::new(command).fixed()?, after: *self, moment: Moment::default() })
    }

    fn deadline(&self) -> Option<u64> {
        None
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.put_fixed(self.count);
        out.put_fixed(self.hash);
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self { count: reader.fixed()?, hash: reader.fixed()? })
    }
}

/// A disk with a cache: what was not synced may be lost.
#[derive(Clone, Debug, Default)]
struct Disk {
    synced: Vec<u8>,
    cached: Vec<Write>,
}

impl Disk {
    fn sync(&mut self, number: u64) {
        while self.cached.first().is_some_and(|write| write.number <= number) {
            let write = self.cached.remove(0);
            if write.replace {
                self.synced.clear();
            }
            self.synced.extend(write.bytes);
        }
    }
}

/// The alarm at which the writes up to this number are synced.
pub(crate) struct Synced(u64);

pub(crate) struct Cluster {
    pub(crate) world: World<Synced, Committee<Chain>>,
    disks: BTreeMap<usize, Disk>,
    /// The one truth: the commands by their place. One is missing while only members that have crashed had reported it.
    ledger: BTreeMap<u64, Link>,
    commands: BTreeSet<u64>,
    /// How many commands each running member has applied.
    pub(crate) applied: BTreeMap<usize, u64>,
    /// How many of them were in the last state that it took over.
    restored: BTreeMap<usize, u64>,
    /// When each command was answered where it was asked for.
    pub(crate) answered: BTreeMap<u64, Instant>,
    asked: u64,
    /// The commands without an answer, by the member, its generation, and the ticket.
    tickets: BTreeMap<(usize, u64, Ticket), u64>,
    /// The reads without an answer, likewise, and the number of commands that any member knew when they began.
    reads: BTreeMap<(usize, u64, Ticket), u64>,
    /// The states that reads have shown, by their number of commands.
    shown: BTreeMap<u64, Chain>,
    pub(crate) syncs: u64,
    faults: Faults,
    /// The first members lie. Whatever they report does not count.
    pub(crate) liars: usize,
}

impl Cluster {
    /// Starts members 0 to `members` - 1. The first `seats` of them form the committee.
    pub(crate) fn new(seed: u64, members: usize, seats: usize) -> Self {
        Self::with_faults(seed, members, seats, Faults::Crashes)
    }

    /// As [`Self::new`], for a committee that tolerates these faults.
    pub(crate) fn with_faults(seed: u64, members: usize, seats: usize, faults: Faults) -> Self {
        let mut world = World::new(seed);
        if faults == Faults::Lies {
            world.ids = |member| key_pair(member).id();
        }
        let mut cluster = Self {
            world,
            disks: BTreeMap::new(),
            ledger: BTreeMap::new(),
            commands: BTreeSet::new(),
            applied: BTreeMap::new(),
            restored: BTreeMap::new(),
            answered: BTreeMap::new(),
            asked: 0,
            tickets: BTreeMap::new(),
            reads: BTreeMap::new(),
            shown: BTreeMap::new(),
            syncs: 0,
            faults,
            liars: 0,
        };
        (0..members).for_each(|member| cluster.start(member));
        cluster.run(Duration::from_secs(3));
        let ids: Vec<NodeId> = (0..seats).map(|member| cluster.world.id(member)).collect();
        let founded = cluster.world.with(0, |committee, node, now| committee.found(node, now, &ids, faults));
        founded.expect("the first member runs").expect("there is no committee");
        cluster.wait(Duration::from_secs(20), |cluster| (0..seats).all(|member| cluster.has_vote(member)));
        cluster
    }

    pub(crate) fn start(&mut self, member: usize) {
        let contact = self.world.running().into_iter().next();
        let log = self.disks.entry(member).or_default().synced.clone();
        self.world.start_layer(member, Config::lan(), contact, |node| match &log[..] {
            [] => Committee::new(node),
            log => Committee::open(node, log).expect("the log is whole"),
        });
        let key = (self.faults == Faults::Lies).then(|| key_pair(member));
        self.world.with(member, |committee, _, now| {
            if let Some(key) = key {
                committee.set_key_pair(key);
            }
            committee.follow(now, true);
        });
        self.applied.remove(&member);
        self.restored.remove(&member);
    }

    /// Ends a member. After a loss of power a random part of the last writes is missing.
    pub(crate) fn crash(&mut self, member: usize, power: bool) {
        if !self.world.crash(member) {
            return;
        }
        let disk = self.disks.entry(member).or_default();
        let kept = if power { self.world.below(disk.cached.len() + 1) } else { disk.cached.len() };
        if let Some(torn) = disk.cached.get(kept).filter(|write| !write.replace).cloned() {
            let len = self.world.below(torn.bytes.len() + 1);
            disk.cached[kept].bytes.truncate(len);
            disk.cached.truncate(kept + 1);
        } else {
            disk.cached.truncate(kept);
        }
        disk.sync(u64::MAX);
    }

    /// Loses the disk of a member that does not run.
    pub(crate) fn wipe(&mut self, member: usize) {
        self.disks.remove(&member);
    }

    pub(crate) fn has_vote(&mut self, member: usize) -> bool {
        self.world.with(member, |committee, _, _| committee.has_vote()).unwrap_or(false)
    }

    /// Has a member ask for the next command. Returns the command if the member took it.
    pub(crate) fn ask(&mut self, member: usize) -> Option<u64> {
        self.asked += 1;
        let command = self.asked;
        let asked =
            self.world.with(member, |committee, node, now| committee.ask_for(node, now, &command.to_le_bytes()));
        let ticket = asked?.ok()?;
        self.tickets.insert((member, self.world.generation(member), ticket), command);
        Some(command)
    }

    /// Has a member read the state. The answer must contain every command that any member has reported or read by now.
    pub(crate) fn read(&mut self, member: usize) {
        self.asked += 1;
        let command = self.asked.to_le_bytes();
        let floor = self.decided().max(self.shown.last_key_value().map_or(0, |(count, _)| *count));
        if let Some(Ok(ticket)) = self.world.with(member, |committee, node, now| committee.read(node, now, &command)) {
            self.reads.insert((member, self.world.generation(member), ticket), floor);
        }
    }

    fn check_read(&mut self, member: usize, floor: u64, state: Chain) {
        assert!(state.count >= floor, "{member} has read {state:?} after command {floor}");
        let truth = self.ledger.get(&state.count).map_or(state, |link| link.after);
        assert_eq!(*self.shown.entry(state.count).or_insert(truth), state, "{member} has another decision");
    }

    fn apply(&mut self, member: usize, link: Link) {
        let before = self.applied.get(&member).copied();
        // The state that a member took over may be ahead of its news.
        let is_in_state = self.restored.get(&member).is_some_and(|restored| link.after.count <= *restored);
        if !is_in_state {
            assert!(before.is_none_or(|before| before + 1 == link.after.count), "{member} skips or repeats: {link:?}");
            self.applied.insert(member, link.after.count);
        }
        let shown = self.shown.get(&link.after.count);
        assert!(shown.is_none_or(|shown| *shown == link.after), "{member} has another decision than a read");
        match self.ledger.get(&link.after.count) {
            Some(truth) => assert_eq!(*truth, link, "{member} has another decision"),
            None => {
                assert!(self.commands.insert(link.command), "decided twice: {link:?}");
                self.ledger.insert(link.after.count, link);
            }
        }
    }

    /// Number of commands that are decided.
    pub(crate) fn decided(&self) -> u64 {
        self.ledger.last_key_value().map_or(0, |(count, _)| *count)
    }
}

impl Application<Synced, Committee<Chain>> for Cluster {
    const WAIT_STEP: Duration = Duration::from_millis(5);

    fn world(&mut self) -> &mut World<Synced, Committee<Chain>> {
        &mut self.world
    }

    fn describe(&mut self) -> String {
        let members = self.world.running();
        let all = members.into_iter().map(|member| {
            let committee = self.world.with(member, |committee, node, _| {
                format!("{committee:?} {:?} live {}", committee.mode(node), node.members().live())
            });
            format!("{member}: applied {:?} {committee:?}", self.applied.get(&member))
        });
        all.collect::<Vec<_>>().join("\n")
    }

    fn handle_news(&mut self, member: usize) {
        let now = self.world.now();
        let (write, news, machine) = self
            .world
            .with(member, |committee, _, _| {
                let news: Vec<News<Chain>> = std::iter::from_fn(|| committee.take_news()).collect();
                (committee.take_write(), news, committee.machine().copied())
            })
            .expect("it has news");
        if let Some(write) = write {
            let alarm = Synced(write.number);
            self.disks.entry(member).or_default().cached.push(write);
            let took = 100 + self.world.below(2900) as u64;
            self.world.set_alarm(member, Duration::from_micros(took), alarm);
        }
        for news in news {
            if member < self.liars {
                continue;
            }
            match news {
                News::Events(_, links) => links.into_iter().for_each(|link| self.apply(member, link)),
                News::Answer { ticket, answer } => {
                    if let Some(floor) = self.reads.remove(&(member, self.world.generation(member), ticket))
                        && let Some(Answer::Machine(link)) = answer
                    {
                        self.check_read(member, floor, link.after);
                    }
                    let Some(command) = self.tickets.remove(&(member, self.world.generation(member), ticket)) else {
                        continue;
                    };
                    assert!(
                        answer.is_none_or(|answer| matches!(answer, Answer::Machine(link) if link.command == command))
                    );
                    self.answered.insert(command, now);
                }
                News::Restored => {
                    let state = machine.expect("it has a state");
                    let truth = self.ledger.get(&state.count).map(|link| link.after);
                    // The decisions after the state may have been applied already.
                    assert!(
                        state.count == 0 || truth.is_none_or(|truth| truth == state),
                        "{member} restored {state:?}"
                    );
                    self.applied.insert(member, state.count);
                    self.restored.insert(member, state.count);
                }
                _ => {}
            }
        }
    }

    fn handle_alarm(&mut self, member: usize, Synced(number): Synced) {
        self.syncs += 1;
        self.disks.entry(member).or_default().sync(number);
        self.world.with(member, |committee, node, now| committee.written(node, now, number));
    }
}
