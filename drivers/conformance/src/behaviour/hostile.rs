//! Conformance tests for misbehaving connections from non-members. Adapters that accept no connections skip them.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};

use crate::adapter::Adapter;
use crate::behaviour::broadcasts::delivered_once;
use crate::lab::{Lab, run};
use crate::timeouts::LIMIT;

/// Garbage on connections does not disturb a cluster, which still accepts new members.
pub fn garbage_on_connections_disturbs_nobody<A: Adapter>(adapter: &A) {
    run(adapter, "garbage on connections does not disturb the cluster", async |lab| {
        let members = lab.cluster(&["a", "b"]).await;
        let Some(target) = adapter.stream_address(&members[0].node) else { return };
        let mut random = fastrand::Rng::with_seed(7);
        let mut held = Vec::new();
        for round in 0..60 {
            let mut noise = vec![0; random.usize(..5000)];
            random.fill(&mut noise);
            let begin: &[u8] = match round % 6 {
                0 => b"GET / HTTP/1.1\r\n\r\n",
                1 => b"gsp\x01\x1f\x0a\xff\xff\xff\xff",
                2 => b"gsp\x01\x1f\x0a\0\0\x01\0",
                3 => b"\x13/multistream/1.0.0\n",
                4 => b"\0",
                _ => b"",
            };
            let mut stream = connect(lab, target);
            // The node may have closed the connection already.
            _ = stream.write_all(&[begin, &noise].concat());
            held.push(stream);
        }
        lab.works(&members[1], &members[0], b"key").await;
        let newcomer = lab.start("c").await;
        lab.join(&newcomer, &lab.place(&members[0])).await;
        lab.works(&newcomer, &members[0], b"another").await;
        drop(held);
    });
}

/// Connections that neither send nor read do not prevent members from joining.
pub fn connections_that_never_speak_nor_read_disturb_nobody<A: Adapter>(adapter: &A) {
    run(adapter, "connections that neither send nor read do not disturb the cluster", async |lab| {
        let members = lab.cluster(&["a", "b", "c"]).await;
        let Some(target) = adapter.stream_address(&members[0].node) else { return };
        let held: Vec<_> = (0..100).map(|_| connect(lab, target)).collect();
        let newcomer = lab.start("d").await;
        lab.join(&newcomer, &lab.place(&members[0])).await;
        lab.works(&newcomer, &members[0], b"key").await;
        delivered_once(lab, &members, 100 << 10).await;
        drop(held);
    });
}

fn connect<A: Adapter>(lab: &Lab<'_, A>, target: SocketAddr) -> TcpStream {
    match TcpStream::connect_timeout(&target, LIMIT) {
        Ok(stream) => stream,
        Err(error) => panic!("{}: cannot connect to {target}: {error}", lab.title()),
    }
}
