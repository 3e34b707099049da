//! A cluster with one Byzantine member on a network without loss or delay, and the invariants of its honest members.

use std::collections::VecDeque;
use std::time::Duration;

use gossip_core::internal::wire::membership::{Claim, Record};
use gossip_core::kv::{KvEvent, Scope, Version};
use gossip_core::{Config, Event, Identity, Instant, Lane, MemberChange, MemberEvent, Node, NodeId, Roster};

use super::forge::{self, ADMITS, id};

/// Number of honest members. The number of a member is also its address.
pub(super) const HONEST: usize = 4;
pub(super) const LIAR: usize = 4;
/// A second address of the liar, where it runs a node under the id of another member.
const IMPOSTOR: usize = 5;
pub(super) const ADDRESSES: usize = 6;
/// Content that only the liar sends.
pub(super) const LIE: &[u8] = b"lie";
/// Length of the public key, signature and marker that follow a signed value.
pub(super) const SIGNATURE_LEN: usize = 104;
/// Maximum number of packets at one moment. More than that means an endless loop.
const MAX_BURST: usize = 10_000;

pub(super) struct Cluster {
    now: Instant,
    nodes: [Option<Node<u64>>; ADDRESSES],
    /// Sender, receiver and bytes of the packets on their way.
    packets: VecDeque<(usize, usize, Vec<u8>)>,
    /// The statements that each member has made about itself.
    statements: [Vec<Record<u64>>; LIAR + 1],
    /// The number of the liar's last packet to each address.
    numbers: [u64; ADDRESSES],
    /// The generation under which each honest member holds each other one live.
    live: [[Option<u64>; HONEST]; LIAR + 1],
    /// Number of direct messages that arrived between honest members.
    greetings: usize,
    /// Whether the liar has handed a member a packet to relay. It cannot check the signatures in that.
    pub(super) carries_lies: [bool; HONEST],
    /// Packets from the first to the second member are lost.
    cut: Option<(usize, usize)>,
    /// The writes of the honest members to their own namespaces.
    pub(super) written: Vec<Written>,
}

pub(super) struct Written {
    pub(super) version: Version,
    pub(super) key: Vec<u8>,
    value: Vec<u8>,
    /// The value with its signature.
    pub(super) signed: Vec<u8>,
}

fn honest(member: NodeId) -> Option<usize> {
    (0..HONEST).find(|at| id(*at) == member)
}

fn roster() -> Roster {
    Roster::parse(&format!("admit {}", id(ADMITS))).expect("a roster")
}

impl Cluster {
    /// Starts all members. No packet has arrived yet, so lies can reach members while they join.
    pub(super) fn new() -> Self {
        let (nodes, packets, statements, numbers, live) = Default::default();
        let mut cluster = Self {
            now: Instant::ZERO,
            nodes,
            packets,
            statements,
            numbers,
            live,
            greetings: 0,
            carries_lies: [false; HONEST],
            cut: None,
            written: Vec::new(),
        };
        (0..=LIAR).for_each(|at| cluster.start(at, 5));
        cluster
    }

    fn node(&self, at: usize, me: Identity) -> Node<u64> {
        let seed = [(me.generation as u8) << 3 | at as u8; 32];
        let mut node = Node::new(me, at as u64, Config::lan(), seed, self.now).expect("a valid preset");
        node.set_keyring(self.now, forge::keyring());
        node.set_relay_limit(gossip_core::DEFAULT_RELAY_LIMIT);
        node
    }

    fn start(&mut self, at: usize, generation: u64) {
        let mut node = self.node(at, Identity::new(id(at), generation));
        node.set_key_pair(self.now, forge::key_pair(at), roster()).expect("its own key pair");
        if at > 0 {
            node.join(self.now, 0).expect("room for a contact");
        }
        node.handle_timeout(self.now);
        (self.nodes[at], self.live[at]) = (Some(node), [None; HONEST]);
        self.poll(at);
    }

    /// Stops a member, unless it is the contact of all others.
    pub(super) fn crash(&mut self, at: usize) {
        self.nodes[at].take_if(|_| at > 0);
    }

    /// Cuts one direction of a link in place of the last one. The contact of all others keeps its links.
    pub(super) fn cut(&mut self, from: usize, to: usize) {
        self.cut = (from > 0 && to > 0).then_some((from, to));
    }

