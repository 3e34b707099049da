//! No-op replacements for write acknowledgements (`acks`) and replica comparisons (`diff`), used when the `reports`
//! feature is disabled.

use gossip_crdt::Dot;
use gossip_reconcile::Found;

use crate::identity::{Identity, NodeId};
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::data::store::Store;
use crate::kv::repair::compare::{Role, Running};
use crate::kv::{KvState, Version};
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::time::Instant;
use crate::wire::kv::Seen;

/// An uninhabited placeholder type, because comparisons produce no reports in this build.
#[derive(Debug)]
pub(in crate::kv) enum Report {}

/// A placeholder that is always empty, because writes cannot be awaited in this build.
#[derive(Debug, Default)]
pub(in crate::kv) struct PendingAcks(());

impl PendingAcks {
    pub(in crate::kv) fn has(&self, _: &Dot<Identity>) -> bool {
        false
    }

    pub(in crate::kv) fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    pub(in crate::kv) fn acknowledge<P: Peer>(&mut self, _: &mut Cx<'_, P>, _: NodeId, _: impl Fn(&Version) -> bool) {}

    pub(in crate::kv) fn receive<P: Peer>(&mut self, _: &mut Cx<'_, P>, _: NodeId, _: &Seen<'_>) {}
}

impl<P: Peer> KvState<P> {
    pub(crate) fn handle_storeless(&mut self, _: &mut Cx<'_, P>, _: NodeId) {}

    pub(in crate::kv) fn request_acks_if_due(&mut self, _: &mut Cx<'_, P>) {}

    pub(in crate::kv) fn handle_receipt(&mut self, _: &mut Cx<'_, P>, _: &Source<'_, P>, _: &Seen<'_>) {}

    pub(in crate::kv) fn diff_if_due(&mut self, _: &mut Cx<'_, P>) {}

    pub(in crate::kv) fn record_sent(&mut self, _: &P, _: Role, _: usize) {}

    pub(in crate::kv) fn record_answer(_: &mut Running<P>, _: &Store, _: usize, _: &[Found]) {}

    pub(in crate::kv) fn record_received(&mut self, _: &P, _: usize) {}

    pub(in crate::kv) fn record_remote_state(&mut self, _: &Cx<'_, P>, _: &P, _: &Key, _: &Item) {}

    pub(in crate::kv) fn record_announced(&mut self, _: &P, _: Dot<Identity>) {}

    pub(in crate::kv) fn end_diff_if_named(&mut self, _: &mut Cx<'_, P>) {}

    pub(in crate::kv) fn ask_for_names(&mut self, _: &mut Cx<'_, P>) {}
}

impl<P> Running<P> {
    pub(in crate::kv) fn deadline(&self) -> Option<Instant> {
        None
    }

    pub(in crate::kv) fn is_naming(&self) -> bool {
        false
    }
}
