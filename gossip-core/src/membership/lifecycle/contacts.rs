//! Adds and removes contacts, and follows the members at their addresses.

use super::retries::Absence;
use crate::error::CommandError;
use crate::event::Event;
use crate::membership::{ME, MemberIndex, Membership, Status};
use crate::peer::Peer;
use crate::protocol::Cx;

impl<P: Peer> Membership<P> {
    /// Joins through a contact, and asks it again whenever it is missing.
    pub(crate) fn join(&mut self, cx: &mut Cx<'_, P>, contact: P) -> Result<(), CommandError> {
        if self.accepts_commands() && contact == cx.table.row(ME).addr {
            cx.events.push(Event::Join { contact, result: Ok(cx.table.live().len()) });
            return Ok(());
        }
        self.join_once(cx, contact.clone())?;
        self.kept_contacts.add(contact.clone());
        if cx.table.find_addr(&contact).is_none() {
            self.note_contact(cx, &contact, Some(Absence::new(cx.now, false)));
        }
        Ok(())
    }

    /// Joins through a contact that the caller follows itself.
    pub(crate) fn join_once(&mut self, cx: &Cx<'_, P>, contact: P) -> Result<(), CommandError> {
        if !self.accepts_commands() {
            return Err(CommandError::Leaving);
        }
        self.joining.add(cx.now, &cx.config.membership, contact)
    }

    /// Stops asking a contact of [`Self::join_once`].
    pub(crate) fn forget_contact(&mut self, contact: &P) {
        if !self.kept_contacts.contains(contact) {
            self.joining.remove(contact);
        }
    }

    /// Follows a changed row, in case its member is a contact.
    pub(in crate::membership) fn follow_contact(&mut self, cx: &Cx<'_, P>, index: MemberIndex) {
        let row = cx.table.row(index);
        if !self.kept_contacts.contains(&row.addr) {
            return;
        }
        let has_left = row.status == Status::Left;
        if cx.table.find_addr(&row.addr).is_some() {
            self.note_contact(cx, &row.addr, None);
        } else if has_left && cx.table.notes(index).verdict().is_some() {
            // The member was forced to leave, so that nobody looks for it any more.
            self.kept_contacts.remove(&row.addr);
        } else {
            self.note_contact(cx, &row.addr, Some(Absence::new(cx.now, has_left)));
        }
    }

    pub(in crate::membership) fn note_contact(&mut self, cx: &Cx<'_, P>, addr: &P, absence: Option<Absence>) {
        self.kept_contacts.update(cx.now, &cx.config.membership, cx.table.live().len(), addr, absence);
    }

    pub(in crate::membership) fn retry_missing_contact(&mut self, cx: &Cx<'_, P>) {
        if let Some(contact) = self.kept_contacts.poll_retry(cx.now, &cx.config.membership, cx.table.live().len()) {
            self.rejoin(cx, &contact, false);
        }
    }
}