    pub(super) fn restart(&mut self, at: usize) {
        if at > 0 {
            self.start(at, self.identity(at).generation + 1);
        }
    }

    pub(super) fn change_profile(&mut self, at: usize) {
        let Some(node) = &mut self.nodes[at] else { return };
        node.set_metadata(self.now, &self.statements[at].len().to_be_bytes()).expect("short metadata");
        let record = own_record(node, 0);
        self.statements[at].push(Record { profile: record.incarnation, ..record });
        self.poll(at);
    }

    pub(super) fn write_own_key(&mut self, at: usize, key: Vec<u8>) {
        let Some(node) = &mut self.nodes[at] else { return };
        let value = format!("value {:03}", self.written.len()).into_bytes();
        let Ok(version) = node.kv_mut(self.now).set(Scope::Own(id(at)), &key, &value) else { return };
        let snapshot = node.snapshot().to_vec();
        let start = snapshot.windows(value.len()).position(|bytes| bytes == value).expect("the value is saved");
        let signed = snapshot[start..][..value.len() + SIGNATURE_LEN].to_vec();
        self.written.push(Written { version, key, value, signed });
        self.poll(at);
    }

    pub(super) fn reload_roster(&mut self, at: usize) {
        let Some(node) = &mut self.nodes[at] else { return };
        node.set_roster(self.now, roster());
        self.poll(at);
    }

    /// Starts a node without a key pair under another's id. It pings all honest members, and answers them.
    pub(super) fn start_impostor(&mut self, me: Identity) {
        let mut node = self.node(IMPOSTOR, me);
        node.assume(self.now, (0..HONEST).map(|at| (self.identity(at), at as u64)));
        (0..HONEST as u64).for_each(|at| node.join(self.now, at).expect("room for a contact"));
        self.nodes[IMPOSTOR] = Some(node);
    }

    /// Returns the last statement of a member, or one that is `back` statements older.
    pub(super) fn statement(&self, at: usize, back: usize) -> &Record<u64> {
        &self.statements[at][self.statements[at].len().saturating_sub(1 + back)]
    }

    pub(super) fn identity(&self, at: usize) -> Identity {
        self.statement(at, 0).member
    }

    /// Returns the fingerprint of a member's map, and the number of its messages.
    pub(super) fn content(&self, at: usize) -> Option<(u64, usize)> {
        self.nodes[at].as_ref().map(|node| (node.kv().fingerprint(), node.broadcasts().history_len()))
    }

    pub(super) fn next_number(&mut self, to: usize) -> u64 {
        self.numbers[to] += 1;
        self.numbers[to]
    }

    /// Hands a packet to a node, ahead of all that are on their way.
    pub(super) fn forge(&mut self, from: usize, to: usize, mut packet: Vec<u8>) {
        let Some(node) = &mut self.nodes[to] else { return };
        _ = node.handle_packet(self.now, Lane::Datagram, &(from as u64), &mut packet);
        self.poll(to);
    }

