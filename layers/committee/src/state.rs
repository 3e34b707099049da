//! The replicated state: the seats (validator set), each member's last decided command for deduplication, and the
//! application's state machine.

use std::collections::BTreeMap;

use gossip_core::NodeId;
use siphasher::sip::SipHasher13;

use crate::machine::{Machine, Moment};
use crate::proof::Proof;
use crate::signing::{Faults, Signing, strip_signature};
use crate::wire::batch::Batch;
use crate::wire::bytes::{Put, Reader};
use crate::wire::context::SeatIndex;

/// Maximum number of seats that a committee is meant to have.
pub const MAX_SEATS: usize = 13;
/// Maximum number of members whose command numbers are tracked. The least recently active are evicted.
const MAX_CLIENTS: usize = 4096;

/// Tags that identify a command's kind in its first byte.
const TAG_MACHINE: u8 = 0;
const TAG_RECONFIGURE: u8 = 1;
const TAG_SEAT_REQUEST: u8 = 2;
const TAG_EVIDENCE: u8 = 3;
/// Has no effect. Stored logs contain it, and 0.1.8 submits it.
const TAG_LARGE_BATCHES: u8 = 4;
/// Marks support for the extension at the end of a seat request, and follows the machine in an extended state.
const EXTENDED: u8 = 1;
/// Interval in heights between common snapshots, before the extension.
pub(crate) const COMMON_SNAPSHOT_INTERVAL: u64 = 64;
/// Fixed weight of a decision, in addition to the size of its commands.
const DECISION_WEIGHT: usize = 1024;
/// Maximum number of proofs that are kept.
const MAX_PROOFS: usize = 64;

/// A member with a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seat {
    /// The member.
    pub id: NodeId,
    /// The generation in which its log was created. A member that has lost its log has a different one, and cannot
    /// vote.
    pub born: u64,
}

/// Deduplication state for one member's decided commands.
#[derive(Clone, Copy, Debug, Default)]
struct ClientSession {
    generation: u64,
    /// The number of the last decided command.
    last: u64,
    /// The decided time of that command.
    clock: u64,
}

impl ClientSession {
    fn hash(self, id: NodeId) -> u64 {
        hash(id, [self.generation, self.last, self.clock])
    }
}

fn hash(id: NodeId, numbers: [u64; 3]) -> u64 {
    SipHasher13::new_with_key(id.as_bytes()).hash(numbers.map(u64::to_be_bytes).as_flattened())
}

/// The result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer<A> {
    /// The machine's answer.
    Machine(A),
    /// The command concerned the committee's membership.
    Roster,
    /// The committee does not recognise the command.
    Invalid,
}

/// A command that a decision applied.
pub(crate) struct Applied<A> {
    pub(crate) from: NodeId,
    pub(crate) generation: u64,
    pub(crate) number: u64,
    pub(crate) answer: Answer<A>,
}

/// The state after a decision.
#[derive(Clone, Debug)]
pub(crate) struct State<M> {
    /// The committee's unique id.
    pub(crate) committee: u64,
    pub(crate) faults: Faults,
    pub(crate) now: Moment,
    /// The member that proposes next.
    pub(crate) leader: NodeId,
    /// The target membership.
    pub(crate) wanted: Vec<NodeId>,
    pub(crate) seats: Vec<Seat>,
    /// The height at which the validator set changed last.
    pub(crate) changed: u64,
    clients: BTreeMap<NodeId, ClientSession>,
    /// The sum of the hashes of `clients`, for [`Self::digest`].
    clients_sum: u64,
    /// Proofs of equivocation, at most one per member.
    pub(crate) proofs: Vec<Proof>,
    pub(crate) machine: M,
    /// Once the state is extended: the weight of the decisions since the last common state.
    extension: Option<u64>,
}

impl<M: Machine> State<M> {
    /// The state of a new committee with a single seat.
    pub(crate) fn found(committee: u64, faults: Faults, founder: Seat, wanted: Vec<NodeId>) -> Self {
        Self {
            committee,
            faults,
            now: Moment::default(),
            leader: founder.id,
            wanted,
            seats: vec![founder],
            changed: 0,
            clients: BTreeMap::new(),
            clients_sum: 0,
            proofs: Vec::new(),
            machine: M::default(),
            extension: None,
        }
    }

