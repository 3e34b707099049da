//! Starts a node as the command line and the settings say.

use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use gossip_adapter_tokio_udp::{BindError, Options, UdpNode};
use gossip_core::{Identity, KeyPair, Keyring, NodeId, Roster};
use gossip_store::{DataDir, Journal, Log, Start};

use super::address;
use super::advertise::{self, Advertised};
use super::contact::Contact;
use super::seek::OwnAddress;
use super::settings::Settings;
use super::{stored, topics};
use crate::args::AgentArgs;
use crate::exit::Failure;
use crate::profile;
use crate::{identity, keyring};

/// The addresses to bind and to advertise, and the keyring, checked before anything is opened.
pub(super) struct Setup {
    bind: SocketAddr,
    advertise: Advertised,
    keyring: Option<Keyring>,
    signing: Option<(KeyPair, Roster)>,
}

/// Name and storage of a started member.
pub(super) struct Opened {
    pub(super) name: String,
    /// The data folder and the journal of local writes; none without `--data-dir`.
    pub(super) disk: Option<(DataDir, Journal)>,
}

impl Setup {
    pub(super) async fn new(args: &AgentArgs, contacts: &[Contact]) -> Result<Self, Failure> {
        let bind = address::parse(&args.bind, "--bind", address::DEFAULT_PORT)?;
        let advertise = advertise::advertised(bind, args.advertise.as_deref(), contacts).await?;
        let keyring = read_keyring(args)?;
        if keyring.is_none() && !bind.ip().is_loopback() {
            tracing::warn!(
                "bound to {bind} without --keyring: packets are not sealed, so everybody who can reach this port can \
                 read and write everything in the cluster; keep it inside a trusted network"
            );
        }
        Ok(Self { bind, advertise, keyring, signing: identity::read(args)? })
    }

    /// The key pair of this agent, if it has one.
    pub(super) fn key_pair(&self) -> Option<KeyPair> {
        self.signing.as_ref().map(|(key, _)| key.clone())
    }

    /// The bound address of the started member, and whether its advertised address is a guess.
    pub(super) fn own_address(&self, node: &UdpNode) -> OwnAddress {
        OwnAddress { bound: node.local_addr(), guessed: self.advertise.guessed }
    }

    /// Opens the data folder, the socket and the node on it.
    pub(super) async fn start(&self, args: &AgentArgs, settings: &Settings) -> Result<(UdpNode, Opened), Failure> {
        let now_ms = unix_ms();
        let disk = match &args.data_dir {
            Some(folder) => {
                Some(DataDir::open(folder, args.name.as_deref(), generated_name, now_ms).map_err(stored::failure)?)
            }
            None => None,
        };
        // The committee opens its log later, where it cannot refuse the start.
        args.data_dir.as_deref().map(Log::open).transpose().map_err(stored::failure)?;
        let (name, identity) = match &disk {
            Some((_, start)) => (start.name.clone(), start.identity),
            None => {
                let name = args.name.clone().unwrap_or_else(generated_name);
                let identity = Identity::new(NodeId::from_name(&name), now_ms);
                (name, identity)
            }
        };
        // The id of a member with a key pair follows from the key, not from the name.
        let id = self.signing.as_ref().map_or(identity.id, |(key, _)| key.id());
        let identity = Identity::new(id, identity.generation);
        let metadata = settings.metadata(&name)?;

        let mut options = Options::new(identity, settings.file.node.clone());
        // `Options::new` turns the stream lane on. The settings may have turned it off.
        options.config.transport = settings.file.node.transport.clone();
        topics::add_own(&mut options.config.broadcast.topics);
        options.advertise = self.advertise.addr;
        options.keyring = self.keyring.clone();
        if self.signing.as_ref().and_then(|(key, _)| key.is_admitted(&options.config.cluster)) == Some(false) {
            return Err(Failure::input("the pass in the file of --identity is for another member or cluster")
                .hint("`gossip admit --cluster LABEL FILE ID` makes a new one"));
        }
        let (dir, mut start) = disk.unzip();
        options.snapshot = start.as_mut().and_then(|start| start.state.take());
        let bound = gossip_adapter_tokio_udp::bind(self.bind, options).await;
        let node = bound.map_err(|error| refused(&error, dir.as_ref()))?;
        if let Some((key, roster)) = self.signing.clone() {
            let set = node.handle().with(|node, now| node.set_key_pair(now, key, roster));
            set.map_err(|error| Failure::failed(format!("cannot use the identity: {error}")))?;
        }
        if let Some(cluster) = start.as_ref().and_then(|start| start.cluster) {
            node.handle().with(|node, _| node.resume_cluster(cluster));
        }
        let disk = match dir.zip(start) {
            Some((dir, start)) => {
                let journal = restore(&node, &dir, start)?;
                Some((dir, journal))
            }
            None => None,
        };
        node.handle()
            .with(|node, now| node.set_metadata(now, &metadata))
            .map_err(|error| Failure::input(format!("cannot set name and tags: {error}")))?;
        Ok((node, Opened { name, disk }))
    }
}

