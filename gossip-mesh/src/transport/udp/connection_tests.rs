//! Opens the TCP connections with which a reachability test checks the firewall.

use std::net::SocketAddr;

use gossip_member::reach::{ConnectionResult, ConnectionTest};
use gossip_udp::ConnectionTester;

use crate::internal::MeshExt as _;
use crate::mesh::Mesh;
use crate::transport::Work;

pub(super) fn enable(mesh: &Mesh, tester: ConnectionTester) {
    let token = tester.token();
    let handle = mesh.shared.handle.clone();
    let start = move |test: ConnectionTest| -> Work<ConnectionResult> {
        let peer = handle.inspect(|node, _| node.members().get(test.to).map(|member| *member.addr));
        Box::pin(run(tester.clone(), peer, test))
    };
    mesh.shared.queries.connection_tester.get_or_init(|| Box::new(start));
    mesh.with(|services, _, _| services.reach().enable_connection_tests(token));
}

async fn run(tester: ConnectionTester, peer: Option<SocketAddr>, test: ConnectionTest) -> ConnectionResult {
    let Some(peer) = peer else { return ConnectionResult::Skipped };
    match tester.test(peer, test.token).await {
        Ok(true) => ConnectionResult::Echoed,
        Ok(false) => ConnectionResult::Failed,
        Err(error) => {
            warn!("cannot test the TCP connection to {peer}: {error}");
            ConnectionResult::Skipped
        }
    }
}
