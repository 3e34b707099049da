//! Access control commands for the cluster's admin. Signing happens in this process, so no agent reads the admin key.

mod apply;
mod change;
mod report;
mod seat;

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use gossip_api::current::{Access, GetAccess, GetKeyInvite, InvitedMember, UsedInvite, millis};
use gossip_core::{KeyPair, Keyring};
use gossip_mesh::Invite;
use gossip_mesh::access::{AccessError, Admin, Change, Grant, View};
use gossip_mesh::internal::access_error;
use zeroize::Zeroizing;

pub(crate) use self::change::{expel, revoke, rotate};
use crate::args::InviteArgs;
use crate::client::{Client, span};
use crate::exit::Failure;
use crate::mesh_error::failure;
use crate::{digits, output, secret, socket};

/// The difference between the clocks of two admin machines that causes no warning.
const MAX_CLOCK_SKEW_MS: u64 = 60_000;

/// The state of an agent's access.
struct Present {
    access: Access,
    view: View,
}

impl Present {
    async fn of(client: &Client) -> Result<Self, Failure> {
        let access = Access::clone(&*client.call(&GetAccess).await?);
        let view = View::decode(&digits::read(&access.view_hex).unwrap_or_default()).map_err(refused)?;
        Ok(Self { access, view })
    }

    /// Returns the members that have access, once for each invite that they have used.
    fn admitted(&self) -> impl Iterator<Item = &InvitedMember> {
        self.access.invites.iter().flat_map(|invite| &invite.members)
    }

    /// Signs the access list that follows this one, with a new cluster key.
    fn sign(&self, admin: &Admin, change: Change) -> Result<Grant, Failure> {
        admin.change(&self.view, change, &*random()?, unix_ms()).map_err(refused)
    }

    /// Reads the admin key. Call this only once, because the file may be a pipe.
    fn admin(&self, path: &Path) -> Result<Admin, Failure> {
        let hint = "pass the file created by `gossip invite --new` or `--adopt`";
        let text = gossip_mesh::internal::read_secret(path, "admin", hint).map_err(failure)?;
        let invalid = |_| Failure::input(format!("{} does not contain an admin key pair", path.display())).hint(hint);
        Ok(Admin::new(KeyPair::parse(&text).map_err(invalid)?, self.view.cluster()))
    }

    fn new_invite(&self, admin: &Admin, lifetime: Option<Duration>) -> Result<Invite, Failure> {
        let expires_ms = lifetime.map(|lifetime| unix_ms().saturating_add(millis(lifetime)));
        if expires_ms.is_some() {
            self.warn_of_postdated_list();
        }
        let mut invite = with_note(admin.invite(&self.view, expires_ms, &*random()?).map_err(refused)?);
        invite.contacts.clone_from(&self.access.contacts);
        Ok(invite)
    }

    /// Members judge an invite's expiry by the date of their access list as well as by their clocks.
    fn warn_of_postdated_list(&self) {
        let lead_ms = self.view.signed_ms().saturating_sub(unix_ms());
        if lead_ms > MAX_CLOCK_SKEW_MS {
            output::warn(&format!(
                "the access list is dated {} in the future, so members may refuse this invite as expired; if this \
                 machine's clock is correct, run `gossip rotate --admin FILE` to renew the list's date",
                span(lead_ms)
            ));
        }
    }
}

/// Makes the invite of `gossip invite --admin`.
pub(crate) async fn invite(admin: &Path, args: &InviteArgs, socket: Option<PathBuf>) -> Result<Invite, Failure> {
    for contact in &args.contacts {
        gossip_mesh::transport::Contact::parse(contact).map_err(failure)?;
    }
    let mut invite = if args.new {
        found(admin, "", &*random()?)?
    } else if args.adopt {
        adopt(admin, &Client::new(socket::find(socket)?)).await?
    } else {
        let present = Present::of(&Client::new(socket::find(socket)?)).await?;
        present.new_invite(&present.admin(admin)?, args.expires)?
    };
    if !args.contacts.is_empty() {
        invite.contacts.clone_from(&args.contacts);
    }
    Ok(invite)
}

/// Prints the id of a new invite, because it is not recorded anywhere until the invite is used.
fn with_note(invite: impl Into<Invite>) -> Invite {
    let invite = invite.into();
    if let Some(ticket) = &invite.ticket {
        output::note(&format!("the id of the new invite is {}", ticket.id()));
    }
    invite
}

fn found(admin: &Path, cluster: &str, key: &[u8; 32]) -> Result<Invite, Failure> {
    if admin.exists() {
        return Err(Failure::input(format!(
            "{} already exists; bootstrapping a cluster requires a new admin key",
            admin.display()
        ))
        .hint("choose a new file name, or omit --new and --adopt to create another invite"));
    }
    let line = secret::create(admin, secret::Kind::Identity, KeyPair::line)?;
    let key_pair = KeyPair::parse(&line).map_err(Failure::failed)?;
    Ok(with_note(Admin::new(key_pair, cluster).found(key, &*random()?, unix_ms())))
}

async fn adopt(admin: &Path, client: &Client) -> Result<Invite, Failure> {
    let present = Invite::parse(&client.call(&GetKeyInvite).await?.invite).map_err(failure)?;
    let [Some(key)] = present.keyring.expose().collect::<Vec<_>>()[..] else {
        return Err(Failure::failed("the keyring contains more than one entry")
            .hint("finish the current key change first; run `gossip keyring` to see the next step"));
    };
    let mut invite = found(admin, &present.cluster, key)?;
    invite.contacts.clone_from(&present.contacts);
    output::note("give this invite to each member, and reload or restart it; then run `gossip rotate --admin FILE`");
    Ok(invite)
}

/// `gossip invites`.
pub(crate) async fn list(socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let Access { number, has_rival, invites, without_card, .. } =
        Present::of(&Client::new(socket::find(socket)?)).await?.access;
    if json {
        let answer = serde_json::json!({ "number": number, "has_rival": has_rival, "invites": invites, "without_card": without_card });
        return output::json(&answer);
    }
    let row = |invite: &UsedInvite| {
        let left = invite.expires_ms.and_then(|end| end.checked_sub(unix_ms())).map(span);
        vec![invite.id.clone(), invite.state.clone(), left.unwrap_or_else(|| "-".into()), names(invite, |_| true)]
    };
    output::table(&["INVITE", "STATE", "EXPIRES IN", "MEMBERS"], &[], &invites.iter().map(row).collect::<Vec<_>>())?;
    if !without_card.is_empty() {
        output::warn(&format!("these members have presented no invite of this admin: {}", without_card.join(", ")));
    }
    Ok(())
}

/// Names those members of an invite whose ids pass a filter.
fn names(invite: &UsedInvite, is_named: impl Fn(&str) -> bool) -> String {
    let mut names: Vec<&str> = invite.members.iter().filter(|it| is_named(&it.id)).map(|it| &*it.name).collect();
    names.sort_unstable();
    names.join(", ")
}

fn refused(error: AccessError) -> Failure {
    failure(access_error(error))
}

fn random() -> Result<Zeroizing<[u8; 32]>, Failure> {
    crate::invite::new_key(&Keyring::default())
}

fn unix_ms() -> u64 {
    millis(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default())
}
