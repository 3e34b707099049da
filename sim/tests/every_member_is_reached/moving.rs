//! A member moves out of a private network.

use super::cluster::{Cluster, FRIENDLY, Keys, behind};

const LAPTOP: usize = 3;

fn listed_address(cluster: &mut Cluster, member: usize) -> u64 {
    let id = cluster.world.id(member);
    cluster.world.with(0, |_, node, _| *node.members().get(id).unwrap().addr).unwrap()
}

#[test]
fn a_new_address_supersedes_the_public_address_of_the_old_router() {
    let mut cluster = Cluster::new(1, 4, Keys::None, behind(2..4, FRIENDLY));
    let office = listed_address(&mut cluster, LAPTOP);

    // Two homes use the same private address, so the laptop advertises that of its router.
    let private = listed_address(&mut cluster, 2);
    cluster.world.with(LAPTOP, |_, node, now| node.set_address(now, private));
    cluster.until(30, "the laptop has its router's address", |cluster| {
        ![office, private].contains(&listed_address(cluster, LAPTOP))
    });
    assert_eq!(cluster.world.with(LAPTOP, |_, node, _| *node.configured_address()), Some(private));

    cluster.world.set_nat(&[LAPTOP], None);
    cluster.world.with(LAPTOP, |_, node, now| node.set_address(now, office));
    cluster.until(30, "the laptop is reached without relays", |cluster| {
        listed_address(cluster, LAPTOP) == office && cluster.relays(LAPTOP).is_empty()
    });
}
