//! Network that loses datagrams, or is cut in one direction. Agents advertise sockets of a relay, which forwards them.

use std::collections::HashSet;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, PoisonError};

use super::{Agent, Site};

/// Forwards datagrams between agents. Each agent is known to the others by a socket of the relay.
pub(crate) struct Relay {
    shared: Arc<Shared>,
}

struct Shared {
    sockets: Vec<UdpSocket>,
    /// Address that each agent is bound to, or `None` before it has started.
    bound: Mutex<Vec<Option<SocketAddr>>>,
    /// Sender and receiver of each direction that is cut.
    cut: Mutex<HashSet<(usize, usize)>>,
    /// Share of datagrams that are lost.
    loss: f64,
}

impl Relay {
    /// Creates a relay for this number of agents.
    pub(crate) fn new(agents: usize) -> Self {
        Self::lossy(agents, 0.0)
    }

    /// Creates a relay that loses this share of all datagrams.
    pub(crate) fn lossy(agents: usize, loss: f64) -> Self {
        let sockets = (0..agents).map(|_| UdpSocket::bind("127.0.0.1:0").expect("a free port")).collect();
        let shared = Arc::new(Shared { sockets, bound: Mutex::new(vec![None; agents]), cut: Mutex::default(), loss });
        for to in 0..agents {
            let shared = Arc::clone(&shared);
            // The thread ends with the test's process.
            std::thread::spawn(move || shared.forward(to));
        }
        Self { shared }
    }

    /// Starts agents with these names behind the relay. All join through the first one.
    pub(crate) fn start(&self, site: &Site, names: &[&str]) -> Vec<Agent> {
        names.iter().enumerate().map(|(at, name)| self.start_one(site, at, name, &[])).collect()
    }

    /// Starts the agent with this number behind the relay.
    pub(crate) fn start_one(&self, site: &Site, at: usize, name: &str, more: &[&str]) -> Agent {
        let addr = |at: usize| self.shared.sockets[at].local_addr().expect("it is bound").to_string();
        let (advertised, contact) = (addr(at), addr(0));
        let join: &[&str] = if at > 0 { &["--join", &contact] } else { &[] };
        let agent = site.start(name, &[&["--no-stream", "--advertise", &advertised], join, more].concat());
        let bound = agent.ready["bind"].as_str().and_then(|addr| addr.parse().ok());
        self.shared.bound.lock().unwrap_or_else(PoisonError::into_inner)[at] = bound;
        agent
    }

    /// Drops all further datagrams from one agent to another.
    pub(crate) fn cut(&self, from: usize, to: usize) {
        self.shared.cut.lock().unwrap_or_else(PoisonError::into_inner).insert((from, to));
    }
}

impl Shared {
    fn forward(&self, to: usize) {
        let mut buf = [0; 2048];
        while let Ok((len, sender)) = self.sockets[to].recv_from(&mut buf) {
            let bound = self.bound.lock().unwrap_or_else(PoisonError::into_inner).clone();
            let from = bound.iter().position(|addr| *addr == Some(sender));
            if let (Some(from), Some(addr)) = (from, bound[to])
                && fastrand::f64() >= self.loss
                && !self.cut.lock().unwrap_or_else(PoisonError::into_inner).contains(&(from, to))
            {
                // A datagram that cannot be sent is lost, as in any network.
                let _ = self.sockets[from].send_to(&buf[..len], addr);
            }
        }
    }
}
