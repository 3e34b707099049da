//! The same program on real sockets, under each runtime. The libp2p adapter's tests run it, too.

#[path = "program.rs"]
pub(crate) mod program;

use program::program;

mod imports {
    pub(super) use gossip_mesh::Mesh;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_runs_on_tokio() {
    program().await.unwrap();
}

#[test]
fn it_runs_on_smol() {
    smol::block_on(program()).unwrap();
}
