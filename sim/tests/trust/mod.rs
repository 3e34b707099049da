//! Tests trust scores and task routing among full members. With `GOSSIP_LONG`, they use 64 members and ten seeds.

mod cluster;
mod figures;
mod routing;
mod scores;