/// Reads the keyring that the command line names.
pub(super) fn read_keyring(args: &AgentArgs) -> Result<Option<Keyring>, Failure> {
    let keyring = args.keyring.as_deref().map(keyring::read).transpose()?;
    let open = keyring.as_ref().is_none_or(Keyring::takes_unsealed);
    if open && args.sealed_only {
        return Err(match &args.keyring {
            Some(file) => Failure::input(format!("--sealed-only: {} has the line `unsealed`", file.display()))
                .hint("remove that line once `gossip keyring` shows no member that needs it"),
            None => Failure::input("--sealed-only needs --keyring FILE").hint("`gossip keygen FILE` creates a keyring"),
        });
    }
    if open && keyring.is_some() {
        tracing::warn!("the keyring has the line `unsealed`, so packets that are not sealed are accepted");
    }
    Ok(keyring)
}

/// Restores the journal's writes, which follow the last snapshot, into the node.
fn restore(node: &UdpNode, dir: &DataDir, start: Start) -> Result<Journal, Failure> {
    if start.state_missing {
        tracing::warn!("the data folder has no snapshot of the last run: starting without its older keys");
    }
    node.handle()
        .with(|node, now| {
            let mut batches = start.batches.iter();
            batches.try_for_each(|batch| node.restore(now, &batch.writes)).map_err(|error| dir.damaged_journal(error))
        })
        .map_err(stored::failure)?;
    Ok(start.journal)
}

fn refused(error: &BindError, dir: Option<&DataDir>) -> Failure {
    match (error, dir) {
        (BindError::Snapshot(error), Some(dir)) => stored::failure(dir.damaged_state(error)),
        (BindError::Socket { source, .. }, _) if source.kind() == std::io::ErrorKind::AddrInUse => {
            Failure::failed(error)
                .hint("--bind IP:0 picks a free port; `gossip info` shows whether an agent is running")
        }
        (BindError::Listener { source, .. }, _) if source.kind() == std::io::ErrorKind::AddrInUse => {
            Failure::failed(error).hint("--bind IP:0 picks a free port; --no-stream works without TCP")
        }
        _ => Failure::failed(error),
    }
}

/// The host's name and a random suffix, so that agents on one host differ.
fn generated_name() -> String {
    let host = rustix::system::uname();
    let host = host.nodename().to_string_lossy();
    let host = host.split('.').next().unwrap_or_default();
    let host: String = host.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '-').take(40).collect();
    let host = if host.is_empty() { "node" } else { &host };
    let mut suffix = [0; 3];
    if getrandom::fill(&mut suffix).is_err() {
        // Without randomness, the process id still distinguishes agents on one host.
        suffix.copy_from_slice(&std::process::id().to_be_bytes()[1..]);
    }
    let suffix: String = suffix.iter().map(|byte| format!("{byte:02x}")).collect();
    let name = format!("{host}-{suffix}");
    debug_assert!(profile::check_name(&name).is_ok());
    name
}

fn unix_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generated_name_is_a_valid_one_and_differs_each_time() {
        let name = generated_name();
        assert_eq!(profile::check_name(&name), Ok(()));
        assert_ne!(name, generated_name());
    }
}
