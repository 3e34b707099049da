//! Clients in simulated clusters.

mod founding;
mod leases;
mod log;
mod restart;
mod world;
