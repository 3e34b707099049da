//! The state of a node whose cluster has an admin, and the rule by which it takes a list.

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use chacha20::ChaCha20Rng;
use rand_core::SeedableRng as _;
use zeroize::Zeroizing;

use super::card::Card;
use super::crypto::{OneTimeKey, Realm, Secret, draw_secret, hash};
use super::exchange::Exchange;
use super::list::{Grant, List};
use super::{AccessError, Invite, InviteId, Refusal, View, unix_seconds};
use crate::identity::{Identity, NodeId};
use crate::peer::Peer;
use crate::seal::cipher::Key;
use crate::seal::{KeyPair, Keyring};
use crate::time::Instant;

/// The first bytes of the saved state, with its format.
const MAGIC: &[u8] = b"gossip-access-1\n";
/// Maximum number of rival lists that are kept for a merge.
const MAX_RIVALS: usize = 4;
/// Maximum time for which a starting node asks whether its key is outdated, before it uses that key.
const START_TIME: Duration = Duration::from_secs(2);

/// The state of a node's access, from [`Node::access_status`](crate::Node::access_status).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessStatus {
    /// The number of the node's list. `None` until it has the key.
    pub number: Option<u32>,
    /// The node's own invite.
    pub invite: InviteId,
    /// The Unix time in milliseconds at which that expires.
    pub expires_ms: Option<u64>,
    /// The reason why a new member could not come by that invite now. A restart without saved state is such a member.
    pub invite_refusal: Option<Refusal>,
    /// The reason why a member has refused this node a key that it lacks.
    pub refusal: Option<Refusal>,
    /// Whether the node was refused at its start, and no member gave it a key. It uses no key then.
    pub is_shut_out: bool,
    /// Whether two changes were made at once. The cluster is split until the next change merges them.
    pub has_rival: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Phase {
    /// The node only asks, until all have answered or this time has come.
    Starting(Instant),
    /// The node only asks, because it has no key, or has heard of a newer one.
    Waiting,
    Running,
}

pub(crate) struct Access<P> {
    pub(super) realm: Realm,
    pub(super) door_key: Key,
    /// The secret of the access key.
    pub(super) secret: Secret,
    pub(super) card: Card,
    /// The list and its key, and the key under which the list travels.
    pub(super) held: Option<(Grant, Key)>,
    pub(super) rivals: Vec<List>,
    pub(super) refusal: Option<Refusal>,
    pub(super) phase: Phase,
    pub(super) rng: ChaCha20Rng,
    pub(super) exchange: Exchange<P>,
}

impl<P: Peer> Access<P> {
    /// `is_running` says that the node is in a cluster already.
    pub(crate) fn new(
        now: Instant,
        me: NodeId,
        invite: &Invite,
        saved: Option<&[u8]>,
        seed: [u8; 32],
        is_running: bool,
    ) -> Result<Self, AccessError> {
        let (realm, ticket, first) = invite.verify()?;
        let mut rng = ChaCha20Rng::from_seed(seed);
        let (secret, grant) =
            restore(&realm, saved.unwrap_or_default())?.unwrap_or_else(|| (draw_secret(&mut rng), None));
        let mut access = Self {
            door_key: realm.door_key(),
            card: ticket.card(&realm, KeyPair::new(&secret).id(), me, saved.is_some()),
            exchange: Exchange::new(OneTimeKey::new(&mut rng)),
            phase: if is_running { Phase::Running } else { Phase::Starting(now + START_TIME) },
            held: None,
            rivals: Vec::new(),
            refusal: None,
            realm,
            secret,
            rng,
        };
        grant.or(first).into_iter().for_each(|grant| _ = access.take(grant));
        Ok(access)
    }

    /// Takes a new invite of the same admin. Returns false for that of another admin.
    pub(crate) fn renew_invite(&mut self, invite: &Invite) -> Result<bool, AccessError> {
        let (realm, ticket, _) = invite.verify()?;
        let entry = self.card.entry;
        if realm == self.realm && ticket.terms != entry.invite {
            self.card = ticket.card(&realm, entry.key, entry.member, entry.has_disk);
            self.refusal = None;
            self.exchange.renew_question(OneTimeKey::new(&mut self.rng));
        }
        Ok(realm == self.realm)
    }

    pub(super) fn list(&self) -> Option<&List> {
        self.held.as_ref().map(|(grant, _)| &grant.list)
    }