    pub(super) fn deliver(&mut self, most: usize) {
        for _ in 0..most {
            let Some((from, to, packet)) = self.packets.pop_front() else { return };
            if self.cut == Some((from, to)) {
                continue;
            }
            let wrong = |cluster: &Self| cluster.nodes[to].as_ref().map(|node| node.stats().signatures_wrong);
            let before = wrong(self);
            self.forge(from, to, packet);
            let is_honest = from < HONEST && !self.carries_lies[from];
            assert!(!is_honest || wrong(self) == before, "{from} passed a wrong signature on to {to}");
        }
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            self.deliver(MAX_BURST);
            assert!(self.packets.is_empty(), "no end of packets at one moment");
            if self.now >= end {
                return;
            }
            let due = self.nodes.each_ref().map(|node| node.as_ref()?.poll_timeout());
            self.now = due.into_iter().flatten().fold(end, Instant::min).max(self.now + Duration::from_millis(1));
            for (at, due) in due.into_iter().enumerate() {
                if let Some(node) = self.nodes[at].as_mut().filter(|_| due.is_some_and(|due| due <= self.now)) {
                    node.handle_timeout(self.now);
                    self.poll(at);
                }
            }
        }
    }

    /// Takes the packets, the statement and the events of a node.
    fn poll(&mut self, at: usize) {
        let Some(node) = &mut self.nodes[at] else { return };
        let mut buf = [0; 1200];
        while let Some(sent) = node.poll_transmit(self.now, Lane::Datagram, &mut buf) {
            let to = sent.to as usize;
            if at == LIAR {
                self.numbers[to] = self.numbers[to].max(u32::from_be_bytes([buf[2], buf[3], buf[4], buf[5]]).into());
            }
            self.packets.push_back((at, to, buf[..sent.len].to_vec()));
        }
        if let Some(statements) = self.statements.get_mut(at) {
            let last = statements.last().filter(|last| last.member == node.identity());
            let record = own_record(node, last.map_or(0, |last| last.profile));
            statements.extend((last != Some(&record)).then_some(record));
        }
        let events: Vec<_> = std::iter::from_fn(|| node.poll_event()).filter(|_| at < HONEST).collect();
        for event in events {
            match event {
                Event::Members(changes) => changes.iter().for_each(|change| self.check(at, change)),
                Event::Direct(message) if message.from.id != id(LIAR) => {
                    assert_ne!(&*message.data, LIE, "{at} took a message in the name of another member");
                    self.greetings += 1;
                }
                Event::Kv(change) => self.check_key(at, &change),
                Event::Left => panic!("{at} stopped"),
                _ => (),
            }
        }
    }

    /// Checks that a key in an honest member's namespace holds only values that its owner has written to it.
    fn check_key(&self, at: usize, KvEvent { scope, key, .. }: &KvEvent) {
        let Scope::Own(owner) = *scope else { return };
        let Some(node) = self.nodes[at].as_ref().filter(|_| honest(owner).is_some()) else { return };
        let Some(content) = node.kv().content(*scope, key) else { return };
        let register = content.as_register().unwrap_or_else(|| panic!("{at} accepts the forged {content:?}"));
        for (_, _, value) in register.values() {
            let is_it = |it: &Written| it.version.node == owner && *it.key == **key && *it.value == **value;
            assert!(self.written.iter().any(is_it), "{at} accepts {value:?} for {key:?}, which {owner} never wrote");
        }
    }

    /// Checks a change of the table of an honest member.
    fn check(&mut self, at: usize, change: &MemberEvent<u64>) {
        let Some(of) = honest(change.id) else { return assert_eq!(change.id, id(LIAR), "{at} took a stranger in") };
        let said = (change.generation, change.incarnation, change.addr);
        let stated = self.statements[of].iter().any(|one| (one.member.generation, one.incarnation, one.addr) == said);
        assert!(stated, "{at} believes a statement that {of} never made: {change:?}");
        let runs = self.nodes[of].is_some() && self.identity(of).generation == change.generation;
        let gone = matches!(change.change, MemberChange::Down | MemberChange::Left);
        // A generation that is new to this member may be listed as gone until it is heard from.
        let before = std::mem::replace(&mut self.live[at][of], (!gone).then_some(change.generation));
        assert!(!(runs && gone && before == Some(change.generation)), "{at} holds {of} for gone: {change:?}");
        let row = self.nodes[at].as_ref().and_then(|node| node.members().get(change.id));
        assert!(row.is_none_or(|row| row.metadata != LIE), "{at} believes a forged profile of {of}");
    }

    /// Starts all crashed members, and checks that each honest one can soon reach each other one.
    pub(super) fn finish(mut self) {
        for at in 0..HONEST {
            if self.nodes[at].is_none() {
                self.restart(at);
            }
        }
        self.run(Duration::from_secs(15));
        for (at, node) in self.nodes.iter_mut().flatten().enumerate().take(HONEST) {
            for to in 0..HONEST {
                let sent = node.send_to(self.now, id(to), 0, b"hello");
                assert!(sent.is_ok(), "{at} cannot send to {to}: {sent:?}");
            }
        }
        (0..HONEST).for_each(|at| self.poll(at));
        for _ in 0..30 {
            if self.greetings < HONEST * HONEST {
                self.run(Duration::from_millis(100));
            }
        }
        assert_eq!(self.greetings, HONEST * HONEST, "messages between honest members are missing");
    }
}

fn own_record(node: &Node<u64>, profile: u64) -> Record<u64> {
    let row = node.members().get(node.identity().id).expect("its own row");
    Record { member: node.identity(), incarnation: row.incarnation, claim: Claim::Alive, addr: *row.addr, profile }
}
