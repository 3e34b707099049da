//! Clients in simulated clusters.

mod cluster;
mod following;
mod founding;
mod halts;
mod leases;
mod load;
mod log;
mod mode;
mod reads;
mod replacement;
mod restart;
mod rivals;
mod size;
mod storm;
mod versions;
mod votes;
