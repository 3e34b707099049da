//! Invites (join tokens): a secret string that holds a cluster's contacts, label and keyring.

use std::path::Path;

use gossip_core::access::{self, Ticket};
use gossip_core::{Keyring, Node, Status};
use zeroize::Zeroizing;

use crate::error::{Error, ErrorKind, Result};
use crate::internal::access_error;
use crate::internal::{InviteExt, MeshInviteExt};
use crate::mesh::Mesh;
use crate::transport::{Address, Contact};

/// Number of members that [`Mesh::invite`] names.
const CONTACTS: usize = 3;
pub(crate) const HINT: &str = "`gossip invite` prints one";

/// A join token containing everything that a new member needs. It is as sensitive as the keyring, and is valid until
/// the cluster key changes. An invite issued by an [admin](crate::access) is valid until it expires or is revoked.
///
/// The `Debug` output omits all keys.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Invite {
    /// Members to join through.
    pub contacts: Vec<String>,
    /// The label of the cluster.
    pub cluster: String,
    /// The keys of the cluster.
    pub keyring: Keyring,
    /// The admin-issued ticket, if the cluster has an admin. The keyring is then empty, except in the invite that
    /// bootstraps the cluster.
    pub ticket: Option<Ticket>,
}

impl Invite {
    /// The environment variable that [`Invite::from_env`] reads.
    pub const VARIABLE: &'static str = "GOSSIP_INVITE";
    /// Set instead of [`Invite::VARIABLE`] for the commands that the `gossip` binary runs.
    pub const WITHHELD_VARIABLE: &'static str = "GOSSIP_INVITE_WITHHELD";

    /// Creates an invite to a cluster without a label.
    pub fn new(keyring: Keyring, contacts: impl IntoIterator<Item: ToString>) -> Self {
        Self {
            contacts: contacts.into_iter().map(|it| it.to_string()).collect(),
            cluster: String::new(),
            keyring,
            ticket: None,
        }
    }

    /// Reads the variable `GOSSIP_INVITE`. Returns `None` if it is unset or empty. An empty one logs a warning.
    ///
    /// # Errors
    /// Returns the same errors as [`Invite::parse`]. Also fails if the `gossip` binary has withheld the invite from
    /// this program, which would otherwise bootstrap a separate cluster.
    pub fn from_env() -> Result<Option<Self>> {
        let value = std::env::var_os(Self::VARIABLE).filter(|value| !value.is_empty());
        if value.is_none() && std::env::var_os(Self::WITHHELD_VARIABLE).is_some_and(|mark| !mark.is_empty()) {
            return Err(Error::new(
                ErrorKind::Invalid,
                "gossip does not pass GOSSIP_INVITE to the commands that it runs",
            )
            .hint(
                "start the outer gossip with GOSSIP_PASS_INVITE=1, or unset GOSSIP_INVITE_WITHHELD to run without an \
                 invite",
            ));
        }
        Self::warn_if_variable_is_empty();
        let parse = |value: std::ffi::OsString| Self::parse(&Zeroizing::new(value.to_string_lossy().into_owned()));
        value.map(parse).transpose().map_err(|error| error.prefixed("GOSSIP_INVITE: "))
    }

    /// Reads an invite from a file.
    ///
    /// # Errors
    /// Returns an error if the file is missing, invalid or world-readable.
    pub fn read(path: &Path) -> Result<Self> {
        let text = crate::secrets::read_secret(path, "invite", HINT)?;
        Self::parse(&text).map_err(|error| error.prefixed(&format!("{}: ", path.display())))
    }

    /// Parses an invite, ignoring a byte-order mark, surrounding quotes, whitespace and line breaks.
    ///
    /// # Errors
    /// Returns an error if the text is not an invite, or is incomplete or altered. The error never includes the text.
    pub fn parse(text: &str) -> Result<Self> {
        // The text often comes from a file, through `fs::read_to_string` or `GOSSIP_INVITE=$(cat FILE)`.
        let text = crate::secrets::decode(text.as_bytes())?;
        access::Invite::parse(&text).map(Self::from).map_err(access_error)
    }

    /// Returns the secret string.
    ///
    /// # Errors
    /// Returns an error if a contact or the label is longer than 255 bytes.
    pub fn expose(&self) -> Result<Zeroizing<String>> {
        self.to_core().expose().map_err(access_error)
    }

    pub(crate) fn to_core(&self) -> access::Invite {
        let mut invite = access::Invite::default();
        invite.contacts.clone_from(&self.contacts);
        invite.cluster.clone_from(&self.cluster);
        invite.keyring = self.keyring.clone();
        invite.ticket.clone_from(&self.ticket);
        invite
    }
}

