//! Determines which expulsions are new to a node, which may have skipped the lists that made them.
//!
//! A list names the members that earlier changes have expelled, but not their generations, and a new invite readmits a
//! member without a new list. So the list alone cannot tell the work of an expelled member from the work that it has
//! done since its readmission. The moment at which a node learns of the expulsion can: until then, the node had an
//! older key, so all that it has from that member was made without the new invite.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::card::{Card, Entry};
use super::list::List;
use super::state::Access;
use crate::identity::NodeId;
use crate::peer::Peer;

impl<P: Peer> Access<P> {
    /// Returns the list that this node had before its key changed, unless it has already been taken.
    pub(crate) fn take_replaced_list(&mut self) -> Option<ReplacedList> {
        self.replaced.take().map(ReplacedList)
    }

    /// Returns the other members that were expelled after `replaced`, unless this node knows of their readmission.
    /// `cards_of` returns a member's cards (certificates).
    pub(crate) fn expelled_since(
        &self,
        ReplacedList(replaced): &ReplacedList,
        cards_of: impl Fn(NodeId) -> Vec<Card>,
    ) -> BTreeSet<NodeId> {
        let Some(current) = self.list() else { return BTreeSet::new() };
        let known: BTreeSet<NodeId> = replaced.body.all_expelled().collect();
        let latest: BTreeSet<NodeId> = current.body.expelled.iter().map(|member| member.id).collect();
        // Numbers do not show this, because concurrent lists reuse them.
        let has_skipped_list = current.body.retired.len() != replaced.body.retired.len() + 1;

        let is_new = |id: &NodeId| {
            let cards = cards_of(*id);
            let is_admitted_by =
                |list: &List| cards.iter().any(|it| list.admits(&it.entry) && it.is_valid(&self.realm));
            // A member that both lists name may have been readmitted and expelled again in between.
            let is_expelled_again = || (has_skipped_list || latest.contains(id)) && is_admitted_by(replaced);
            (!known.contains(id) || is_expelled_again()) && !is_admitted_by(current)
        };
        let named = current.body.all_expelled().filter(is_new);
        let unnamed = readmitted(replaced, current).filter(|id| {
            let mut cards = cards_of(*id);
            cards.retain(|card| card.is_valid(&self.realm));
            let was_removed = |card: &Card| is_removed_between(replaced, current, &card.entry);
            cards.iter().any(was_removed) && !cards.iter().any(|card| admits_invite_of(current, &card.entry))
        });
        named.chain(unnamed).filter(|id| *id != self.card.member()).collect()
    }
}

/// Returns the members that may have been expelled and readmitted between two lists: the later list keeps them under an
/// invite that is newer than the earlier list.
///
/// The later list must not name them as expelled, because released members would remove them from the committee.
fn readmitted<'a>(earlier: &'a List, later: &'a List) -> impl Iterator<Item = NodeId> + 'a {
    let entries = later.body.kept.iter().map(|(entry, _)| entry);
    entries.filter(|entry| entry.invite.number > earlier.head.number).map(|entry| entry.member)
}

/// Whether a change between two lists has revoked this entry's invite without keeping the entry, as an expulsion does.
fn is_removed_between(earlier: &List, later: &List, entry: &Entry) -> bool {
    let is_revoked = later.body.closed.iter().any(|(_, id)| *id == entry.invite.id);
    is_revoked && admits_invite_of(earlier, entry) && !admits_invite_of(later, entry)
}

/// Like [`List::admits`], but false if the list keeps the member's key only under another invite.
fn admits_invite_of(list: &List, entry: &Entry) -> bool {
    list.check_invite(&entry.invite, list.head.date).is_ok() || list.body.kept.iter().any(|(kept, _)| kept == entry)
}

/// An access list that a later one has replaced.
pub(crate) struct ReplacedList(List);
