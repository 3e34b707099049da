//! Function pointers to the code that averages aggregates and renews this node's contributions to them.
//!
//! A program that never enables these hooks links neither that code nor the parsing and formatting of floating-point
//! numbers.

use core::fmt;

use super::Node;
use crate::aggregate::average::{Averages, Intent};
use crate::aggregate::{renew_if_due, write_newer};
use crate::kv::KvState;
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::time::Instant;
use crate::wire::Writer;

type Handle<P> = fn(&mut Averages<P>, &mut Cx<'_, P>, &KvState<P>, &Source<'_, P>, u8, &[u8]);

pub(super) struct AggregateHooks<P: Peer> {
    pub(super) handle: Handle<P>,
    pub(super) write: fn(&Averages<P>, &Intent, &mut Writer<'_>),
    pub(super) handle_timeout: fn(&mut Node<P>, Instant),
}

impl<P: Peer> AggregateHooks<P> {
    const ALL: &'static Self = &Self { handle: Averages::handle, write: Averages::write, handle_timeout };
}

impl<P: Peer> Node<P> {
    pub(super) fn enable_aggregates(&mut self) {
        self.aggregate_hooks = Some(AggregateHooks::ALL);
    }
}

fn handle_timeout<P: Peer>(node: &mut Node<P>, now: Instant) {
    let cx = &mut node.shared.cx(now);
    if node.membership.has_left() {
        node.averages = Averages::new(cx.now);
    } else {
        let newer = node.averages.handle_timeout(cx, &node.kv);
        write_newer(node, now, &newer);
    }
    renew_if_due(node, now);
}

impl<P: Peer> fmt::Debug for AggregateHooks<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AggregateHooks")
    }
}
