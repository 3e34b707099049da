//! `gossip invite`: prints the secret string with which a member joins.

use std::path::PathBuf;

use gossip_api::current::{GetConfig, GetInvite, GetKeyring};
use gossip_core::Keyring;
use gossip_mesh::Invite;
use gossip_mesh::transport::Contact;
use rustix::fs::{FileType, Mode, fchmod, fstat};
use zeroize::Zeroizing;

use crate::args::InviteArgs;
use crate::client::Client;
use crate::exit::Failure;
use crate::mesh_error::failure;
use crate::{output, socket};

pub(crate) async fn run(args: InviteArgs, socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let invite = if let Some(admin) = &args.admin {
        exposed(crate::access::invite(admin, &args, socket).await?)?
    } else if args.new {
        exposed(Invite::new(keyring([Some(&*new_key(&Keyring::default())?)].into_iter())?, args.contacts))?
    } else {
        let client = Client::new(socket::find(socket)?);
        let keeps_contacts = args.contacts.is_empty() && (args.add_key || args.first_key);
        let contact = if keeps_contacts { configured_contacts(&client).await? } else { args.contacts };
        let given = client.call(&GetInvite { contact }).await?;
        let mut invite = Invite::parse(&given.invite).map_err(failure)?;
        let added = args.add_key.then(|| new_key(&invite.keyring)).transpose()?;
        if args.first_key {
            warn_of_members_behind(&client).await?;
        }
        let kept = if args.first_key { 1 } else { usize::MAX };
        invite.keyring = keyring(added.as_deref().map(Some).into_iter().chain(invite.keyring.expose().take(kept)))?;
        gossip_api::current::Invite { needs_key_pair: given.needs_key_pair, ..exposed(invite)? }
    };
    if invite.contacts.iter().all(|contact| is_loopback(contact)) {
        output::note("this invite works on this machine only, because its contacts are loopback addresses");
    }
    if invite.needs_key_pair {
        output::note(
            "a new member also needs a key pair: create one with `gossip keygen --identity \
             FILE`, and pass it with `--identity FILE`",
        );
    }
    close_output_to_others()?;
    if json { output::json(&invite) } else { output::line(&invite.invite) }
}

/// Names the members that an invite with only the first key would cut off.
async fn warn_of_members_behind(client: &Client) -> Result<(), Failure> {
    let keyring = client.call(&GetKeyring).await?;
    if keyring.lines.len() == 1 {
        output::warn(
            "this agent has only one key, so this invite changes nothing; reload the agent with the new key first",
        );
    }
    let lower_lines = keyring.lines.iter().skip(1);
    let behind: Vec<&str> = lower_lines.flat_map(|line| &line.members).map(String::as_str).collect();
    if !behind.is_empty() {
        output::warn(&format!("this invite drops a key that these members still use: {}", behind.join(", ")));
    }
    Ok(())
}

/// The agent's contacts that other machines can use, too.
async fn configured_contacts(client: &Client) -> Result<Vec<String>, Failure> {
    let running = client.call(&GetConfig).await?;
    let contacts =
        running.config["agent"]["join"].as_array().into_iter().flatten().filter_map(|contact| contact.as_str());
    Ok(contacts.filter(|contact| !is_loopback(contact)).map(String::from).collect())
}

pub(crate) fn is_loopback(contact: &str) -> bool {
    Contact::parse(contact).is_ok_and(|contact| contact.is_loopback())
}

/// Checks the contacts, and writes the invite as its string.
pub(crate) fn exposed(invite: Invite) -> Result<gossip_api::current::Invite, Failure> {
    invite.contacts.iter().try_for_each(|contact| Contact::parse(contact).map(drop)).map_err(failure)?;
    let text = invite.expose().map_err(failure)?;
    Ok(gossip_api::current::Invite { invite: text.to_string(), contacts: invite.contacts, needs_key_pair: false })
}

/// Generates a key whose id differs from that of every key in the keyring.
pub(crate) fn new_key(beside: &Keyring) -> Result<Zeroizing<[u8; 32]>, Failure> {
    let mut key = Zeroizing::new([0; 32]);
    loop {
        getrandom::fill(&mut *key).map_err(|error| Failure::failed(format!("cannot create a key: {error}")))?;
        if beside.expose().all(|other| Keyring::from_keys([Some(&*key), other]).is_ok()) {
            return Ok(key);
        }
    }
}

fn keyring<'a>(keys: impl Iterator<Item = Option<&'a [u8; 32]>>) -> Result<Keyring, Failure> {
    Keyring::from_keys(keys).map_err(|error| Failure::failed(format!("cannot create the invite's keyring: {error}")))
}

/// The shell creates the file of `gossip invite > FILE` for all users to read.
pub(crate) fn close_output_to_others() -> Result<(), Failure> {
    let output = std::io::stdout();
    match fstat(&output) {
        Ok(file) if FileType::from_raw_mode(file.st_mode).is_file() && file.st_mode & 0o077 != 0 => {
            fchmod(&output, Mode::RUSR | Mode::WUSR).map_err(|error| {
                Failure::failed(format!(
                    "the output file is accessible to other users, and its permissions cannot be changed: {error}"
                ))
            })
        }
        _ => Ok(()),
    }
}
