//! New members that have reached only each other do not assume that they have joined the cluster.

use gossip_mesh::committee::{Declared, Faults, Growth, Mode};
use gossip_mesh::testing::{Network, Simulated};
use gossip_mesh::{Awaited, Builder, Mesh, Phase, Result};
use tokio::time::timeout;

use crate::{S, sized};

const OLD: [&str; 3] = ["a", "b", "c"];
const NEW: [&str; 4] = ["w", "x", "y", "z"];

fn three_seats() -> Growth {
    Growth { size: 3, tags: [].into() }
}

fn report(mesh: &Mesh) -> String {
    mesh.problems().into_iter().map(|problem| problem.message).collect()
}

/// Starts a cluster with a committee, and cuts it off. Then starts new members with these contacts.
async fn start_beside_cluster(net: &Network, contacts: [&[&str]; 4]) -> Result<([Mesh; 3], Vec<Mesh>)> {
    // A builder has all members that have started as its contacts.
    let builders = NEW.map(|name| net.member(name).committee(Declared::Size(three_seats())));
    let old = net.start(OLD).await?;
    old[0].found_committee(OLD).await?;
    old[0].agreed().set("agreed", "old").await?;
    net.partition(&OLD);

    let mut new = Vec::new();
    for (builder, contacts) in builders.into_iter().zip(contacts) {
        new.push(builder.join(contacts).start().await?);
    }
    Ok((old, new))
}

#[test]
fn a_declared_committee_waits_for_the_contacts_of_all_members() {
    let layouts: [[&[&str]; 4]; 4] = [
        [&["a"], &["w"], &["w"], &["w"]],
        [&["a"], &["w"], &["x"], &["y"]],
        [&["a", "x"], &["w"], &["w"], &["w"]],
        [&["a", "w", "x"]; 4],
    ];
    // The short form has each layout once, two of them with loss.
    let seeds = if std::env::var_os("GOSSIP_LONG").is_some() { 0..16 } else { 2..6 };
    for seed in seeds {
        Network::run(seed, async |net| {
            net.set_loss(if seed < 4 { 0.0 } else { 0.1 });
            let (_old, new) = start_beside_cluster(&net, layouts[seed as usize % 4]).await?;
            // This outlasts the join timeout of 10 s.
            net.sleep(sized(15, 30) * S).await;
            assert!(new.iter().all(|mesh| mesh.committee().mode() == Mode::None), "seed {seed}");
            let has_ring = seed % 4 >= 2;
            let reason = if has_ring { "may know a committee" } else { "one of them cannot reach its contacts" };
            assert!(report(&new[3]).contains(reason), "{}", report(&new[3]));

            net.heal();
            net.until(|| new.iter().all(|mesh| mesh.committee().mode() == Mode::Normal)).await;
            for mesh in &new {
                assert!(mesh.agreed().get("agreed").await?.is_some(), "seed {seed}");
            }
            Ok(())
        });
    }
}

#[test]
fn a_member_is_ready_only_with_the_keys_of_a_contact() {
    Network::run(1, async |net| {
        let [w, x] = ["w", "x"].map(|name| net.member(name));
        let [a] = net.start(["a"]).await?;
        for number in 0..200 {
            a.map::<String>("old/").set(&number.to_string(), "x".repeat(200)).await?;
        }
        net.partition(&["a"]);
        let w = w.join(["a"]).start().await?;
        let _x = x.join(["w"]).start().await?;
        net.sleep(30 * S).await;
        assert_eq!((w.phase(), w.awaited()), (Phase::Joining, vec![Awaited::Contact]));
        assert!(report(&w).contains("has found no cluster"));

        net.set_latency(S / 20);
        net.heal();
        w.ready().await?;
        assert_eq!(w.map::<String>("old/").list()?.len(), 200);
        Ok(())
    });
}

#[test]
fn the_operator_can_found_without_a_silent_contact() {
    Network::run(1, async |net| {
        let (_old, new) = start_beside_cluster(&net, [&["a"], &["w"], &["w"], &["w"]]).await?;
        net.sleep(10 * S).await;
        Ok(new[0].committee().resize(three_seats(), Faults::Crashes, 3 * S).await?)
    });
}

#[test]
fn a_contact_that_is_removed_is_not_awaited() {
    Network::run(1, async |net| {
        let (_old, new) = start_beside_cluster(&net, [&["a"], &["w"], &["w"], &["w"]]).await?;
        net.sleep(5 * S).await;
        new[0].set_contacts(["w"]);
        timeout(3 * S, new[0].ready()).await??;
        assert_eq!(new[0].committee().mode(), Mode::Normal);
        Ok(())
    });
}

#[test]
fn a_member_whose_contact_is_gone_is_ready_when_its_cluster_finds_it() {
    Network::run(1, async |net| {
        let builder = net.member("b").join(["gone"]);
        let [a] = net.start(["a"]).await?;
        net.sleep(20 * S).await;
        let b = builder.start().await?;
        a.join("b").await?;
        Ok(timeout(3 * S, b.ready()).await??)
    });
}

#[test]
fn a_silent_contact_counts_after_its_member_has_left() {
    Network::run(1, async |net| {
        let later = ["p", "q", "r"].map(|name| net.member(name).join(["x"]).committee(Declared::Size(three_seats())));
        let (_old, mut new) = start_beside_cluster(&net, [&["a"], &["w"], &["w"], &["w"]]).await?;
        net.sleep(5 * S).await;
        new.remove(0).drain().await;
        for builder in later {
            new.push(builder.start().await?);
        }
        net.sleep(sized(15, 30) * S).await;
        assert!(new.iter().all(|mesh| mesh.committee().mode() == Mode::None));
        assert!(report(&new[0]).contains("a contact of w"));
        Ok(())
    });
}

#[test]
fn a_stand_in_finds_its_contacts_before_they_found_again() {
    let declarations = [Declared::Size(three_seats()), Declared::Names(OLD.map(String::from).into())];
    // The ordinary retry interval grows to a sixteenth of the absence, which has to exceed the founders' wait.
    let absences = [(1, S), (2, 3 * S), (3, 45 * S), (4, sized(200, 600) * S)];
    for (at, declared) in declarations.into_iter().enumerate() {
        for (seed, absence) in absences.into_iter().skip(sized(at, 0)).step_by(sized(2, 1)) {
            Network::run(seed, async |net| {
                let builders = || OLD.map(|name| net.member(name).join(OLD).committee(declared.clone()));
                let [first, second] = [builders(), builders()];
                let [a, b, c] = start_together(first).await?;
                a.agreed().set("k", "v").await?;
                let [_stand_in] = net.start(["f"]).await?;
                assert_eq!(tokio::join!(a.drain(), b.drain(), c.drain()), (vec![], vec![], vec![]));

                net.sleep(absence).await;
                for mesh in &start_together(second).await? {
                    assert!(mesh.agreed().get("k").await?.is_some(), "after {absence:?}");
                }
                Ok(())
            });
        }
    }
}

async fn start_together([a, b, c]: [Builder<Simulated>; 3]) -> Result<[Mesh; 3]> {
    let members = [a.start().await?, b.start().await?, c.start().await?];
    for member in &members {
        member.ready().await?;
    }
    Ok(members)
}
