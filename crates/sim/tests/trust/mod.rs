//! Trust and routing among whole members. The long form has 64 members and ten seeds.

mod cluster;
mod figures;
mod routing;
mod scores;
