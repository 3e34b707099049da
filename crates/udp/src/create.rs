//! Creates a node from its options. It has its keys and its stored state before it handles a packet.

use std::net::SocketAddr;

use gossip_core::{Instant, Node};

use crate::error::BindError;
use crate::options::Options;

pub(crate) fn create_node(options: Options, addr: SocketAddr, now: Instant) -> Result<Node<SocketAddr>, BindError> {
    let mut node = Node::new(options.identity, addr, options.config, options.seed, now).map_err(BindError::Config)?;
    node.set_extra(&options.extra).map_err(BindError::Config)?;
    gossip_handle::set_system_date(&mut node, now);
    node.set_relay_limit(gossip_core::DEFAULT_RELAY_LIMIT);
    #[cfg(feature = "sealed")]
    if let Some(keyring) = options.keyring {
        node.set_keyring(now, keyring);
    }
    if let Some(id) = options.cluster_id {
        node.resume_cluster(id);
    }
    if let Some(snapshot) = &options.snapshot {
        gossip_handle::restore_node(&mut node, now, snapshot).map_err(BindError::Snapshot)?;
    }
    for (batch, bytes) in options.journal.iter().enumerate() {
        node.restore(now, bytes).map_err(|source| BindError::Journal { batch, source })?;
    }
    #[cfg(feature = "identities")]
    if let Some((key, roster)) = options.signing {
        let is_foreign = key.is_admitted(&node.config().cluster) == Some(false);
        if is_foreign || node.set_key_pair(now, key, roster).is_err() {
            return Err(BindError::KeyPair);
        }
    }
    if let Some(name) = options.name {
        node.set_name(now, &name).map_err(|_| BindError::Name { name })?;
    }
    Ok(node)
}
