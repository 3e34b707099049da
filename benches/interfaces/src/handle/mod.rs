//! The rows for `Handle`, written once for all adapters.

mod keys;
mod messages;

use gossip_core::Peer;
use gossip_handle::Handle;

use crate::adapters::{Adapter, Node};
use crate::meter::{cost_of_each, expect_count, until};
use crate::table::Table;
use crate::{Result, numbered};

pub(crate) async fn measure<A: Adapter>(table: &mut Table) {
    table.interface = A::NAME;
    keys::reads::<A>(table).await;
    keys::writes::<A>(table).await;
    keys::watches::<A>(table).await;
    keys::typed_values::<A>(table).await;
    keys::whole_store::<A>(table).await;
    messages::broadcasts::<A>(table).await;
    messages::direct::<A>(table).await;
    members::<A>(table).await;
}

/// Starts nodes, and waits until they know each other and have neighbours.
async fn cluster<A: Adapter>(size: usize) -> Result<Vec<Node<A::Peer>>> {
    let mut nodes: Vec<Node<A::Peer>> = Vec::new();
    for number in 0..size {
        let node = A::start(&numbered("node-", number)).await?;
        node.handle.set_contacts(nodes.first().map(|first| &first.contact));
        nodes.push(node);
    }
    for node in &nodes {
        node.handle.ready().await?;
        until(|| is_linked(&node.handle, size)).await;
    }
    Ok(nodes)
}

async fn pair<A: Adapter>() -> Result<[Node<A::Peer>; 2]> {
    cluster::<A>(2).await?.try_into().map_err(|_| "not a pair".into())
}

/// Whether a node knows all members of a cluster of this size, and has a neighbour.
pub(crate) fn is_linked<P: Peer>(handle: &Handle<P>, size: usize) -> bool {
    handle.inspect(|node, _| node.members().live() == size && (size == 1 || node.neighbours().count() > 0))
}

/// Waits until two nodes have the same keys.
pub(crate) async fn converged<P: Peer>(a: &Handle<P>, b: &Handle<P>) -> Result {
    let fingerprint = |handle: &Handle<P>| handle.inspect(|node, _| node.kv().fingerprint());
    until(|| fingerprint(a) == fingerprint(b)).await;
    Ok(())
}

async fn members<A: Adapter>(table: &mut Table) {
    let list = async |size| {
        let nodes = cluster::<A>(size).await?;
        let handle = &nodes[0].handle;
        let all_lists = cost_of_each(200, async |_| {
            expect_count(handle.members().len(), size)?;
            expect_count(handle.member_states("state/").len(), size)?;
            expect_count(handle.watch_members().recv().await.unwrap_or_default().len(), size)
        });
        Ok(all_lists.await? / size as f64)
    };
    table.row("list and watch N members, per member", 2, list).await;
}