    /// Takes a verified list if it retires this node's key. If neither retires the other's, it is kept as a rival.
    /// Returns whether the key has changed.
    pub(super) fn take(&mut self, grant: Grant) -> bool {
        if self.list().is_some_and(|own| own.covers(&grant.list.head)) {
            return false;
        }
        self.rivals.retain(|rival| !grant.list.covers(&rival.head));
        self.refusal = None;
        self.exchange.renew_question(OneTimeKey::new(&mut self.rng));
        if self.list().is_some_and(|own| !grant.list.covers(&own.head)) {
            self.rivals.insert(0, grant.list);
            self.rivals.truncate(MAX_RIVALS);
            return false;
        }
        let list_key = self.realm.list_key(&grant.key);
        self.held = Some((grant, list_key));
        true
    }

    /// Takes a list from the admin.
    pub(crate) fn install(&mut self, grant: Grant) -> Result<(), AccessError> {
        let own = self.list().ok_or(AccessError::NoKey)?;
        if !grant.list.head.is_valid(&self.realm) {
            return Err(AccessError::OtherAdmin);
        }
        if !grant.list.admits(&self.card.entry) {
            return Err(AccessError::OwnMember);
        }
        let is_next = grant.list.covers(&own.head);
        (is_next && self.take(grant)).then_some(()).ok_or(AccessError::Outdated)
    }

    /// Whether the node may send and accept the packets of the other protocols.
    pub(crate) fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    pub(crate) fn has_key(&self) -> bool {
        self.held.is_some()
    }

    /// The keyring of the list. Without a list, it has a key that nobody else has.
    pub(crate) fn keyring(&mut self) -> Keyring {
        let key = self.held.as_ref().map_or_else(|| draw_secret(&mut self.rng), |(grant, _)| grant.key.clone());
        // One key is always a valid keyring.
        Keyring::from_keys([Some(&*key)]).unwrap_or_default()
    }

    /// The own card, and the time for which the key-value store keeps it.
    pub(crate) fn card(&self) -> (Vec<u8>, Duration) {
        (self.card.encode(), Duration::from_secs(self.card.entry.lifetime().into()))
    }

    pub(crate) fn expelled(&self) -> &[Identity] {
        self.list().map_or(&[], |list| &list.body.expelled)
    }

    pub(crate) fn status(&self, unix_ms: u64) -> AccessStatus {
        let invite = self.card.entry.invite;
        AccessStatus {
            number: self.list().map(|list| list.head.number),
            invite: invite.id,
            expires_ms: invite.expires_ms(),
            invite_refusal: self.list().and_then(|list| list.check_invite(&invite, unix_seconds(unix_ms)).err()),
            refusal: self.refusal,
            is_shut_out: self.phase == Phase::Waiting && self.refusal.is_some() && self.exchange.fetch.is_none(),
            has_rival: !self.rivals.is_empty(),
        }
    }

    pub(crate) fn view(
        &self,
        mut cards: Vec<Card>,
        members: Vec<Identity>,
        max_members: usize,
    ) -> Result<View, AccessError> {
        cards.retain(|card| card.names_admin(&self.realm) && card.member() != self.card.member());
        Ok(View {
            cluster: self.realm.cluster.clone(),
            list: self.list().ok_or(AccessError::NoKey)?.clone(),
            rivals: self.rivals.clone(),
            own: self.card.clone(),
            max_members: u32::try_from(max_members).unwrap_or(u32::MAX),
            cards,
            members,
        })
    }

    /// `None` until the node has a list. So a wrong invite replaces no saved state.
    pub(crate) fn save(&self) -> Option<Zeroizing<Vec<u8>>> {
        let grant = self.held.as_ref()?.0.expose();
        let content = [&self.realm.digest()[..], &self.secret[..], &grant[..]];
        Some(Zeroizing::new([&[MAGIC, &hash(&content)][..], &content].concat().concat()))
    }
}

/// Reads the saved secret and list. `None` if there are no bytes, or they are from the time of another admin.
fn restore(realm: &Realm, saved: &[u8]) -> Result<Option<(Secret, Option<Grant>)>, AccessError> {
    if saved.is_empty() {
        return Ok(None);
    }
    let checked =
        saved.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk).filter(|(sum, rest)| hash(&[rest]) == **sum);
    let (_, content) = checked.ok_or(AccessError::Damaged)?;
    let Some(content) = content.strip_prefix(&realm.digest()) else { return Ok(None) };
    let (secret, grant) = content.split_first_chunk().ok_or(AccessError::Damaged)?;
    Ok(Some((Secret::new(*secret), Some(Grant::decode(grant)?))))
}

impl<P> fmt::Debug for Access<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("card", &self.card.entry).finish_non_exhaustive()
    }
}
