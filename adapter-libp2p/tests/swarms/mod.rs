//! Tests with swarms that have limits and another protocol, over the transport in memory.

mod admission;
mod budget;
mod contacts;
mod identities;
mod member;
mod relaying;
mod restarts;
mod swarm_loop;
