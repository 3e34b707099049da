//! Tests with swarms that have limits and another protocol, over the transport in memory.

mod budget;
mod contacts;
mod member;
mod restarts;
