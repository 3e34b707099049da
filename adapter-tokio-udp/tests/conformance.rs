//! The behaviours that all adapters share.

use std::net::SocketAddr;

use gossip_adapter_tokio_udp::{BindError, Options, UdpNode, bind};
use gossip_conformance::{Bind, Udp};
use tokio::runtime::Builder;

use crate::sized;

#[derive(Debug)]
struct Tokio;

impl Bind for Tokio {
    fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build();
        runtime.expect("a runtime").block_on(future)
    }

    fn largest_cluster(&self) -> usize {
        sized(12, 64)
    }

    async fn bind(&self, addr: SocketAddr, options: Options) -> Result<UdpNode, BindError> {
        bind(addr, options).await
    }
}

gossip_conformance::behaviours!(Udp(Tokio));
gossip_conformance::udp_behaviours!(Udp(Tokio));
gossip_conformance::lifecycle_behaviours!(Udp(Tokio), gossip_adapter_tokio_udp::from_sockets);

#[test]
fn service_discovery_follows_a_start_in_any_order_a_rollout_and_a_mass_failure() {
    gossip_conformance::discovery::run_with(sized(3, 4), &["discovery"], |addr| addr.to_string());
}
