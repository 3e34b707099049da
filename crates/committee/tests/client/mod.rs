//! Clients in simulated clusters.

mod following;
mod founding;
mod leases;
mod load;
mod log;
mod mode;
mod restart;
mod storm;
mod world;
