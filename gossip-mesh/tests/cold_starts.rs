//! A cluster that starts from nothing always becomes ready, but new members do not mistake each other for a cluster.

use std::time::Duration;

use gossip_mesh::testing::Network;
use gossip_mesh::{Bytes, ErrorKind, Mesh, Phase, Result};
use tokio::time::timeout;

use crate::{S, sized};

const NAMES: [&str; 4] = ["w", "x", "y", "z"];
const ORDERS: [[usize; 4]; 3] = [[0, 1, 2, 3], [3, 2, 1, 0], [1, 3, 0, 2]];
const GAPS: [Duration; 3] = [Duration::ZERO, Duration::from_secs(1), Duration::from_secs(11)];

/// The contacts of each member in [`NAMES`].
type Layout = [&'static [&'static str]; 4];

/// Starts the members in this order, after the cluster of the member `seed` has become unreachable.
async fn start(net: &Network, layout: Layout, order: [usize; 4], gap: Duration) -> Result<(Mesh, Vec<Mesh>)> {
    // A builder has all members that have started as its contacts.
    let builders = order.map(|at| net.member(NAMES[at]).join(layout[at]));
    let [seed] = net.start(["seed"]).await?;
    seed.keys("").set("url", Bytes::from("production")).await?;
    net.partition(&["seed"]);

    let mut members = Vec::new();
    for builder in builders {
        members.push(builder.start().await?);
        net.sleep(gap).await;
    }
    Ok((seed, members))
}

/// Runs a test with each order and gap. The short form has each order and each gap once.
fn for_each_schedule(layout: Layout, test: impl AsyncFn(&Network, Vec<Mesh>, String) -> Result<()> + Copy) {
    for number in (0..sized(9, 90)).step_by(sized(4, 1)) {
        let (order, gap) = (ORDERS[number % 3], GAPS[number / 3 % 3]);
        Network::check(number as u64, async |net| {
            net.set_loss(if number < 45 { 0.0 } else { 0.05 });
            let (_seed, members) = start(&net, layout, order, gap).await?;
            Ok(test(&net, members, format!("{layout:?} in the order {order:?}, {gap:?} apart")).await?)
        });
    }
}

fn assert_becomes_ready(layout: Layout) {
    for_each_schedule(layout, async |_, members, case| {
        for member in &members {
            timeout(60 * S, member.ready()).await.unwrap_or_else(|_| panic!("{} waits: {case}", member.name()))?;
            assert_eq!(member.keys("").get("missing"), Ok(None), "{case}");
        }
        Ok(())
    });
}

fn assert_waits_for_the_seed(layout: Layout) {
    for_each_schedule(layout, async |net, members, case| {
        net.sleep(25 * S).await;
        for member in &members {
            assert_eq!(member.phase(), Phase::Joining, "{}: {case}", member.name());
            assert_eq!(member.keys("").get("url").unwrap_err().kind, ErrorKind::Incomplete, "{case}");
        }

        net.heal();
        while members.iter().any(|member| member.phase() == Phase::Joining) {
            assert!(members.iter().all(|member| member.keys("").get("url") != Ok(None)), "{case}");
            net.sleep(S / 100).await;
        }
        assert!(members.iter().all(|member| matches!(member.keys("").get("url"), Ok(Some(_)))), "{case}");
        Ok(())
    });
}

#[test]
fn a_ring_of_contacts_becomes_ready() {
    assert_becomes_ready([&["x"], &["y"], &["z"], &["w"]]);
}

#[test]
fn a_chain_that_ends_at_a_first_member_becomes_ready() {
    assert_becomes_ready([&[], &["w"], &["x"], &["y"]]);
}

#[test]
fn a_chain_that_ends_at_a_pair_becomes_ready() {
    assert_becomes_ready([&["x"], &["w"], &["x"], &["y"]]);
}

#[test]
fn members_that_share_a_list_become_ready_although_one_contact_is_gone() {
    assert_becomes_ready([&["seed", "w", "x"]; 4]);
}

#[test]
fn a_star_waits_for_the_contact_of_its_centre() {
    assert_waits_for_the_seed([&["seed"], &["w"], &["w"], &["w"]]);
}

#[test]
fn a_chain_waits_for_the_contact_of_its_head() {
    assert_waits_for_the_seed([&["seed"], &["w"], &["x"], &["y"]]);
}

#[test]
fn a_slightly_older_member_that_is_ready_ends_the_wait_for_a_seed_that_is_gone() {
    Network::check(1, async |net| {
        let (_seed, members) = start(&net, [&[], &["seed"], &["w", "x"], &["x"]], ORDERS[0], S).await?;
        for member in &members {
            timeout(20 * S, member.ready()).await??;
        }
        Ok(())
    });
}

#[test]
fn a_join_ends_the_wait_for_a_seed_that_is_gone() {
    Network::check(1, async |net| {
        let (_seed, members) = start(&net, [&["seed"], &["w"], &["x"], &["y"]], ORDERS[0], S).await?;
        net.sleep(20 * S).await;
        members[0].join("x").await?;
        for member in &members {
            timeout(10 * S, member.ready()).await??;
        }
        Ok(())
    });
}

#[test]
fn the_end_of_a_waiting_contact_does_not_make_its_followers_ready() {
    Network::check(1, async |net| {
        let (_seed, members) = start(&net, [&["seed"], &["w"], &["w"], &["w"]], ORDERS[0], S).await?;
        members[0].leave().await;
        net.sleep(30 * S).await;
        assert!(members[1..].iter().all(|member| member.phase() == Phase::Joining));
        Ok(())
    });
}
