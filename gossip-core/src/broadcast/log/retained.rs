//! Retains this node's own messages if the history evicts them before all members have confirmed them.

use alloc::boxed::Box;

use super::history::{Evicted, History};
use crate::broadcast::message::MessageId;
use crate::time::Instant;
use crate::wire::broadcast::{Body, Message};

#[derive(Debug, Default)]
pub(crate) struct Retained {
    /// The last message released from the flow control window.
    released: Option<MessageId>,
    /// Sequence number of this node's last message that was evicted from a full history.
    pub(crate) evicted: u64,
    messages: Option<Box<History>>,
}

impl Retained {
    /// Retains a message evicted from `history`, if this node published it and it is still unconfirmed.
    pub(super) fn offer(&mut self, now: Instant, history: &History, message: Evicted) {
        let id = message.held.id();
        let Some(released) = self.released.filter(|released| released.origin() == id.origin()) else { return };
        self.evicted = id.sequence;
        if id.sequence > released.sequence {
            let messages = self.messages.get_or_insert_with(|| Box::new(history.empty_like()));
            messages.push(now, message.published_at, message.held, message.origin);
            messages.take_withdrawn_payloads();
        }
    }

    /// Drops the retained messages up to and including `through`.
    pub(crate) fn release(&mut self, through: MessageId) {
        self.released = Some(through);
        if self.evicted <= through.sequence {
            self.messages = None;
        }
        let Some(messages) = &mut self.messages else { return };
        while messages.id(messages.indices().start).is_some_and(|oldest| oldest <= through) {
            messages.pop_old(Instant::ZERO, 0);
        }
    }

    /// Converts one of this node's messages for sending, whether it is in the history or retained here.
    pub(crate) fn to_wire<'a>(&'a self, now: Instant, history: &'a History, id: MessageId) -> Option<Message<'a>> {
        if let Some(index) = history.find(id) {
            return history.to_wire(now, index, &|_| None);
        }
        let retained = self.messages.as_ref()?;
        let index = retained.find(id)?;
        let mut wire = retained.to_wire(now, index, &|_| None)?;
        if retained.get(index).is_some_and(|message| history.supersedes(message)) {
            wire.body = Body::Withdrawn { back: 0 };
        }
        Some(wire)
    }
}