impl From<access::Invite> for Invite {
    fn from(access::Invite { contacts, cluster, keyring, ticket, .. }: access::Invite) -> Self {
        Self { contacts, cluster, keyring, ticket }
    }
}

/// # Invites and revocation
impl<P: Address> Mesh<P> {
    /// Returns an invite to this cluster. Its first contacts are the host names among [`Mesh::contacts`], because names
    /// outlast addresses. Up to three addresses follow: members that are not behind NAT come first, and this one before
    /// others. It has loopback addresses only if there is no other contact.
    ///
    /// # Errors
    /// Returns an error if the member has no keyring with a key. Also fails if the cluster has an
    /// [admin](crate::access), because only the admin can issue invites.
    pub fn invite(&self) -> Result<Invite> {
        if self.access_status().is_some() {
            return Err(Error::invalid("this cluster has an admin, and only the admin can create invites").hint(
                "`gossip invite --admin FILE` creates an invite, and `gossip rotate --admin FILE` changes the key",
            ));
        }
        self.invite_with_key()
    }
}

/// The addresses at which live members listen, the best contact first.
fn member_addresses<P: Address>(node: &Node<P>) -> Vec<String> {
    let members = node.members();
    let me = node.identity().id;
    let has_udp = node.route(me).is_none_or(|route| !route.is_stream_only);
    let others = members.iter().filter(|member| member.id != me && member.status == Status::Alive);

    let mut addresses = Vec::new();
    for member in members.get(me).into_iter().chain(others) {
        let route = node.route(member.id);
        // Such a member is seen at the source port of its connection, where nobody listens.
        if has_udp && route.as_ref().is_some_and(|route| route.is_stream_only && route.addr.is_some()) {
            continue;
        }
        let is_hidden = route.as_ref().is_some_and(|route| route.is_behind_nat || route.is_unreachable);
        // The observed address of another member has worked from here.
        let observed = route.and_then(|route| route.addr).filter(|_| member.id != me);
        addresses.push((is_hidden, observed.as_ref().unwrap_or(member.addr).to_string()));
    }
    addresses.sort_by_key(|(is_hidden, _)| *is_hidden);
    addresses.into_iter().map(|(_, addr)| addr).collect()
}

fn choose_contacts(configured: Vec<String>, addresses: Vec<String>) -> Vec<String> {
    let is_host_name = |text: &String| Contact::parse(text).is_ok_and(|it| !it.is_address() && !it.is_loopback());
    let is_loopback = |text: &String| Contact::parse(text).is_ok_and(|it| it.is_loopback());
    let mut contacts: Vec<String> = configured.into_iter().filter(is_host_name).collect();
    let is_one_machine = contacts.is_empty() && addresses.iter().all(is_loopback);
    contacts.extend(addresses.into_iter().filter(|addr| is_one_machine || !is_loopback(addr)).take(CONTACTS));
    contacts
}

impl InviteExt for Invite {
    fn warn_if_variable_is_empty() {
        if std::env::var_os(Self::VARIABLE).is_some_and(|value| value.is_empty()) {
            warn!("GOSSIP_INVITE is set but empty, so it provides neither contacts nor a key");
        }
    }
}

impl<P: Address> MeshInviteExt for Mesh<P> {
    fn invite_with_key(&self) -> Result<Invite> {
        let configured = self.contacts();
        self.handle().with(|node, _| {
            let keyring = node.keyring().filter(|keyring| keyring.ids().any(|id| id.is_some())).ok_or_else(|| {
                Error::invalid("this member has no key, so it cannot invite others")
                    .hint("start it with a keyring or an invite")
                    .caused_by(crate::Cause::NoKeyring)
            })?;
            let contacts = choose_contacts(configured, member_addresses(node));
            Ok(Invite { cluster: node.config().cluster.clone(), ..Invite::new(keyring.clone(), contacts) })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(configured: &str, addresses: &str) -> String {
        let list = |text: &str| text.split_whitespace().map(String::from).collect();
        choose_contacts(list(configured), list(addresses)).join(" ")
    }

    #[test]
    fn host_names_come_before_three_addresses() {
        let addresses = "10.0.0.1:1 10.0.0.2:1 10.0.0.3:1 10.0.0.4:1";
        assert_eq!(chosen("localhost 10.0.0.9 seed:7", addresses), "seed:7 10.0.0.1:1 10.0.0.2:1 10.0.0.3:1");
    }

    #[test]
    fn loopback_addresses_are_named_only_if_there_is_nothing_else() {
        assert_eq!(chosen("seed", "127.0.0.1:1"), "seed");
        assert_eq!(chosen("", "[::1]:1 10.0.0.2:1"), "10.0.0.2:1");
        assert_eq!(chosen("localhost", "127.0.0.1:1"), "127.0.0.1:1");
    }
}
