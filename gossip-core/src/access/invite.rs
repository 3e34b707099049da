//! The text encoding of invites: `gossip1:` followed by hexadecimal digits.
//!
//! The digits encode a sequence of fields and a 4-byte FNV-1a checksum over them. Each field is a type, a length and a
//! value. Readers skip unknown types.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Write as _};

use gossip_collections::Cursor;
use zeroize::Zeroizing;

use super::card::{Card, Entry, InviteClaims};
use super::crypto::{Purpose, Realm, Secret, Signature, key_hash, signer};
use super::list::{Body, Grant, List, ListHead};
use super::{AccessError, InviteId};
use crate::identity::NodeId;
use crate::seal::{KeyPair, Keyring};

/// The field type of a keyring entry. The value is a key, or is empty for the `unsealed` entry, which allows plaintext.
const KEY: u8 = 1;
const CLUSTER: u8 = 2;
const CONTACT: u8 = 3;
const TICKET: u8 = 4;
const FIRST_HEAD: u8 = 5;

/// The admin-signed part of an invite. The `Debug` output omits the secret.
#[derive(Clone)]
pub struct Ticket {
    pub(super) secret: Secret,
    pub(super) claims: InviteClaims,
    pub(super) by_admin: Signature,
    /// The header of the initial access list. Only the founding invite, which bootstraps the cluster, has it.
    pub(super) first: Option<ListHead>,
}

impl Ticket {
    /// Returns the id of the invite.
    pub fn id(&self) -> InviteId {
        self.claims.id
    }

    /// Returns when the invite expires, as a Unix time in milliseconds.
    pub fn expires_ms(&self) -> Option<u64> {
        self.claims.expires_ms()
    }

    pub(super) fn card(&self, realm: &Realm, key: NodeId, member: NodeId, has_disk: bool) -> Card {
        let entry = Entry { key, member, invite: self.claims, has_disk };
        let by_invite = realm.sign(&KeyPair::new(&self.secret), Purpose::Card, &entry.encode());
        Card { entry, by_admin: self.by_admin, by_invite }
    }

    fn read(rest: &mut Cursor<'_>) -> Option<Self> {
        Some(Self {
            secret: Secret::new(rest.array()?),
            claims: InviteClaims::read(rest)?,
            by_admin: rest.array()?,
            first: None,
        })
    }
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.claims, f)
    }
}

/// A join token, with everything that a new member needs. Keep it secret. The `Debug` output omits the keys.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Invite {
    /// The contacts (seed nodes) to join through.
    pub contacts: Vec<String>,
    /// The cluster label.
    pub cluster: String,
    /// The cluster's keys. If the cluster has an admin, only the founding invite contains a key.
    pub keyring: Keyring,
    /// The admin's authorisation, or `None` if the cluster has no admin.
    pub ticket: Option<Ticket>,
}

impl Invite {
    /// The prefix of every invite.
    pub const PREFIX: &'static str = "gossip1:";

    /// Parses an invite, ignoring surrounding quotes, whitespace and line breaks.
    ///
    /// # Errors
    /// Returns an error if the text is not an invite, or has been truncated or modified.
    pub fn parse(text: &str) -> Result<Self, AccessError> {
        let text = text.trim_matches(|c: char| c.is_whitespace() || "\"'`".contains(c));
        let digits = text.strip_prefix(Self::PREFIX).ok_or(AccessError::NoInvite)?;
        let bytes = decode(digits).ok_or(AccessError::DamagedInvite)?;
        let fields = bytes.split_last_chunk().filter(|(fields, sum)| checksum(fields) == **sum);
        let invite = fields.and_then(|(fields, _)| Self::from_fields(fields)).ok_or(AccessError::DamagedInvite)?;
        if invite.ticket.is_some() {
            invite.verify()?;
        }
        Ok(invite)
    }