    pub(crate) fn is_extended(&self) -> bool {
        self.extension.is_some()
    }

    /// Whether a batch of this length would be the first to need the extension.
    pub(crate) fn needs_extension(&self, len: usize) -> bool {
        !self.is_extended() && self.machine.needs_extension(len)
    }

    /// Returns whether all seats snapshot this state in Byzantine mode. Only snapshots at the same height can be
    /// compared.
    pub(crate) fn is_common(&self) -> bool {
        self.changed == self.now.height
            || self.extension.map_or(self.now.height.is_multiple_of(COMMON_SNAPSHOT_INTERVAL), |it| it == 0)
    }

    /// Returns the next command number accepted from a member, or `None` if it has a newer generation.
    pub(crate) fn next_command_number(&self, from: NodeId, generation: u64) -> Option<u64> {
        match self.clients.get(&from) {
            Some(client) if client.generation > generation => None,
            Some(client) if client.generation == generation => Some(client.last + 1),
            _ => Some(1),
        }
    }

    /// The generation of a member whose commands were decided last.
    pub(crate) fn generation(&self, from: NodeId) -> Option<u64> {
        self.clients.get(&from).map(|client| client.generation)
    }

    /// Returns a seat's index.
    pub(crate) fn seat_index(&self, seat: Seat) -> Option<SeatIndex> {
        self.seats.iter().position(|other| *other == seat).map(|index| SeatIndex(index as u8))
    }

    /// The proposer of the next decision.
    pub(crate) fn first_proposer(&self) -> SeatIndex {
        SeatIndex(self.seats.iter().position(|seat| seat.id == self.leader).unwrap_or(0) as u8)
    }

    /// Applies a decision. Commands that are decided already are skipped.
    pub(crate) fn apply(&mut self, batch: &Batch, events: &mut Vec<M::Event>) -> Vec<Applied<M::Answer>> {
        self.now.height += 1;
        self.now.clock = self.now.clock.saturating_add(batch.elapsed);
        self.leader = batch.by;
        if let Some(weight) = &mut self.extension {
            *weight += (batch.len() + DECISION_WEIGHT) as u64;
            if *weight >= (self.machine.size() as u64).max(COMMON_SNAPSHOT_INTERVAL * DECISION_WEIGHT as u64) {
                *weight = 0;
            }
        } else if batch.extends {
            self.extension = Some(0);
            self.machine.extend();
        }
        self.machine.advance(self.now, events);
        let mut applied = Vec::new();
        for commands in &batch.commands {
            let (from, generation) = (commands.from, commands.generation);
            for (number, command) in (commands.first..).zip(&commands.list) {
                if self.next_command_number(from, generation) != Some(number) {
                    continue;
                }
                self.evict_idle_client(from);
                self.set_client(from, Some(ClientSession { generation, last: number, clock: self.now.clock }));
                let answer = self.command(from, command, events);
                applied.push(Applied { from, generation, number, answer });
            }
        }
        applied
    }

    fn set_client(&mut self, id: NodeId, client: Option<ClientSession>) {
        let old = match client {
            Some(client) => self.clients.insert(id, client),
            None => self.clients.remove(&id),
        };
        let hash = |client: Option<ClientSession>| client.map_or(0, |client| client.hash(id));
        self.clients_sum = self.clients_sum.wrapping_sub(hash(old)).wrapping_add(hash(client));
    }

    /// Returns a digest that distinguishes two histories of the same length. It is never 0.
    ///
    /// It covers the decided time, and the number and time of each member's last command. A member never reuses a
    /// command number within a generation, so the digest needs no extra field and can be computed for states of all
    /// versions.
    pub(crate) fn digest(&self) -> u64 {
        hash(self.leader, [self.now.clock, self.changed, self.clients_sum]).max(1)
    }

