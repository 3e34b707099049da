//! Runs one member on the simulated network.

use std::net::SocketAddr;
use std::sync::Arc;

use gossip_adapter_tokio_udp::testing::Pause;
use gossip_handle::{Driver, Handle};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::runtime::Virtual;
use super::{Network, TICK};
use crate::error::{Error, ErrorKind, Result};
use crate::mesh::Mesh;
use crate::transport::{Link, Runtime, Start, Tokio, Transport, Work};

/// The transport of [`Network::member`]. It opens no socket.
#[derive(Debug)]
pub struct Simulated {
    network: Network,
    name: String,
    pause: Pause,
}

impl Transport for Simulated {
    type Address = SocketAddr;

    fn runtime(&self) -> Result<Arc<dyn Runtime>> {
        Ok(Arc::new(Virtual {
            tokio: Tokio::current()?,
            network: self.network.clone(),
            name: self.name.clone(),
            pause: self.pause.clone(),
        }))
    }

    async fn start(self, start: Start) -> Result<Mesh> {
        // The generation follows the clock, so each start needs a later time.
        sleep(TICK).await;
        self.launch(start)
    }
}

impl Simulated {
    pub(super) fn new(network: Network, name: &str) -> Self {
        Self { network, name: name.into(), pause: Pause::default() }
    }

    fn launch(self, start: Start) -> Result<Mesh> {
        let Self { network, name, pause } = self;
        let in_use = |_| Error::new(ErrorKind::AddressInUse, format!("the member {name} is already running"));
        let socket = network.links.open(&name, pause).map_err(in_use)?;
        let addr = socket.addr();

        let runtime = Arc::clone(start.runtime());
        let links = network.links.clone();
        let (node, layers) = start.open(addr, None, socket.seed, links.clock().0)?;
        let (driver, handle) = Driver::with_clock(node, move || links.clock());
        let ready = layers.attach(&handle);

        let stop = Arc::clone(&socket.stop);
        runtime.spawn(Box::pin(socket.run(driver, handle.clone())));
        Ok(ready.run(Plug { network, addr, handle, stop }))
    }
}

struct Plug {
    network: Network,
    addr: SocketAddr,
    handle: Handle<SocketAddr>,
    stop: Arc<Notify>,
}

impl Link<SocketAddr> for Plug {
    fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    fn resolve(&self, contact: &str) -> Work<Result<Vec<SocketAddr>>> {
        let found = match self.network.links.resolve(contact) {
            Err(reason) => Err(Error::invalid(reason)),
            Ok(addr) if addr == self.addr => Ok(Vec::new()),
            Ok(addr) => Ok(vec![addr]),
        };
        Box::pin(std::future::ready(found))
    }

    fn leave(&self) -> Work {
        let handle = self.handle.clone();
        Box::pin(async move { handle.leave().await })
    }
}

impl Drop for Plug {
    fn drop(&mut self) {
        self.stop.notify_one();
    }
}
