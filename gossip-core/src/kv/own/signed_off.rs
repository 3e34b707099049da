//! No-op replacement for `signed`, which authenticates the keys in a member's own namespace. It is used when the
//! `identities` feature is disabled.

use gossip_crdt::Dot;

use crate::identity::{Identity, NodeId};
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::{Blob, KvState};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;
use crate::wire::ClusterKey;

#[derive(Debug, Default)]
pub(in crate::kv) struct OwnKeys(());

#[allow(clippy::unused_self, reason = "as with the feature")]
impl OwnKeys {
    pub(in crate::kv) fn are_signed(&self) -> bool {
        false
    }

    pub(in crate::kv) fn sign(&self, _: &ClusterKey, _: &Key, _: &Dot<Identity>, value: Blob) -> Blob {
        value
    }

    pub(in crate::kv) fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    pub(in crate::kv) fn keep_deleted(&self, _: NodeId, _: &Key, _: &mut Item, _: &Item) {}

    pub(in crate::kv) fn schedule_rewrite_if_changed(&mut self, _: (Instant, NodeId), _: &Key, _: &Item, _: &Item) {}
}

#[allow(clippy::unused_self, reason = "as with the feature")]
impl<P: Peer> KvState<P> {
    pub(in crate::kv) fn without_verification(
        &mut self,
        cx: &mut Cx<'_, P>,
        restore: impl FnOnce(&mut Self, &mut Cx<'_, P>),
    ) {
        restore(self, cx);
    }

    pub(in crate::kv) fn verify_owner(&self, _: &Cx<'_, P>, _: &Key, _: &Item) -> bool {
        true
    }
}