    /// Returns whether this state could be a successor of `earlier`: its clock is not behind, and it includes all of
    /// the earlier commands.
    pub(crate) fn may_follow(&self, earlier: &Self) -> bool {
        let position = |client: &ClientSession| (client.generation, client.last);
        let has_all = |(id, old)| self.clients.get(id).is_some_and(|new| position(new) >= position(old));
        let may_have_evicted = self.clients.len() >= MAX_CLIENTS;
        self.now.clock >= earlier.now.clock && (may_have_evicted || earlier.clients.iter().all(has_all))
    }

    /// Whether no command was decided since the founding.
    pub(crate) fn is_new(&self) -> bool {
        self.clients.is_empty()
    }

    /// Initialises a new state with `machine`, starting after `height`.
    pub(crate) fn begin_with(&mut self, machine: M, height: u64) {
        self.machine = machine;
        self.now.height = height;
        self.changed = height;
        if self.needs_extension(0) {
            self.extension = Some(0);
            self.machine.extend();
        }
    }

    fn evict_idle_client(&mut self, from: NodeId) {
        if self.clients.len() >= MAX_CLIENTS && !self.clients.contains_key(&from) {
            let idle = self.clients.iter().min_by_key(|(id, client)| (client.clock, **id)).map(|(id, _)| *id);
            idle.into_iter().for_each(|id| self.set_client(id, None));
        }
    }

    fn command(&mut self, from: NodeId, signed: &[u8], events: &mut Vec<M::Event>) -> Answer<M::Answer> {
        let Some(command) = strip_signature(self.faults, signed) else { return Answer::Invalid };
        let mut reader = Reader::new(command);
        match reader.byte() {
            Some(TAG_MACHINE) => return Answer::Machine(self.machine.apply(self.now, from, &command[1..], events)),
            Some(TAG_RECONFIGURE) => {
                let Some(wanted) = read_wanted(&mut reader) else { return Answer::Invalid };
                self.wanted = wanted;
            }
            Some(TAG_SEAT_REQUEST) if self.wanted.contains(&from) => {
                let Some(born) = reader.integer() else { return Answer::Invalid };
                // Stored logs may contain such a request, and must replay to the same seats.
                if self.is_extended() && reader.byte() != Some(EXTENDED) {
                    return Answer::Invalid;
                }
                match self.seats.iter_mut().find(|seat| seat.id == from) {
                    Some(seat) => seat.born = born,
                    None => {
                        let old = self.seats.iter().position(|seat| !self.wanted.contains(&seat.id));
                        old.filter(|_| self.seats.len() >= 2 * MAX_SEATS).map(|old| self.seats.remove(old));
                        self.seats.push(Seat { id: from, born });
                    }
                }
            }
            Some(TAG_SEAT_REQUEST) => return Answer::Roster,
            Some(TAG_EVIDENCE) => {
                let signing = Signing { faults: self.faults, committee: self.committee, key: None };
                let proof = Proof::read(&mut reader)
                    .filter(|proof| proof.is_valid(&signing) && self.needs_proof_against(proof.by));
                self.proofs.extend(proof);
                return Answer::Roster;
            }
            Some(TAG_LARGE_BATCHES) => return Answer::Roster,
            _ => return Answer::Invalid,
        }
        self.changed = self.now.height;
        // Outgoing seats remain until all incoming ones have joined.
        if self.wanted.iter().all(|id| self.seats.iter().any(|seat| seat.id == *id)) {
            self.seats.retain(|seat| self.wanted.contains(&seat.id));
        }
        Answer::Roster
    }

