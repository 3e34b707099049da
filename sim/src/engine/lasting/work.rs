//! The "working" check: writes, broadcasts and direct messages must be delivered between healthy nodes.
//!
//! The simulated application retries rejected calls and failed direct messages.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossip_core::broadcast::SendOptions;
use gossip_core::direct::DirectId;
use gossip_core::kv::Scope;
use gossip_core::{Event, Instant, Node};

use super::findings::{DIRECT, Findings, KEYS, MESSAGES, Tally};
use crate::engine::host::Host;
use crate::engine::ledger::Ledger;
use crate::engine::stage::Stage;
use crate::random::{Random, Stream};
use crate::report::Value;
use crate::scenario::Spec;
use crate::scenario::lasting::{Effect, Fault};
use crate::scenario::spec::{Kind, Work};

const TOPIC: &[u8] = b"t";
const PORT: u8 = 0;
/// Time that a member has to join after a restart or an outage. Messages are due to it from then on.
const JOIN_TIME: Duration = Duration::from_secs(15);

pub(super) struct Calls {
    healthy: Vec<usize>,
    faults: Vec<Fault>,
    join_time: Duration,
    history: Duration,
    random: Random,
    /// By serial number.
    calls: Vec<Call>,
    /// By node and kind: the calls that the node has not accepted yet.
    waiting: Vec<BTreeMap<Kind, VecDeque<usize>>>,
    /// The direct messages without an outcome, by sender and id.
    in_flight: BTreeMap<(usize, DirectId), usize>,
}

struct Call {
    kind: Kind,
    at: Duration,
    from: usize,
    /// The receiver of a direct message.
    to: Option<usize>,
    is_ordered: bool,
    /// The value or payload. It begins with the serial number.
    content: Vec<u8>,
    /// The answer to the last try.
    answer: Option<Result<(), String>>,
    /// By node: whether the message was delivered there.
    delivered: Vec<bool>,
}

impl Calls {
    pub(super) fn new(spec: &Spec, seed: u64) -> Self {
        Self {
            healthy: spec.healthy(),
            faults: spec.faults(),
            join_time: spec.scaled(JOIN_TIME),
            history: spec.config.broadcast.history,
            random: Random::new(seed, Stream::Members),
            calls: Vec::new(),
            waiting: vec![BTreeMap::new(); spec.nodes],
            in_flight: BTreeMap::new(),
        }
    }

    /// Queues a call. A direct message goes from one healthy member to another. Both must read their events: one for
    /// the outcome, the other for the message.
    pub(super) fn add(&mut self, now: Instant, from: usize, work: &Work) {
        let mut to = None;
        if work.kind == Kind::Send {
            let mut readers = self.healthy.clone();
            readers.retain(|node| !self.has(*node, Effect::Unread));
            if !readers.contains(&from) || readers.len() == 1 {
                return;
            }
            readers.retain(|node| *node != from);
            to = self.random.choose(readers, 1).pop();
        }
        let serial = self.calls.len();
        let mut content = (serial as u64).to_le_bytes().to_vec();
        content.extend(Ledger::content(work.bytes.saturating_sub(content.len()), serial as u64));
        self.waiting[from].entry(work.kind).or_default().push_back(serial);
        self.calls.push(Call {
            kind: work.kind,
            at: now.since(Instant::ZERO),
            from,
            to,
            is_ordered: work.ordered,
            content,
            answer: None,
            delivered: vec![false; self.waiting.len()],
        });
    }

    pub(super) fn has_waiting(&self, node: usize) -> bool {
        self.waiting[node].values().any(|queue| !queue.is_empty())
    }

    /// Makes a node's calls of each kind in order, up to the first refusal.
    pub(super) fn submit(&mut self, stage: &Stage, from: usize, host: &mut Host) {
        for queue in self.waiting[from].values_mut() {
            while let Some(serial) = queue.front().copied() {
                let call = &mut self.calls[serial];
                let Some(answer) = host.command(stage, |node, now| call.make(stage, node, now, serial)) else { return };
                call.answer = Some(answer.clone().map(drop));
                match answer {
                    Ok(id) => self.in_flight.extend(id.map(|id| ((from, id), serial))),
                    Err(_) if host.node().is_some_and(|node| call.exceeds_value_limit(node)) => {}
                    Err(_) => break,
                }
                queue.pop_front();
            }
        }
    }

