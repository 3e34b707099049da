//! A full member driven by a single-threaded `std::net` loop, without an async runtime.
//!
//! It runs tasks that require the skill `upper`, acquires the lock `example`, and writes its fencing token to the key
//! `example/token`. Because it has no disk and no stream transport, it loses all state when it stops, and sends large
//! payloads in datagrams.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gossip_committee::registry::{ClientNews, Held, Kind, Name};
use gossip_core::kv::Scope;
use gossip_core::{Clock, Config, Event, Keyring, Lane, Transmit};
use gossip_member::{Member, Output, Phase, Profile, Settings};
use gossip_tasks::News;

/// The result of the calls here.
pub type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Maximum time that a turn blocks, so that the caller can do other work.
const MAX_WAIT: Duration = Duration::from_millis(100);
/// Shortest timeout of the socket. The system refuses zero.
const MIN_WAIT: Duration = Duration::from_millis(1);

/// A member and its socket.
#[derive(Debug)]
pub struct Driver {
    member: Member<SocketAddr>,
    socket: UdpSocket,
    clock: Clock,
    buffer: Vec<u8>,
    /// The number of the claim to the lock, while there is one.
    claim: Option<u64>,
    has_left: bool,
}

impl Driver {
    /// Opens the socket, and starts the member and its worker.
    ///
    /// # Errors
    /// If the name is invalid, or the socket cannot be opened.
    pub fn start(name: &str, bind: SocketAddr, keyring: Keyring, contact: &str) -> Result<Self> {
        let socket = UdpSocket::bind(bind)?;
        let clock = Clock::new();
        let mut seed = [0; 32];
        getrandom::fill(&mut seed).map_err(|error| error.to_string())?;

        let mut config = Config::lan();
        config.transport.stream = None;
        // Without a disk, the start time serves as the generation, which must grow with every start.
        let generation = unix_ms();
        let mut settings =
            Settings::new(Profile::new(name, [].into())?, generation, socket.local_addr()?, config, unix_ms());
        settings.keyring = Some(keyring);
        settings.contacts = vec![contact.into()];

        let mut member = Member::open(settings, None, seed, clock.now())?;
        member.services.tasks().work(&mut member.node, clock.now(), &["upper".parse()?], 1)?;
        Ok(Self { member, socket, clock, buffer: vec![0; 65_536], claim: None, has_left: false })
    }

    /// Waits for a packet or a deadline, and does all that follows from it. Returns false once the member has left.
    ///
    /// # Errors
    /// If the socket fails permanently.
    pub fn turn(&mut self) -> Result<bool> {
        self.receive()?;

        let now = self.clock.now();
        self.member.node.handle_wall_clock(now, unix_ms());
        self.member.handle_timeout(now);
        self.claim_lock();
        while let Some(output) = self.member.poll(self.clock.now()) {
            self.handle(output)?;
        }

        self.send();
        Ok(!self.has_left)
    }

    /// Releases the lock and begins to leave. Subsequent turns hand over the member's work.
    pub fn leave(&mut self) {
        let now = self.clock.now();
        let Member { node, services } = &mut self.member;
        if let Some(claim) = self.claim.take() {
            services.committee().release(node, now, claim);
        }
        services.leave(node, now);
    }

    fn receive(&mut self) -> io::Result<()> {
        let until_deadline = self.member.poll_timeout().map_or(MAX_WAIT, |deadline| deadline.since(self.clock.now()));
        self.socket.set_read_timeout(Some(until_deadline.clamp(MIN_WAIT, MAX_WAIT)))?;
        match self.socket.recv_from(&mut self.buffer) {
            // The node counts the packets that it refuses.
            Ok((len, from)) => {
                _ = self.member.node.handle_packet(self.clock.now(), Lane::Datagram, &from, &mut self.buffer[..len]);
            }
            Err(error) if is_no_packet(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn send(&mut self) {
        let node = &mut self.member.node;
        while let Some(Transmit { to, len }) = node.poll_transmit(self.clock.now(), Lane::Datagram, &mut self.buffer) {
            if self.socket.send_to(&self.buffer[..len], to).is_err() {
                node.handle_unreachable(self.clock.now(), &to);
            }
        }
    }

    /// Requests the lock, unless a claim exists already. The request fails until the cluster has a committee.
    fn claim_lock(&mut self) {
        let Member { node, services } = &mut self.member;
        if self.claim.is_none() && services.phase() == Phase::Ready {
            let lock = Name { kind: Kind::Lock, text: "example".into() };
            let claimed = services.committee().claim(node, self.clock.now(), lock, String::new());
            self.claim = claimed.ok().map(|(number, _)| number);
        }
    }

    fn handle(&mut self, output: Output<SocketAddr>) -> Result<()> {
        let now = self.clock.now();
        let Member { node, services } = &mut self.member;
        match output {
            // DNS resolution can block. If your contacts are host names, resolve them on another thread.
            Output::Lookup(contact) => {
                let found = contact.to_socket_addrs().map(Iterator::collect).map_err(|error| error.to_string());
                services.handle_resolved(node, now, &contact, found);
            }
            // Long-running work also needs another thread, because this one must respond to probes.
            Output::Task(News::Run { id, task, .. }) => {
                services.tasks().end(node, now, id, Ok(&task.payload.to_ascii_uppercase()));
            }
            Output::Committee(ClientNews::Claim { held: Held::Granted(token), .. }) => {
                node.kv_mut(now).set(Scope::Shared, b"example/token", token.to_string().as_bytes())?;
            }
            Output::Committee(ClientNews::Claim { number, held: Held::Ended }) => {
                services.committee().release(node, now, number);
                self.claim.take_if(|claim| *claim == number);
            }
            Output::HandedOver => node.leave(now),
            Output::Event(Event::Left) => self.has_left = true,
            _ => {}
        }
        Ok(())
    }
}

/// Whether an error only means that no datagram came. Some systems report here that an earlier one was refused.
fn is_no_packet(error: &io::Error) -> bool {
    use ErrorKind::{ConnectionRefused, ConnectionReset, Interrupted, TimedOut, WouldBlock};
    matches!(error.kind(), WouldBlock | TimedOut | Interrupted | ConnectionReset | ConnectionRefused)
}

fn unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64)
}
