//! Messages for bootstrapping a committee and reporting a second one, exchanged by members that do not share a
//! committee.
//!
//! Their datagrams start with 0 instead of a committee id.

use gossip_core::NodeId;

use crate::committee::{Committee, HeldOutput};
use crate::machine::Machine;
use crate::wire::bytes::{Put, Reader};
use crate::wire::message::Message;

/// One attempt to found a committee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub(crate) founder: NodeId,
    pub(crate) generation: u64,
    /// Counts the founder's attempts in this generation.
    pub(crate) number: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Note {
    /// The founder asks for consent.
    Invite(Attempt),
    /// The sender has stored its consent. Another founder may be waiting for it.
    Consent(Attempt, Option<NodeId>),
    /// The attempt will never succeed.
    Release(Attempt),
    /// The sender has a seat in another committee than the one in the key-value store. That committee has a quorum,
    /// unless the sender runs 0.1.8.
    Rival(u64),
}

impl Attempt {
    pub(crate) fn write(self, out: &mut Vec<u8>) {
        out.put_node(self.founder);
        out.put_integer(self.generation);
        out.put_integer(self.number);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self { founder: reader.node()?, generation: reader.integer()?, number: reader.integer()? })
    }
}

impl Note {
    /// Encodes the note. [`Message`] does not use kinds from 16 up.
    pub(crate) fn write(self, out: &mut Vec<u8>) {
        match self {
            Self::Invite(attempt) => {
                out.push(16);
                attempt.write(out);
            }
            Self::Consent(attempt, rival) => {
                out.push(17);
                attempt.write(out);
                rival.into_iter().for_each(|rival| out.put_node(rival));
            }
            Self::Release(attempt) => {
                out.push(18);
                attempt.write(out);
            }
            Self::Rival(committee) => {
                out.push(19);
                out.put_fixed(committee);
            }
        }
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        // 0.1.8 puts a message before an invitation.
        let mut rest = *reader;
        if Message::read(&mut rest).is_some() {
            *reader = rest;
        }
        Some(match reader.byte()? {
            16 => Self::Invite(Attempt::read(reader)?),
            17 => Self::Consent(Attempt::read(reader)?, reader.node()),
            18 => Self::Release(Attempt::read(reader)?),
            19 => Self::Rival(reader.fixed()?),
            _ => return None,
        })
    }
}

impl<M: Machine> Committee<M> {
    /// Sends a note once the log is on disk.
    pub(crate) fn send_note(&mut self, to: NodeId, note: Note) {
        let mut bytes = Vec::new();
        bytes.put_fixed(0);
        note.write(&mut bytes);
        self.hold_for_network(HeldOutput::Datagram(to, bytes));
    }
}
