//! The core and the crates below it.

use std::time::Duration;

use gossip_core::kv::{self, CatchUp, Content, Diff, Holding, Scope};
use gossip_core::{Fill, Hearing, Identity, Instant, Node, NodeId, Peer, StreamHealth, membership};

fn methods<P: Peer>(node: &mut Node<P>, now: Instant, id: NodeId, contact: &P) {
    node.retry_join(now, contact);
    node.rejoin(now, contact);
    node.set_joining(true);
    node.close_port(5);
    node.test_direct_path(now, id);
    let _: Option<Instant> = node.tested_by(id);
    let _: usize = node.absent_members();
    let _: Option<bool> = node.takes_unsigned();
    let _: bool = node.shed_changes();
    let _: Duration = node.slept();
    let _: CatchUp = node.catch_up(now, id);
    let _: StreamHealth = node.stream_health(now, id);
}

fn variants_of_hidden_types() {
    use StreamHealth::{Absent, Failed, Stalled, Testing, Untested, Working};

    let _ = [Absent, Untested, Testing, Working, Stalled, Failed];
    let _ = [CatchUp::Silent, CatchUp::Behind, CatchUp::Done, CatchUp::Joining];
}

fn renamed_structs<P: Peer>(node: &mut Node<P>, now: Instant) {
    let Fill { peak, limit } = node.queues().members;
    let _ = Fill { peak, limit };
    let _: Hearing = membership::Hearing { pinged: None, round_trip: None };
    let _: Option<&[u8]> = node.kv().key(Scope::Shared, b"key").as_ref().map(Holding::key);

    let add = |content: &mut Content, pen: &mut kv::Pen<'_>| content.counter().add(pen, 1);
    let _ = node.kv_mut(now).update(Scope::Shared, b"visits", add);
}

fn renamed_allocator(me: Identity, context: &mut gossip_crdt::Context<Identity>) -> Option<kv::Pen<'_>> {
    let pen: Option<kv::crdt::Pen<'_, Identity>> = gossip_crdt::Pen::new(me, context);
    pen
}

fn renamed_enums(diff: &Diff) {
    use gossip_reconcile::Way::*;
    use kv::End::*;

    let _: [kv::Way; 3] = [Equal, Cells, Ranges];
    let _: [kv::End; 4] = [diff.end, Complete, Partial, NoAnswer];
}

/// A glob import of several crates makes a name ambiguous if they export it for different types.
mod glob_imports {
    use gossip_core::kv::*;
    use gossip_core::membership::*;
    use gossip_core::*;
    use gossip_reconcile::*;

    fn renamed(_: Way, _: DiffStrategy, _: Hearing, _: PingStats, _: Fill, _: Holding<'_>, _: Session) {}
}
