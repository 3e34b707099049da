//! Compiles the node of the tests once.
//!
//! The tests of the core, the simulator and its tests all use `Node<u64>`, and each would take a minute to compile it.
//! In the dev profile a crate reuses the generic code that its dependencies have compiled.

use super::Node;

/// Names the functions from which nearly all code of a node is reached.
#[used]
static COMPILED: fn() = || {
    core::hint::black_box([
        Node::<u64>::new as *const (),
        Node::<u64>::handle_packet as *const (),
        Node::<u64>::handle_timeout as *const (),
        Node::<u64>::poll_event as *const (),
        Node::<u64>::poll_timeout as *const (),
        Node::<u64>::poll_transmit as *const (),
        Node::<u64>::restore as *const (),
    ]);
};
