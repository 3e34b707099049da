//! Clients in simulated clusters.

mod following;
mod founding;
mod leases;
mod log;
mod restart;
mod world;
