//! Asks the workers how busy they are.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::NodeId;
use gossip_member::query::{News, Query, Reply, Workload};

use crate::internal::{MeshExt as _, RepliesExt as _};
use crate::mesh::Mesh;
use crate::transport::Address;

/// Maximum number of workers that are asked. That leaves most of the node's direct messages to the application.
const MAX_ASKED: usize = 256;
/// Time for their answers.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// # Load of workers
impl<P: Address> Mesh<P> {
    /// Queries up to 256 other members that have workers for their busy slots. A member is omitted if it does not
    /// respond within half a second.
    pub async fn workloads(&self) -> BTreeMap<NodeId, Workload> {
        let me = self.id();
        let workers: Vec<NodeId> = self.with(|services, _, _| {
            services.tasks().workers().map(|(id, ..)| id).filter(|id| *id != me).take(MAX_ASKED).collect()
        });
        let query =
            Query { name: Workload::REQUEST.into(), data: Vec::new(), tags: BTreeMap::new(), timeout: ANSWER_TIMEOUT };
        let requests: Vec<_> = workers.into_iter().filter_map(|id| self.ask(Some(id), query.clone()).ok()).collect();

        let mut workloads = BTreeMap::new();
        for mut request in requests {
            if let Some(News::Reply { from, reply: Reply::Answer(bytes), .. }) = request.news().await {
                workloads.extend(Workload::decode(&bytes).map(|workload| (from, workload)));
            }
        }
        workloads
    }
}
