//! A full member with a simulated disk, and an application that responds immediately.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU32;

use gossip_committee::Answer;
use gossip_committee::registry::{ClientNews, Reply};
use gossip_core::{Instant, Node, NodeId};
use gossip_member::reach::ConnectionResult;
use gossip_member::{
    Declared, Growth, InboxMessage, Member, OpenError, Output, Profile, Settings, Stored, Write, query,
};
use gossip_tasks::{News, TaskId};

use crate::network::{self, Host, Network, START};

pub(crate) const NAMES: [&str; 3] = ["a", "b", "c"];
/// The divisor applied to the retention periods of tasks and their permits.
const HASTE: NonZeroU32 = NonZeroU32::new(10_000).expect("it is not zero");
/// Maximum number of outputs at one moment. More than that means an endless loop.
const MAX_OUTPUTS: usize = 10_000;

/// How a disk treats writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disk {
    Sound,
    Full,
    Hung,
}

pub(crate) struct Machine {
    pub(crate) member: Member<u64>,
    pub(crate) stored: Stored,
    pub(crate) disk: Disk,
    pub(crate) seen: Seen,
    /// The committee that it founds with the others, unless there is one.
    declared: Option<Declared>,
    letters: Vec<InboxMessage>,
    /// Numbers of the last batches of keys and of tasks.
    last_keys: u64,
    last_tasks: u64,
    writes: VecDeque<Write>,
}

/// Things that the application was told.
#[derive(Default)]
pub(crate) struct Seen {
    /// The committee's last answer.
    pub(crate) answer: Option<Answer<Reply>>,
    /// The tasks that were submitted here and have ended.
    pub(crate) ended: Vec<TaskId>,
    /// The queries that a member has answered.
    pub(crate) answered: Vec<(u64, NodeId)>,
}

pub(crate) fn id(at: usize) -> NodeId {
    NodeId::from_name(NAMES[at])
}

/// Starts all members. With seats they found a committee.
pub(crate) fn cluster(seats: Option<usize>) -> Network<Machine> {
    let declared = seats.map(|size| Declared::Size(Growth { size, tags: BTreeMap::new() }));
    let machine = |at| Machine::open(at, declared.clone(), Stored::default(), START).expect("its disk is empty");
    Network::new((0..NAMES.len()).map(machine).collect())
}

impl Machine {
    pub(crate) fn open(at: usize, declared: Option<Declared>, stored: Stored, now: Instant) -> Result<Self, OpenError> {
        Ok(Self {
            member: open(at, declared.clone(), &stored, Vec::new(), now)?,
            disk: Disk::Sound,
            seen: Seen::default(),
            declared,
            letters: Vec::new(),
            last_keys: stored.keys.len() as u64,
            last_tasks: stored.tasks.len() as u64,
            writes: VecDeque::new(),
            stored,
        })
    }

    /// Kills the member, and starts it from its disk.
    pub(crate) fn restart(&mut self, at: usize, now: Instant) {
        let opened = open(at, self.declared.clone(), &self.stored, self.letters.clone(), now);
        self.member = opened.expect("a member can read its own disk");
        self.writes.clear();
    }

    fn take(&mut self, now: Instant, output: Output<u64>) {
        let Member { node, services } = &mut self.member;
        match output {
            Output::Write(write) => {
                assert!(self.writes.iter().all(|other| other.file() != write.file()), "two writes of one file");
                self.writes.push_back(write);
            }
            Output::WriteInbox(letters) => {
                self.letters = letters;
                services.handle_inbox_written(now, Ok(()));
            }
            Output::Lookup(name) => services.handle_resolved(node, now, &name, Ok(name.parse().into_iter().collect())),
            Output::HandedOver => node.leave(now),
            Output::Task(News::Run { id, task, .. }) => match task.priority {
                0 => services.tasks().end(node, now, id, Ok(&task.payload)),
                _ => services.tasks().progress(node, now, id, "it takes long"),
            },
            Output::Task(News::Ended(id)) => self.seen.ended.push(id),
            Output::Committee(ClientNews::Answer { answer, .. }) => self.seen.answer = answer,
            Output::Query(news) => self.take_query(now, news),
            Output::TestConnection(test) => {
                let results = [ConnectionResult::Echoed, ConnectionResult::Failed, ConnectionResult::Skipped];
                if let Some(result) = results.get(usize::from(test.token[0] % 4)) {
                    services.reach().handle_connection_test(node, now, test, *result);
                }
            }
            _ => {}
        }
    }