    /// Whether a proof against this member would be the first one.
    pub(crate) fn needs_proof_against(&self, liar: NodeId) -> bool {
        let has_seat = self.seats.iter().any(|seat| seat.id == liar);
        has_seat && self.proofs.len() < MAX_PROOFS && self.proofs.iter().all(|proof| proof.by != liar)
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.machine.size() + DECISION_WEIGHT);
        self.write(&mut bytes);
        bytes
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.put_fixed(self.committee);
        self.faults.write(out);
        [self.now.height, self.now.clock, self.changed].into_iter().for_each(|field| out.put_integer(field));
        out.put_node(self.leader);
        write_wanted(&self.wanted, out);
        out.put_integer(self.seats.len() as u64);
        for seat in &self.seats {
            out.put_node(seat.id);
            out.put_integer(seat.born);
        }
        out.put_integer(self.clients.len() as u64);
        for (id, client) in &self.clients {
            out.put_node(*id);
            [client.generation, client.last, client.clock].into_iter().for_each(|field| out.put_integer(field));
        }
        out.put_integer(self.proofs.len() as u64);
        self.proofs.iter().for_each(|proof| proof.write(out));
        self.machine.write(out);
        if let Some(weight) = self.extension {
            out.push(EXTENDED);
            out.put_integer(weight);
        }
    }

    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let reader = &mut Reader::new(bytes);
        let (committee, faults) = (reader.fixed()?, Faults::read(reader)?);
        let now = Moment { height: reader.counter()?, clock: reader.integer()? };
        let (changed, leader, wanted) = (reader.integer()?, reader.node()?, read_wanted(reader)?);
        let count = reader.count(17)?;
        let seats = (0..count).map(|_| Some(Seat { id: reader.node()?, born: reader.integer()? }));
        let seats = seats.collect::<Option<Vec<_>>>().filter(|seats| (1..=2 * MAX_SEATS).contains(&seats.len()))?;
        let count = reader.count(19)?;
        let clients = (0..count).map(|_| {
            let id = reader.node()?;
            Some((
                id,
                ClientSession { generation: reader.integer()?, last: reader.counter()?, clock: reader.integer()? },
            ))
        });
        let clients = clients.collect::<Option<BTreeMap<_, _>>>()?;
        let proofs = (0..reader.count(16)?).map(|_| Proof::read(reader)).collect::<Option<Vec<_>>>()?;
        let mut machine = M::read(reader)?;
        let extension = match reader.byte() {
            None => None,
            Some(EXTENDED) => Some(reader.counter()?),
            Some(_) => return None,
        };
        if extension.is_some() {
            machine.extend();
        }
        reader.is_empty().then_some(Self {
            committee,
            faults,
            now,
            leader,
            wanted,
            seats,
            changed,
            clients_sum: clients.iter().fold(0, |sum, (id, client)| sum.wrapping_add(client.hash(*id))),
            clients,
            proofs,
            machine,
            extension,
        })
    }
}

/// Encodes a command for the state machine.
pub(crate) fn machine_command(command: &[u8]) -> Vec<u8> {
    [&[TAG_MACHINE], command].concat()
}

/// Encodes a command that sets the target membership.
pub(crate) fn reconfigure_command(wanted: &[NodeId]) -> Vec<u8> {
    let mut command = vec![TAG_RECONFIGURE];
    write_wanted(wanted, &mut command);
    command
}

/// Encodes a request for a seat from a member whose log was created in generation `born`.
pub(crate) fn seat_request_command(born: u64) -> Vec<u8> {
    let mut command = vec![TAG_SEAT_REQUEST];
    command.put_integer(born);
    command.push(EXTENDED);
    command
}

/// Encodes a command that submits a proof of equivocation.
pub(crate) fn evidence_command(proof: &Proof) -> Vec<u8> {
    let mut command = vec![TAG_EVIDENCE];
    proof.write(&mut command);
    command
}

fn write_wanted(wanted: &[NodeId], out: &mut Vec<u8>) {
    out.put_integer(wanted.len() as u64);
    wanted.iter().for_each(|id| out.put_node(*id));
}

fn read_wanted(reader: &mut Reader<'_>) -> Option<Vec<NodeId>> {
    let count = reader.count(16).filter(|count| (1..=MAX_SEATS).contains(count))?;
    let wanted = (0..count).map(|_| reader.node()).collect::<Option<Vec<_>>>()?;
    let is_distinct = wanted.iter().enumerate().all(|(index, id)| !wanted[..index].contains(id));
    is_distinct.then_some(wanted)
}
