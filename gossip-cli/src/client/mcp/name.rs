//! The name of a session's own member. Each window of a client starts a session with the same arguments, and of two members
//! with one name the older would have to leave. So a further session on this machine gets the name with a number.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use gossip_core::NodeId;
use gossip_mesh::Invite;
use rustix::fs::{FlockOperation, flock};
use rustix::io::{Errno, FdFlags, fcntl_setfd};
use tokio::time::{Instant, sleep};

use super::store::Store;
use crate::args::McpArgs;
use crate::exit::Failure;
use crate::output;

/// Time for which a session waits for its own name. A client that restarts may still have a session that is leaving.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(3);
const LOCK_INTERVAL: Duration = Duration::from_millis(50);
const MAX_SESSIONS: u32 = 100;

/// A name that no other session of this user has in the cluster, until this is dropped and the member has ended.
pub(super) struct Name {
    pub(super) text: String,
    pub(super) store: Store,
    _lock: File,
}

impl Name {
    /// Returns `None` if the arguments have no name. The locks are files beside `socket`.
    pub(super) async fn claim(args: &McpArgs, socket: &Path) -> Result<Option<Self>, Failure> {
        let Some(wanted) = &args.name else { return Ok(None) };
        let cluster = cluster_of(args);
        let attempt = |text: String| Self::try_lock(text, &cluster, socket);

        let deadline = Instant::now() + PREDECESSOR_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(name) = attempt(wanted.clone())? {
                return Ok(Some(name));
            }
            sleep(LOCK_INTERVAL).await;
        }

        for number in 2..=MAX_SESSIONS {
            if let Some(name) = attempt(format!("{wanted}-{number}"))? {
                output::warn(&format!("another session is called {wanted}, so this one is {}", name.text));
                return Ok(Some(name));
            }
        }
        Err(Failure::failed(format!("{MAX_SESSIONS} sessions are called {wanted}"))
            .hint("close some, or change --name"))
    }

    fn try_lock(text: String, cluster: &str, socket: &Path) -> Result<Option<Self>, Failure> {
        let key = NodeId::from_name(&format!("{cluster} {text}")).to_string();
        let path = socket.with_file_name(format!("name-{key}.lock"));
        let failed = |error: std::io::Error| Failure::failed(format!("cannot lock {}: {error}", path.display()));
        let lock = File::create(&path).map_err(failed)?;
        // The member inherits the lock. It outlives a killed session by a second, and may have the port of the invite.
        fcntl_setfd(&lock, FdFlags::empty()).map_err(|error| failed(error.into()))?;
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) if cluster.is_empty() => {
                output::warn("unread messages end with this session, because the invite is not in a regular file");
                Ok(Some(Self { text, store: Store::default(), _lock: lock }))
            }
            Ok(()) => Ok(Some(Self { text, store: Store::of_member(&key), _lock: lock })),
            Err(Errno::WOULDBLOCK) => Ok(None),
            Err(error) => Err(failed(error.into())),
        }
    }
}

/// Tells clusters apart by the checksum at the end of the invite. The agent reports an invite that cannot be read.
fn cluster_of(args: &McpArgs) -> String {
    let invite = match &args.invite_file {
        // A pipe can be read only once, and that is for the agent.
        Some(file) if file.is_file() => std::fs::read_to_string(file).ok(),
        Some(_) => None,
        None => std::env::var(Invite::VARIABLE).ok(),
    };
    invite.unwrap_or_default().trim().chars().rev().take(8).collect()
}