    pub(super) fn handle_event(&mut self, node: usize, event: &Event<u64>) -> Result<(), String> {
        match event {
            Event::Broadcast(message) => self.deliver(node, message.payload())?,
            Event::Direct(message) => self.deliver(node, &message.data)?,
            Event::Sent { id, result } => {
                if let Some(serial) = self.in_flight.remove(&(node, *id))
                    && result.is_err()
                {
                    self.waiting[node].entry(Kind::Send).or_default().push_back(serial);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn deliver(&mut self, node: usize, content: &[u8]) -> Result<(), String> {
        let may_forget = self.has(node, Effect::Restarted) || self.has(node, Effect::CrashLoop);
        let serial = content.first_chunk().map(|bytes| u64::from_le_bytes(*bytes) as usize);
        let call = serial.and_then(|serial| self.calls.get_mut(serial)).filter(|call| call.content == content);
        let call = call.ok_or_else(|| format!("n{node} delivered a message that nobody sent"))?;
        if call.delivered[node] && call.kind == Kind::Message && !may_forget {
            return Err(format!("n{node} delivered the message of n{} from {:?} twice", call.from, call.at));
        }
        call.delivered[node] = true;
        Ok(())
    }

    fn has(&self, node: usize, effect: Effect) -> bool {
        self.faults.iter().any(|fault| fault.effect == effect && fault.nodes.contains(&node))
    }

    /// Returns the fault that explains why a call has not reached a node, as the name of its metric.
    fn excuse(&self, hosts: &[Host], call: &Call, to: usize) -> Option<&'static str> {
        let restarts = self.faults.iter().filter(|fault| fault.effect == Effect::Restarted);
        let mut later = restarts.filter(|fault| fault.until.is_some_and(|end| call.at < end + self.join_time));
        let is_write = call.kind == Kind::Write;
        if later.any(|fault| fault.nodes.contains(&call.from) || (!is_write && fault.nodes.contains(&to))) {
            return Some("reached.excused_by_restart");
        }
        if call.kind == Kind::Message && self.outlasts_history(call, to) {
            return Some("reached.excused_by_outage_beyond_history");
        }
        if !is_write {
            return self.has(to, Effect::Unread).then_some("reached.excused_by_unread_events");
        }
        let refuser = if call.answer == Some(Ok(())) { to } else { call.from };
        let node = hosts[refuser].node()?;
        if call.exceeds_value_limit(node) {
            return Some("reached.excused_by_value_limit");
        }
        (node.kv().iter().count() >= node.config().kv.max_entries).then_some("reached.excused_by_full_store")
    }

    /// Whether the sender or the receiver was away from the time of a message until members stopped keeping it.
    fn outlasts_history(&self, call: &Call, to: usize) -> bool {
        let mut own = self.faults.iter().filter(|fault| fault.nodes.contains(&call.from) || fault.nodes.contains(&to));
        own.any(|fault| {
            fault.from <= call.at && fault.until.is_some_and(|end| end + self.join_time > call.at + self.history)
        })
    }

    /// Counts the calls of healthy members that are missing at healthy members.
    pub(super) fn report(&self, hosts: &[Host], findings: &mut Findings) {
        let mut missing = BTreeMap::<_, Tally>::new();
        let mut excuses = BTreeMap::<_, u64>::new();
        for (serial, call) in self.calls.iter().enumerate().filter(|(_, call)| self.healthy.contains(&call.from)) {
            let tally = missing.entry(call.metric()).or_default();
            for to in self.healthy.iter().copied().filter(|to| call.is_missing(serial, *to, &hosts[*to])) {
                match self.excuse(hosts, call, to) {
                    Some(fault) => *excuses.entry(fault).or_default() += 1,
                    None => tally.note(|| call.describe_loss(to)),
                }
            }
        }
        missing.into_iter().for_each(|(metric, tally)| findings.add_tally(metric, tally));
        excuses.into_iter().for_each(|(fault, count)| findings.add(fault, Some(Value::Integer(count)), None));
    }
}

impl Call {
    /// Makes the call. Returns the id of a direct message, or the node's refusal.
    fn make(
        &self,
        stage: &Stage,
        node: &mut Node<u64>,
        now: Instant,
        serial: usize,
    ) -> Result<Option<DirectId>, String> {
        if let Some(to) = self.to {
            return node.send_to(now, stage.id(to), PORT, &self.content).map(Some).map_err(|error| error.to_string());
        }
        if self.kind == Kind::Write {
            node.kv_mut(now).set(Scope::Shared, key(serial), &self.content).map_err(|error| error.to_string())?;
        } else {
            let options = if self.is_ordered { SendOptions::new().ordered() } else { SendOptions::new() };
            node.broadcasts_mut(now).send_with(options, TOPIC, &self.content).map_err(|error| error.to_string())?;
        }
        Ok(None)
    }

    fn exceeds_value_limit(&self, node: &Node<u64>) -> bool {
        self.kind == Kind::Write && self.content.len() > node.config().kv.max_value
    }

    fn is_missing(&self, serial: usize, to: usize, host: &Host) -> bool {
        let holds =
            |node: &Node<u64>| node.kv().get(Scope::Shared, key(serial)).is_some_and(|it| it.value == self.content);
        match self.kind {
            Kind::Write => !host.node().is_some_and(holds),
            Kind::Send => self.to == Some(to) && !self.delivered[to],
            _ if to == self.from => self.answer != Some(Ok(())),
            _ => !self.delivered[to],
        }
    }

    fn metric(&self) -> &'static str {
        match self.kind {
            Kind::Write => KEYS,
            Kind::Send => DIRECT,
            _ => MESSAGES,
        }
    }

    fn describe_loss(&self, to: usize) -> String {
        let state = match &self.answer {
            Some(Ok(())) => "was accepted".to_owned(),
            Some(Err(refusal)) => format!("is still refused ({refusal})"),
            None => "still waits".to_owned(),
        };
        format!(
            "n{to} is missing {} bytes from n{}, whose call at {:.2?} {state}",
            self.content.len(),
            self.from,
            self.at
        )
    }
}

fn key(serial: usize) -> Vec<u8> {
    format!("k{serial}").into_bytes()
}
