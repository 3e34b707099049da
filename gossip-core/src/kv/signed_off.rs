//! In place of signed own keys, without the feature `identities`.

use gossip_crdt::Dot;

use super::item::Item;
use super::key::Key;
use super::{Blob, KvState};
use crate::identity::{Identity, NodeId};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;
use crate::wire::ClusterKey;

#[derive(Debug, Default)]
pub(super) struct OwnKeys(());

#[allow(clippy::unused_self, reason = "as with the feature")]
impl OwnKeys {
    pub(super) fn are_signed(&self) -> bool {
        false
    }

    pub(super) fn sign(&self, _: &ClusterKey, _: &Key, _: &Dot<Identity>, value: Blob) -> Blob {
        value
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    pub(super) fn keep_deleted(&self, _: NodeId, _: &Key, _: &mut Item, _: &Item) {}

    pub(super) fn defend(&mut self, _: (Instant, NodeId), _: &Key, _: &Item, _: &Item) {}
}

#[allow(clippy::unused_self, reason = "as with the feature")]
impl<P: Peer> KvState<P> {
    pub(super) fn trusting(&mut self, cx: &mut Cx<'_, P>, restore: impl FnOnce(&mut Self, &mut Cx<'_, P>)) {
        restore(self, cx);
    }

    pub(super) fn is_by_owner(&self, _: &Cx<'_, P>, _: &Key, _: &Item) -> bool {
        true
    }
}
