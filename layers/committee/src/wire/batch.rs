//! Encoding of a batch: the commands that the committee commits together in one decision.

use gossip_core::NodeId;

use crate::wire::bytes::{Put, Reader};
use crate::wire::context::Value;

/// Successive commands of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Commands {
    /// The member that submitted them.
    pub(crate) from: NodeId,
    /// The generation under which it numbers them.
    pub(crate) generation: u64,
    /// The number of the first one.
    pub(crate) first: u64,
    pub(crate) list: Vec<Vec<u8>>,
}

impl Commands {
    /// Returns whether every command, including its signature, is within the size limit.
    pub(crate) fn are_within_limit(&self) -> bool {
        self.list.iter().all(|command| command.len() <= crate::MAX_COMMAND + crate::signing::LEN)
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.put_node(self.from);
        out.put_integer(self.generation);
        out.put_integer(self.first);
        out.put_integer(self.list.len() as u64);
        self.list.iter().for_each(|command| out.put_block(command));
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let (from, generation, first) = (reader.node()?, reader.integer()?, reader.integer()?);
        let list = (0..reader.count(1)?).map(|_| reader.block().map(Vec::from)).collect::<Option<Vec<_>>>()?;
        let last = first.checked_add(list.len() as u64)?;
        (first > 0 && last < u64::MAX).then_some(Self { from, generation, first, list })
    }
}

/// The content of a decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Batch {
    /// The member that proposed it first. It also proposes the next one.
    pub(crate) by: NodeId,
    /// Milliseconds since the previous decision was proposed, by the proposer's clock.
    pub(crate) elapsed: u64,
    pub(crate) commands: Vec<Commands>,
    /// Whether this batch enables the extension. It is encoded as a trailing byte.
    pub(crate) extends: bool,
}

impl Batch {
    /// Length of all commands.
    pub(crate) fn len(&self) -> usize {
        self.commands.iter().flat_map(|commands| &commands.list).map(Vec::len).sum()
    }

    pub(crate) fn encode(&self) -> Value {
        let mut out = Vec::new();
        out.put_node(self.by);
        out.put_integer(self.elapsed);
        self.commands.iter().for_each(|commands| commands.write(&mut out));
        out.extend(self.extends.then_some(1));
        Value::new(&out)
    }

    pub(crate) fn decode(value: &Value) -> Option<Self> {
        let mut reader = Reader::new(value.bytes());
        let (by, elapsed) = (reader.node()?, reader.integer()?);
        let mut commands = Vec::new();
        while reader.len() > 1 {
            commands.push(Commands::read(&mut reader)?);
        }
        let last = reader.byte();
        matches!(last, None | Some(1)).then_some(Self { by, elapsed, commands, extends: last.is_some() })
    }
}
