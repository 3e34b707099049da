//! Creates a node from its options, and loads its keys and stored state before it handles any packet.

use std::net::SocketAddr;

use gossip_core::{Instant, Node};
use gossip_handle::Handle;

use crate::error::BindError;
use crate::options::Options;

/// `unix_ms` overrides the system's wall clock.
pub(crate) fn create_node(
    options: Options,
    addr: SocketAddr,
    now: Instant,
    unix_ms: Option<u64>,
) -> Result<Node<SocketAddr>, BindError> {
    let (identity, seed) = options.starts.next(options.identity, options.seed);
    let mut node = Node::new(identity, addr, options.config, seed, now).map_err(BindError::Config)?;
    match unix_ms {
        Some(unix_ms) => node.handle_wall_clock(now, unix_ms),
        None => gossip_handle::set_system_date(&mut node, now),
    }
    node.set_relay_limit(gossip_core::DEFAULT_RELAY_LIMIT);
    #[cfg(feature = "sealed")]
    if let Some(keyring) = options.keyring {
        node.set_keyring(now, keyring);
    }
    #[cfg(feature = "access")]
    if let Some(invite) = options.invite.filter(|invite| invite.ticket.is_some()) {
        node.set_access(now, &invite, options.saved_access.as_deref()).map_err(BindError::Access)?;
    }
    if let Some(id) = options.cluster_id {
        node.resume_cluster(id);
    }
    if let Some(snapshot) = &options.snapshot {
        gossip_handle::restore_node(&mut node, now, snapshot).map_err(BindError::Snapshot)?;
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

/// Returns a closure that applies the options that concern the handle.
pub(crate) fn preparation(options: &Options) -> impl FnOnce(&Handle<SocketAddr>) + use<> {
    let skips_history = options.skip_history;
    let is_named = options.name.is_some();
    #[cfg(feature = "access")]
    let contacts = options.invite.as_ref().map(|invite| invite.contacts.clone());
    move |handle| {
        #[cfg(feature = "access")]
        if let Some(contacts) = contacts {
            handle.set_contacts(contacts);
        }
        if skips_history {
            handle.skip_history();
        }
        if is_named {
            handle.ignore_agents();
        }
    }
}
