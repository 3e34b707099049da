//! Chooses a unique name for an MCP session's member. Every window of a client starts a session with the same
//! arguments, and a name conflict would force the older member to leave. Additional sessions on this machine therefore
//! get a numeric suffix.

use std::collections::BTreeSet;
use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::time::Duration;

use gossip_core::NodeId;
use gossip_mesh::Invite;
use gossip_mesh::internal::read_secret;
use rustix::fs::{FlockOperation, flock};
use rustix::io::{Errno, FdFlags, fcntl_setfd};
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::store::{LastKey, Store};
use crate::args::McpArgs;
use crate::exit::Failure;
use crate::{digits, output, socket};

/// Time for which a session waits for its own name. A client that restarts may still have a session that is leaving.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(3);
const LOCK_INTERVAL: Duration = Duration::from_millis(50);
const MAX_SESSIONS: u32 = 100;

/// A name that no other session of this user has in the cluster, until this is dropped and the member has ended.
pub(super) struct Name {
    pub(super) text: String,
    pub(super) store: Store,
    _locks: Vec<File>,
}

impl Name {
    /// Returns `None` if the arguments have no name. The locks are files beside `socket`, and in a
    /// folder that does not depend on the client's environment.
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

        if args.identity.is_some() {
            return Err(Failure::failed(format!(
                "another session is named {wanted}, and two sessions cannot share a key pair"
            ))
            .hint("give each client its own --name and --identity"));
        }
        for number in 2..=MAX_SESSIONS {
            if let Some(name) = attempt(format!("{wanted}-{number}"))? {
                output::warn(&format!("another session is named {wanted}, so this one uses the name {}", name.text));
                return Ok(Some(name));
            }
        }
        Err(Failure::failed(format!("{MAX_SESSIONS} sessions are already named {wanted}"))
            .hint("close some sessions, or change --name"))
    }

    fn try_lock(text: String, cluster: &Cluster, socket: &Path) -> Result<Option<Self>, Failure> {
        let key = NodeId::from_name(&format!("{} {text}", cluster.checksum)).to_string();
        let Some(lock) = lock_beside(socket, &key)? else { return Ok(None) };
        let mut locks = match lock_for_user(&text, cluster) {
            Ok(Some(locks)) => locks,
            Ok(None) => return Ok(None),
            Err(failure) => {
                output::warn(&format!(
                    "a client with a different environment may use the same name: {}",
                    failure.message
                ));
                Vec::new()
            }
        };
        locks.push(lock);
        if cluster.checksum.is_empty() {
            output::warn(
                "unread messages will be lost when this session ends, because the invite is not in a regular file",
            );
            return Ok(Some(Self { text, store: Store::default(), _locks: locks }));
        }

        let store = Store::of_member(&key);
        if let Some(last_key) =
            cluster.origin.as_ref().and_then(|origin| LastKey::of_client(&format!("{origin} {text}")))
        {
            if let Some(former) = last_key.get().filter(|former| *former != key) {
                // A session that began before the key rotation may still have the name.
                let Some(_former_lock) = lock_beside(socket, &former)? else { return Ok(None) };
                store.adopt(&former);
            }
            last_key.set(&key);
        }
        Ok(Some(Self { text, store, _locks: locks }))
    }
}

fn lock_beside(socket: &Path, key: &str) -> Result<Option<File>, Failure> {
    lock_file(&socket.with_file_name(format!("name-{key}.lock")))
}

/// Locks a name for each identifier of the cluster. Returns `None` if another session has one of the locks.
fn lock_for_user(name: &str, cluster: &Cluster) -> Result<Option<Vec<File>>, Failure> {
    let folder = socket::fixed_folder();
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&folder);
    created.map_err(|error| Failure::failed(format!("cannot create {}: {error}", folder.display())))?;
    let lock = |identifier: &String| {
        let path = folder.join(format!("session-{}.lock", NodeId::from_name(&format!("{identifier} {name}"))));
        socket::check_folder(&path)?;
        lock_file(&path)
    };
    cluster.identifiers.iter().map(lock).collect()
}

/// Returns `None` if another session has the lock.
fn lock_file(path: &Path) -> Result<Option<File>, Failure> {
    let failed = |error: std::io::Error| Failure::failed(format!("cannot lock {}: {error}", path.display()));
    let lock = File::create(path).map_err(failed)?;
    // The member inherits the lock. It outlives a killed session by a second, and may have the port of the invite.
    fcntl_setfd(&lock, FdFlags::empty()).map_err(|error| failed(error.into()))?;
    match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(Some(lock)),
        Err(Errno::WOULDBLOCK) => Ok(None),
        Err(error) => Err(failed(error.into())),
    }
}

/// Tells clusters apart.
struct Cluster {
    /// The end of the invite; empty if that cannot be read.
    checksum: String,
    /// The label with the invite's path, or else with its contacts. These outlast a key rotation.
    origin: Option<String>,
    /// The checksum, and a hash of each key. Invites with different contacts are for the same cluster if they share one.
    /// Empty without a valid invite, because unrelated sessions would share the checksum.
    identifiers: BTreeSet<String>,
}

/// The agent reports an invite that cannot be read.
fn cluster_of(args: &McpArgs) -> Cluster {
    let invite = match &args.invite_file {
        // A pipe can be read only once, and that is for the agent.
        Some(file) if file.is_file() => read_secret(file, "invite", "").ok(),
        Some(_) => None,
        None => std::env::var(Invite::VARIABLE).ok().map(Zeroizing::new),
    };
    let text = invite.unwrap_or_default();
    let invite = Invite::parse(&text).ok();
    let origin = invite.as_ref().map(|invite| {
        let path = args.invite_file.as_ref().and_then(|file| std::path::absolute(file).ok());
        let place = path.map_or_else(|| invite.contacts.join(" "), |path| path.display().to_string());
        format!("{} {place}", invite.cluster)
    });

    let checksum: String = text.trim().chars().rev().take(8).collect();
    let identifiers =
        invite.iter().flat_map(|invite| key_hashes(invite).into_iter().chain([checksum.clone()])).collect();
    Cluster { checksum, origin, identifiers }
}

fn key_hashes(invite: &Invite) -> Vec<String> {
    let hash = |key: &[u8; 32]| NodeId::from_name(&format!("{} {}", invite.cluster, digits::write(key))).to_string();
    invite.keyring.expose().flatten().map(hash).collect()
}
