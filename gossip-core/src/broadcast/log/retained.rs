//! Keeps the messages of this node that a full history drops before all members have confirmed them.

use alloc::boxed::Box;

use super::history::{Evicted, History};
use crate::broadcast::message::MessageId;
use crate::time::Instant;
use crate::wire::broadcast::{Body, Message};

#[derive(Debug, Default)]
pub(crate) struct Retained {
    /// The last message of this node that no member needs any more.
    released: Option<MessageId>,
    /// The number of the last message of this node that the history has dropped for lack of room.
    pub(crate) evicted: u64,
    messages: Option<Box<History>>,
}

impl Retained {
    /// Takes a message that `history` has dropped for lack of room.
    pub(super) fn offer(&mut self, now: Instant, history: &History, message: Evicted) {
        let id = message.held.id();
        let Some(released) = self.released.filter(|released| released.origin() == id.origin()) else { return };
        self.evicted = id.sequence;
        if id.sequence > released.sequence {
            let messages = self.messages.get_or_insert_with(|| Box::new(history.empty_like()));
            messages.push(now, message.born, message.held, message.origin);
            messages.take_bodiless();
        }
    }

    /// Drops the messages up to this one.
    pub(crate) fn release(&mut self, through: MessageId) {
        self.released = Some(through);
        if self.evicted <= through.sequence {
            self.messages = None;
        }
        let Some(messages) = &mut self.messages else { return };
        while messages.id(messages.places().start).is_some_and(|oldest| oldest <= through) {
            messages.pop_old(Instant::ZERO, 0);
        }
    }

    /// Converts a message of this node for sending, wherever it is kept.
    pub(crate) fn to_wire<'a>(&'a self, now: Instant, history: &'a History, id: MessageId) -> Option<Message<'a>> {
        if let Some(place) = history.find(id) {
            return history.to_wire(now, place, &|_| None);
        }
        let retained = self.messages.as_ref()?;
        let place = retained.find(id)?;
        let mut wire = retained.to_wire(now, place, &|_| None)?;
        if retained.get(place).is_some_and(|message| history.displaces(message)) {
            wire.body = Body::Withdrawn { back: 0 };
        }
        Some(wire)
    }
}
