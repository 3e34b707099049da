//! Serialises a node's state. The format is [`MAGIC`], the cluster id (or 0), its bitwise complement as a check, and a
//! snapshot. Both numbers are 64-bit big-endian.

use gossip_core::{Instant, Node, Peer, SnapshotError};

use crate::handle::Handle;
use crate::shared::system_date;

const MAGIC: &[u8] = b"gossip-node\x01";

/// # Saving and restoring
impl<P: Peer> Handle<P> {
    /// Serialises the state that the node needs after a restart: its keys, the addresses of its members, and the
    /// cluster's id. Name, metadata and contacts are not included. The node is blocked while its keys are copied.
    ///
    /// ```
    /// # async fn example(cluster: gossip_handle::Handle<u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// std::fs::write("node.saved", cluster.save())?;
    /// // After the next start:
    /// cluster.restore(&std::fs::read("node.saved")?)?;
    /// cluster.set_contacts(["seed.example.net:7946"]);
    /// cluster.ready().await?;
    /// # Ok(()) }
    /// ```
    pub fn save(&self) -> Vec<u8> {
        // Unlike `inspect`, `with` updates the node's wall clock.
        let (cluster, snapshot) = self.with(|node, now| {
            // A restored cluster id shows that the keys were complete.
            let cluster = node.cluster_id().filter(|_| node.kv_completeness(now).has_copy());
            (cluster.unwrap_or(0), node.snapshot().to_vec())
        });
        [MAGIC, &cluster.to_be_bytes(), &(!cluster).to_be_bytes(), &snapshot].concat()
    }

    /// Restores the state from [`Handle::save`], or a snapshot. The node merges the keys with its own, and tries to
    /// rejoin its previous peers. Call it before the first write, which would otherwise be concurrent with the saved
    /// ones. The time since the save counts against the TTLs of the keys.
    ///
    /// Set the contacts as well. A saved address may now belong to a different cluster, so the node does not join a
    /// member at that address if the member has lost its state. Without contacts, the node becomes ready shortly, even
    /// if it has not reached any peer.
    ///
    /// # Errors
    /// Returns an error if the data is corrupt or in a different format. The node is unchanged in that case.
    pub fn restore(&self, saved: &[u8]) -> Result<(), SnapshotError> {
        self.run(|state, now| {
            let node = state.node.node_mut();
            restore_node(node, now, saved)?;
            state.startup.expect_cluster(node, now);
            Ok(())
        })
    }
}

/// For adapters: gives a node the wall-clock time, before the node has a handle. Call it before [`restore_node`], so
/// that the time since the save counts against TTLs.
pub fn set_system_date<P: Peer>(node: &mut Node<P>, now: Instant) {
    if let Some(unix_ms) = system_date() {
        node.handle_wall_clock(now, unix_ms);
    }
}

/// For adapters: restores the state from [`Handle::save`], or a snapshot, before the node has a handle.
///
/// # Errors
/// Returns the same errors as [`Handle::restore`].
pub fn restore_node<P: Peer>(node: &mut Node<P>, now: Instant, saved: &[u8]) -> Result<(), SnapshotError> {
    let (cluster, snapshot) = split(saved).ok_or(SnapshotError::Damaged)?;
    node.restore(now, snapshot)?;
    if cluster != 0 {
        node.resume_cluster(cluster);
    }
    Ok(())
}

/// Returns the cluster's id and the snapshot.
fn split(saved: &[u8]) -> Option<(u64, &[u8])> {
    let Some(rest) = saved.strip_prefix(MAGIC) else { return Some((0, saved)) };
    let (cluster, rest) = rest.split_first_chunk()?;
    let (check, snapshot) = rest.split_first_chunk()?;
    let cluster = u64::from_be_bytes(*cluster);
    (cluster == !u64::from_be_bytes(*check)).then_some((cluster, snapshot))
}
