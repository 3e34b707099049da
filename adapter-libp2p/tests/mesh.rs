//! A whole member of `gossip-mesh` over libp2p. Its transport is compiled here from its source: the feature `libp2p`
//! would make every program of the workspace wait for libp2p.

#[allow(unreachable_pub, reason = "it is public in its own crate")]
#[path = "../../gossip-mesh/src/transport/libp2p.rs"]
mod transport;

#[path = "../../gossip-mesh/tests/program.rs"]
mod program;

mod imports {
    pub(super) use super::transport::{Mesh, OverLibp2p};
}

#[tokio::test(flavor = "multi_thread")]
async fn the_program_of_the_other_transports_runs_with_other_imports() {
    program::program().await.unwrap();
}
