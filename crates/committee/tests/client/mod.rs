//! Clients in simulated clusters.

mod leases;
mod log;
mod restart;
mod world;
