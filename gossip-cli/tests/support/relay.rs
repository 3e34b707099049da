//! Network that loses datagrams, or is cut in one direction. Agents advertise sockets of a relay, which forwards them.

use std::net::{SocketAddr, TcpListener};

use gossip_conformance::relay::{self, Faults};

use super::{Agent, Site};

/// Forwards datagrams between agents. Each agent is known to the others by a socket of the relay.
pub(crate) struct Relay {
    relay: relay::Relay,
    addresses: Vec<SocketAddr>,
}

impl Relay {
    /// Creates a relay for this number of agents.
    pub(crate) fn new(agents: usize) -> Self {
        Self::lossy(agents, 0.0)
    }

    /// Like [`Self::new`], with TCP ports that accept connections but never respond, as a proxy without a backend does.
    pub(crate) fn with_silent_tcp(agents: usize) -> (Self, Vec<TcpListener>) {
        let open = || {
            let relay = Self::new(agents);
            let listeners = relay.addresses.iter().map(TcpListener::bind).collect::<Result<_, _>>();
            listeners.map(|listeners| (relay, listeners))
        };
        super::poll_until(open).expect("ports that are free for UDP and TCP")
    }

    /// Creates a relay that loses this share of all datagrams.
    pub(crate) fn lossy(agents: usize, loss: f64) -> Self {
        let mut relay = relay::Relay::new(Faults { loss, ..Faults::NONE }, 1);
        let addresses = (0..agents).map(|_| relay.open().expect("a free port")).collect();
        Self { relay, addresses }
    }

    /// Starts agents with these names behind the relay. All join through the first one.
    pub(crate) fn start(&self, site: &Site, names: &[&str]) -> Vec<Agent> {
        names.iter().enumerate().map(|(at, name)| self.start_one(site, at, name, &[])).collect()
    }

    /// Starts the agent with this number behind the relay.
    pub(crate) fn start_one(&self, site: &Site, at: usize, name: &str, more: &[&str]) -> Agent {
        self.start_with_options(site, at, name, &[&["--no-stream"], more].concat())
    }

    /// Like [`Self::start_one`], but with TCP enabled. The relay forwards no connections.
    pub(crate) fn start_with_options(&self, site: &Site, at: usize, name: &str, more: &[&str]) -> Agent {
        let (advertised, contact) = (self.addresses[at].to_string(), self.addresses[0].to_string());
        let join: &[&str] = if at > 0 { &["--join", &contact] } else { &[] };
        let agent = site.start(name, &[&["--advertise", &advertised], join, more].concat());
        let bound = agent.ready["bind"].as_str().and_then(|addr| addr.parse().ok());
        self.relay.attach(self.addresses[at], bound.expect("the agent is bound"));
        agent
    }

    /// Drops all further datagrams from one agent to another.
    pub(crate) fn cut(&self, from: usize, to: usize) {
        self.relay.cut_one_way(self.addresses[from], self.addresses[to]);
    }
}
