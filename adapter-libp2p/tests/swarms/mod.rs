//! Tests with swarms that have limits and another protocol, over the transport in memory.

mod budget;
mod member;
mod restarts;
