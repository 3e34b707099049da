//! Changes to counters, sets and maps. `gossip-mesh` changes the latter two through its handle.

use gossip_core::kv::{Content, Scope, VersionAllocator};
use gossip_core::{Event, Peer};
use gossip_handle::Handle;

use crate::Result;
use crate::handle::converged;
use crate::meter::cost_of_each;

/// Makes the change with this number.
type Change = fn(&mut Content, &mut VersionAllocator<'_>, usize);

/// The usual size of a set or a map.
pub(crate) const ELEMENTS: usize = 200;
pub(crate) const COLLECTIONS: [(&str, Change); 2] =
    [("add to a set of N elements", add_element), ("change a map of N fields", increment_field)];

const KEY: &str = "typed";

pub(crate) fn increment(content: &mut Content, allocator: &mut VersionAllocator<'_>, _number: usize) {
    content.counter().add(allocator, 1);
}

fn add_element(content: &mut Content, allocator: &mut VersionAllocator<'_>, number: usize) {
    content.set().add(allocator, number.to_be_bytes()[..].into());
}

fn increment_field(content: &mut Content, allocator: &mut VersionAllocator<'_>, number: usize) {
    let name = number.to_be_bytes()[..].into();
    content.map().update(allocator, name, |field, allocator| increment(field, allocator, number));
}

/// Makes `initial` changes to a value. Returns the cost of each further change, until the replica has it.
pub(crate) async fn cost_of_changes<P: Peer>(
    writer: &Handle<P>,
    replica: &Handle<P>,
    initial: usize,
    change: Change,
) -> Result<f64> {
    writer.update(Scope::Shared, KEY, |content, allocator| {
        (0..initial).for_each(|number| change(content, allocator, number));
    })?;
    converged(writer, replica).await?;

    let mut events = replica.events();
    cost_of_each(50, async |round| {
        writer.update(Scope::Shared, KEY, |content, allocator| change(content, allocator, initial + round))?;
        while !matches!(events.recv().await.ok_or("the node has stopped")?, Event::Kv(_)) {}
        Ok(())
    })
    .await
}
