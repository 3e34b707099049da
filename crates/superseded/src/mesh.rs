//! `gossip-mesh` and `gossip-member`.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::Keyring;
use gossip_core::broadcast::BroadcastError;
use gossip_core::kv::Scope;
use gossip_mesh::committee::{Claim, Name, registry};
use gossip_mesh::inbox::{Inbox, Letter};
use gossip_mesh::keys::{self, ChangeLog, Page, Tip};
use gossip_mesh::messages::{MessageId, SendOptions};
use gossip_mesh::queries::{self, Counts, News, Replies, Reply};
use gossip_mesh::tasks::{Batch, Cursor, Order, Queue, Update, Watch};
use gossip_mesh::transport::Address;
use gossip_mesh::{Bytes, Event, Mesh, NodeId, Owed, Result, Subscription, secrets};

fn methods<P: Address>(mesh: &Mesh<P>) {
    let _: NodeId = mesh.with(|_services, node, _now| node.identity().id);
    let _: &(dyn Send + Sync) = &mesh.hold_data_dir();
    let _: Subscription<Event<P>> = mesh.events_with_history();
    let _: &Arc<ChangeLog<P>> = mesh.change_log();
    let _: Result<()> = mesh.check_writable();
    let _: Queue<P> = mesh.task_queue();
    let _: Result<MessageId, BroadcastError> = mesh.try_publish(SendOptions::new(), Bytes::new(), Bytes::new());
    let _: Result<Vec<MessageId>, BroadcastError> = mesh.try_publish_many(SendOptions::new(), Bytes::new(), &[]);
}

async fn async_methods<P: Address>(mesh: &Mesh<P>, replies: &mut Replies<P>, lock: Name, timeout: Duration) {
    let _: Result<Option<registry::Agreed>> = mesh.committee().get_within("key", timeout).await;
    let _: Result<Claim<P>> = mesh.committee().claim_for(lock, String::new(), timeout).await;
    let _: Option<News> = replies.news().await;
}

fn functions(keyring: &Keyring, path: &Path) {
    let _: bool = keys::is_hidden(Scope::Shared, b"key");
    let _: Result<()> = queries::check_name("load");
    let _: String = secrets::key_names(keyring);
    let _: Result<usize> = secrets::read_secret(path, "keyring", "hint").map(|secret| secret.len());
}

fn key_types(_: Tip, _: Page) {}

fn query_types(_: Counts, _: Reply) {}

fn task_types<P: Address>(_: Batch<P>, _: Update, _: Order, _: Watch<P>, _: Cursor) {}

async fn renamed_types<P: Address>(mesh: &Mesh<P>, inbox: &Inbox<P>) {
    use gossip_member::Owed::*;

    let _: Vec<Owed> = mesh.drain().await;
    let _: [Owed; 6] = [Writes(1), Messages(1), Answers(1), Letters(1), Tasks(1), Seat];
    if let Some(Letter { from, data }) = inbox.take().await {
        let _: Letter = gossip_member::Letter { from, data };
    }
}
