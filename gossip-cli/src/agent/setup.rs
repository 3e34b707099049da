//! The member's settings, as the command line and the configuration file give them.

use gossip_core::Keyring;
use gossip_mesh::internal::BuilderExt as _;
use gossip_mesh::{Builder, Cause, Error, ErrorKind, Mesh, secrets};

use super::defaults::{self, Defaults};
use super::endpoints::Endpoints;
use super::settings::Settings;
use super::signing::Signing;

use crate::args::AgentArgs;
use crate::exit::Failure;
use crate::mesh_error::failure;
use crate::{identity, profile};

/// An agent whose addresses and key files are valid.
pub(super) struct Setup {
    pub(super) builder: Builder,
    pub(super) signing: Option<Signing>,
    pub(super) defaults: Defaults,
}

/// Checks addresses and key files, before anything is opened. The builder has no data directory yet.
pub(super) fn prepare(args: &AgentArgs, settings: &Settings) -> Result<Setup, Failure> {
    let endpoints = Endpoints::resolve(args, settings)?;
    let keyring = read_keyring(args, settings)?;
    let signing = identity::read(args)?.map(|(key, roster)| Signing { key, roster });
    let has_key = keyring.is_some() || settings.invite.is_some();
    let defaults = Defaults::choose(args, has_key, &endpoints.reach(settings)?)?;

    let mut builder = endpoints.apply(builder(args, settings));
    builder = keyring.into_iter().fold(builder, Builder::keyring);
    if defaults.uses_local_key {
        builder = builder.local_keyring(defaults::local_keyring()?);
    }
    if let Some(Signing { key, roster }) = &signing {
        builder = builder.identity(key.clone(), roster.clone());
    }
    Ok(Setup { builder, signing, defaults })
}

fn builder(args: &AgentArgs, settings: &Settings) -> Builder {
    let file = &settings.file;
    let mut builder = Mesh::builder(args.name.clone().unwrap_or_else(generated_name))
        .cluster(&file.node.cluster)
        .join(&file.agent.join)
        .inbox()
        .config(file.node.clone())
        .relay_limit(file.agent.relay_bytes_per_second)
        .drain_time(file.agent.drain_time())
        .max_delayed(file.tasks.max_delayed)
        .max_result_disk_bytes(file.tasks.max_result_disk_bytes)
        .task_limits(file.tasks.with_weights(file.agent.task_weights));
    builder = settings.invite.iter().cloned().fold(builder, Builder::invite);
    builder = file.agent.committee.get().into_iter().fold(builder, Builder::committee);
    builder = file.agent.tags.iter().fold(builder, |builder, (key, value)| builder.tag(key, value));
    if args.insecure {
        builder = builder.insecure();
    }
    if args.force {
        builder = builder.force();
    }
    if args.name.is_none() { builder.prefer_stored_name() } else { builder }
}

/// Warns of settings that are valid, but rarely meant.
pub(super) fn warn_of_likely_mistakes(args: &AgentArgs, settings: &Settings) {
    settings.file.agent.committee.warn_if_fragile();
    if args.force {
        tracing::warn!("--force accepts a missing key or that of another cluster, so remove it before the next start");
    }
    for tag in args.tag.iter().filter(|tag| tag.split_once(',').is_some_and(|(_, rest)| rest.contains('='))) {
        tracing::warn!("--tag {tag:?} is one tag with a comma in its value; repeat --tag for several tags");
    }
}

/// The failure of a start.
pub(super) fn refused(error: Error) -> Failure {
    match error.kind {
        ErrorKind::AddressInUse if error.cause == Some(Cause::StreamLane) => {
            failure(error).hint("--bind IP:0 picks a free port; --no-stream works without TCP")
        }
        ErrorKind::AddressInUse => {
            failure(error).hint("--bind IP:0 picks a free port; `gossip info` shows whether an agent is running")
        }
        _ => failure(error),
    }
}

/// Reads the keyring that the command line names, or else takes that of the invite.
pub(super) fn read_keyring(args: &AgentArgs, settings: &Settings) -> Result<Option<Keyring>, Failure> {
    if settings.invite.as_ref().is_some_and(|invite| invite.ticket.is_some()) {
        if args.keyring.is_some() {
            tracing::warn!("--keyring has no effect, because the key is managed by the invite's admin");
        }
        return Ok(None);
    }
    let keyring = args.keyring.as_deref().map(secrets::read_keyring).transpose().map_err(failure)?;
    if let Some((file, invite)) = keyring.as_ref().zip(settings.invite.as_ref()) {
        super::encryption::warn_of_ignored_invite(file, &invite.keyring);
    }
    let keyring = keyring.or_else(|| settings.invite.as_ref().map(|invite| invite.keyring.clone()));
    if keyring.is_none() && args.identity.is_some() {
        return Err(Failure::input("--identity needs --keyring FILE").hint("`gossip keygen FILE` creates a keyring"));
    }
    let open = keyring.as_ref().is_none_or(Keyring::takes_unsealed);
    if open && args.sealed_only {
        return Err(match &args.keyring {
            Some(file) => Failure::input(format!("--sealed-only: {} contains the line `unsealed`", file.display()))
                .hint("remove that line once `gossip keyring` shows that no member needs it"),
            None if keyring.is_some() => Failure::input("--sealed-only: the invite contains the line `unsealed`")
                .hint("get a new invite after that line has been removed from the members' keyrings"),
            None => Failure::input("--sealed-only needs --keyring FILE")
                .hint("alternatively, pass --invite-file FILE; `gossip keygen FILE` creates a keyring"),
        });
    }
    Ok(keyring)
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

/// Raises the soft limit of open files, if the hard limit allows it. The usual 1024 are too few for the connections of
/// members and clients.
pub(super) fn raise_limit_of_open_files() {
    const WANTED: u64 = 8192;
    if let Err(error) = crate::open_files::raise_limit(WANTED) {
        tracing::warn!("cannot raise the limit on open files to {WANTED}: {error}");
    }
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