    fn take_query(&mut self, now: Instant, news: query::News) {
        let Member { node, services } = &mut self.member;
        match news {
            query::News::Question(question) if question.name == "none" => {
                services.queries().decline(node, now, question);
            }
            query::News::Question(question) => _ = services.queries().accept(node, now, question),
            query::News::Run(question) => {
                let output = if question.name == "fail" { Err("no".to_owned()) } else { Ok(question.data.clone()) };
                services.queries().answer(node, now, question, output);
            }
            query::News::Reply { query, from, reply: query::Reply::Answer(_) } => {
                self.seen.answered.push((query, from));
            }
            _ => {}
        }
    }

    /// Ends the oldest write in flight. Returns whether there was one.
    fn finish_write(&mut self, now: Instant) -> bool {
        let Some(write) = self.writes.pop_front() else { return false };
        let file = write.file();
        let result = if self.disk == Disk::Sound { Ok(self.store(write)) } else { Err("the disk is full".to_owned()) };
        self.member.services.handle_written(&mut self.member.node, now, file, result);
        true
    }

    fn store(&mut self, write: Write) -> u64 {
        let stored = &mut self.stored;
        match write {
            Write::Keys { batches, .. } => {
                self.last_keys += batches.len() as u64;
                stored.keys.extend(batches);
                self.last_keys
            }
            Write::Tasks { batches } => {
                self.last_tasks += batches.len() as u64;
                stored.tasks.extend(batches);
                self.last_tasks
            }
            Write::Node { cluster, is_joining, .. } => {
                (stored.cluster, stored.is_joining) = (cluster, is_joining);
                stored.node.insert(self.member.node.snapshot().to_vec()).len() as u64
            }
            Write::TaskSnapshot { pieces, covered } => {
                stored.task_snapshot = Some(pieces.concat());
                stored.tasks.drain(..stored.tasks.len() - (self.last_tasks - covered) as usize);
                0
            }
            Write::Committee { bytes, replace } => {
                let log = stored.committee.get_or_insert_default();
                log.truncate(if replace { 0 } else { log.len() });
                log.extend(bytes);
                stored.committee_synced = log.len();
                0
            }
        }
    }
}

fn open(
    at: usize,
    declared: Option<Declared>,
    stored: &Stored,
    letters: Vec<InboxMessage>,
    now: Instant,
) -> Result<Member<u64>, OpenError> {
    let tags = BTreeMap::from([("zone".to_owned(), NAMES[at].to_owned())]);
    let profile = Profile::new(NAMES[at], tags).expect("a valid name");
    let unix_ms = now.as_micros() / 1000;
    let mut settings = Settings::new(profile, unix_ms, at as u64, network::config(), unix_ms);
    settings.contacts = (0..NAMES.len()).filter(|other| *other != at).map(|other| other.to_string()).collect();
    settings.committee = declared;
    settings.inbox = Some(letters);
    settings.horizons = HASTE;
    Member::open(settings, Some(stored.clone()), [(unix_ms as u8) << 2 | at as u8; 32], now)
}

impl Host for Machine {
    fn node(&mut self) -> &mut Node<u64> {
        &mut self.member.node
    }

    fn deadline(&self) -> Option<Instant> {
        self.member.poll_timeout()
    }

    fn turn(&mut self, now: Instant) {
        if self.deadline().is_some_and(|due| due <= now) {
            self.member.handle_timeout(now);
        }
        for _ in 0..MAX_OUTPUTS {
            if let Some(output) = self.member.poll(now) {
                self.take(now, output);
            } else if self.disk == Disk::Hung || !self.finish_write(now) {
                return;
            }
        }
        panic!("a member has outputs without end");
    }
}
