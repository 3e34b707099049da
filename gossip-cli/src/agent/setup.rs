//! Starts the member as the command line and the settings say.

use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use gossip_adapter_tokio_udp::{BindError, Options, UdpNode};
use gossip_core::{Identity, KeyPair, Keyring, NodeId, Roster};
use gossip_member::{Member, OpenError};
use gossip_store::DataDir;

use super::address;
use super::advertise::{self, Advertised};
use super::contact::Contact;
use super::member::{Files, MemberHandle, OwnAddress};
use super::settings::Settings;
use super::stored;
use crate::args::AgentArgs;
use crate::exit::Failure;
use crate::profile::{self, Profile};
use crate::{identity, keyring};

/// The addresses to bind and to advertise, and the keyring, checked before anything is opened.
pub(super) struct Setup {
    bind: SocketAddr,
    advertise: Advertised,
    keyring: Option<Keyring>,
    signing: Option<(KeyPair, Roster)>,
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

    /// The bound address of the started member, and whether its advertised address is a guess.
    pub(super) fn own_address(&self, node: &UdpNode) -> OwnAddress {
        OwnAddress { bound: node.local_addr(), guessed: self.advertise.guessed }
    }

    /// Opens the data folder and the socket, and starts the member on them. Returns its name, too.
    pub(super) fn start(
        &self,
        args: &AgentArgs,
        settings: &Settings,
    ) -> Result<(UdpNode, MemberHandle, String), Failure> {
        let now_ms = unix_ms();
        let (name, generation, disk) = match &args.data_dir {
            Some(folder) => {
                let opened = DataDir::open(folder, args.name.as_deref(), generated_name, now_ms);
                let (dir, start) = opened.map_err(stored::failure)?;
                let (name, generation) = (start.name.clone(), start.identity.generation);
                (name, generation, Some(Files::open(folder, dir, start).map_err(stored::failure)?))
            }
            None => (args.name.clone().unwrap_or_else(generated_name), now_ms, None),
        };
        let (files, stored) = disk.unzip();
        let profile = Profile::new(&name, settings.file.agent.tags.clone()).map_err(profile::refused)?;

        let config = settings.file.node.clone();
        let mut options = Options::new(Identity::new(NodeId::from_name(&name), generation), config.clone());
        // `Options::new` turns the stream lane on. The settings may have turned it off.
        options.config.transport = config.transport.clone();
        options.advertise = self.advertise.addr;
        let bound = gossip_adapter_tokio_udp::open(self.bind, &options).map_err(|error| unbound(&error))?;

        let mut wanted = gossip_member::Settings::new(profile, generation, bound.advertised(), config, unix_ms());
        wanted.keyring.clone_from(&self.keyring);
        wanted.signing.clone_from(&self.signing);
        wanted.contacts = settings.contact_names();
        wanted.tasks = settings.file.tasks.with_weights(settings.file.agent.task_weights);
        let opened = Member::open(wanted, stored, options.seed, bound.now());
        let Member { node, services } = opened.map_err(|error| refused(error, files.as_ref()))?;
        let (node, services) = bound.start(node, |handle| handle.attach(services).expect("a new node has no layers"));
        Ok((node, MemberHandle::new(services, files), name))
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

fn refused(error: OpenError, files: Option<&Files>) -> Failure {
    match (files.and_then(|files| files.damage(&error)), error) {
        (Some(damage), _) => stored::failure(damage),
        (_, OpenError::Profile(error)) => profile::refused(error),
        (_, OpenError::Certificate) => {
            Failure::input("the pass in the file of --identity is for another member or cluster")
                .hint("`gossip admit --cluster LABEL FILE ID` makes a new one")
        }
        (_, error) => Failure::failed(error),
    }
}

fn unbound(error: &BindError) -> Failure {
    match error {
        BindError::Socket { source, .. } if source.kind() == std::io::ErrorKind::AddrInUse => Failure::failed(error)
            .hint("--bind IP:0 picks a free port; `gossip info` shows whether an agent is running"),
        BindError::Listener { source, .. } if source.kind() == std::io::ErrorKind::AddrInUse => {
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