    fn from_fields(mut rest: &[u8]) -> Option<Self> {
        let mut invite = Self::default();
        let mut keys = Vec::new();
        while !rest.is_empty() {
            let ([kind, len], tail) = rest.split_first_chunk()?;
            let (field, tail) = tail.split_at_checked(usize::from(*len))?;
            match *kind {
                KEY if field.is_empty() => keys.push(None),
                KEY => keys.push(Some(field.try_into().ok()?)),
                CLUSTER => invite.cluster = String::from_utf8(field.to_vec()).ok()?,
                CONTACT => invite.contacts.push(String::from_utf8(field.to_vec()).ok()?),
                TICKET => invite.ticket = Some(Ticket::read(&mut Cursor::new(field))?),
                FIRST_HEAD => invite.ticket.as_mut()?.first = Some(ListHead::read(&mut Cursor::new(field))?),
                _ => {}
            }
            rest = tail;
        }
        if invite.ticket.is_none() || !keys.is_empty() {
            invite.keyring = Keyring::from_keys(keys).ok()?;
        }
        Some(invite)
    }

    /// Verifies the admin's signatures. For a founding invite, also returns the initial list and key.
    pub(super) fn verify(&self) -> Result<(Realm, &Ticket, Option<Grant>), AccessError> {
        let ticket = self.ticket.as_ref().ok_or(AccessError::NoAdmin)?;
        let realm = Realm { admin: signer(&ticket.by_admin), cluster: self.cluster.clone() };
        let is_signed = realm.is_signed(realm.admin, Purpose::Invite, &ticket.claims.encode(), &ticket.by_admin);
        if !is_signed || KeyPair::new(&ticket.secret).id() != ticket.id() {
            return Err(AccessError::DamagedInvite);
        }
        let first_grant = |head: &ListHead| {
            let key = self.keyring.expose().flatten().find(|key| key_hash(key) == head.key && head.is_valid(&realm))?;
            Some(Grant { list: List::new(head.clone(), Body::default().encode())?, key: Secret::new(*key) })
        };
        let first =
            ticket.first.as_ref().map(|head| first_grant(head).ok_or(AccessError::DamagedInvite)).transpose()?;
        Ok((realm, ticket, first))
    }

    /// Encodes the invite as text, which is secret.
    ///
    /// # Errors
    /// Returns an error if a contact or the cluster label is longer than 255 bytes.
    pub fn expose(&self) -> Result<Zeroizing<String>, AccessError> {
        let encode = |it: &Ticket| Zeroizing::new([&it.secret[..], &it.claims.encode(), &it.by_admin].concat());
        let ticket = self.ticket.as_ref().map(encode);
        let first = self.ticket.as_ref().and_then(|ticket| ticket.first.as_ref()).map(ListHead::encode);

        let mut fields: Vec<(u8, &[u8])> = self.contacts.iter().map(|contact| (CONTACT, contact.as_bytes())).collect();
        fields.extend((!self.cluster.is_empty()).then_some((CLUSTER, self.cluster.as_bytes())));
        fields.extend(self.keyring.expose().map(|key| (KEY, key.map_or(&[][..], |key| key))));
        fields.extend(ticket.as_ref().map(|ticket| (TICKET, &ticket[..])));
        fields.extend(first.as_deref().map(|head| (FIRST_HEAD, head)));

        // Allocate each buffer only once, because growing it would leave a copy of the secret in memory.
        let len = fields.iter().map(|(_, field)| 2 + field.len()).sum::<usize>() + 4;
        let mut bytes = Zeroizing::new(Vec::with_capacity(len));
        for (kind, field) in fields {
            bytes.extend([kind, u8::try_from(field.len()).map_err(|_| AccessError::TooLong)?]);
            bytes.extend(field);
        }
        let mut text = Zeroizing::new(String::with_capacity(Self::PREFIX.len() + 2 * len));
        text.push_str(Self::PREFIX);
        bytes.iter().chain(&checksum(&bytes)).for_each(|byte| _ = write!(text, "{byte:02x}"));
        Ok(text)
    }
}

fn decode(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    let mut digits = text.chars().filter(|c| !c.is_whitespace()).map(|c| c.to_digit(16));
    let mut bytes = Zeroizing::new(Vec::with_capacity(text.len() / 2));
    while let Some(high) = digits.next() {
        bytes.push((high? << 4 | digits.next()??) as u8);
    }
    Some(bytes)
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    bytes.iter().fold(0x811c_9dc5_u32, |sum, byte| (sum ^ u32::from(*byte)).wrapping_mul(0x0100_0193)).to_be_bytes()
}
