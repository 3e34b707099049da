//! Caches the worker load reported by other members. All clients share the cache, which bounds network traffic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::NodeId;
use gossip_mesh::Mesh;
use gossip_mesh::tasks::Workload;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// Time for which answers are used again.
const MAX_AGE: Duration = Duration::from_secs(1);

pub(super) type Workloads = BTreeMap<NodeId, Workload>;

#[derive(Default)]
pub(super) struct WorkloadCache(Mutex<Option<(Instant, Arc<Workloads>)>>);

impl WorkloadCache {
    pub(super) async fn get(&self, mesh: &Mesh) -> Arc<Workloads> {
        let mut latest = self.0.lock().await;
        if let Some((_, workloads)) = latest.as_ref().filter(|(at, _)| at.elapsed() < MAX_AGE) {
            return Arc::clone(workloads);
        }
        let workloads = Arc::new(mesh.workloads().await);
        *latest = Some((Instant::now(), Arc::clone(&workloads)));
        workloads
    }
}
