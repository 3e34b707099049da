//! Reachability tests in a simulated cluster.

use std::time::Duration;

use gossip_core::Config;
use gossip_member::reach::{AskError, Broken, Findings, MAX_TARGETS, Reach};
use gossip_sim::lab::{Lab, Step};

const S: Duration = Duration::from_secs(1);

fn cluster(members: usize) -> Lab<Reach> {
    let mut lab = Lab::new(1);
    for member in 0..members {
        lab.start(member, 1, Config::lan(), (member > 0).then_some(0), |_| Reach::new((member as u64) << 32));
    }
    lab.run(10 * S);
    lab
}

fn ask(lab: &mut Lab<Reach>, member: usize) -> Result<u64, AskError> {
    lab.with(member, |reach, node, now| reach.ask(node, now, 5 * S)).unwrap()
}

/// Runs a round. Returns its findings and its duration.
fn test(lab: &mut Lab<Reach>, member: usize) -> (Findings, Duration) {
    let (began, round) = (lab.now(), ask(lab, member).unwrap());
    assert_eq!(lab.run(5 * S), Some(Step::News(member)));
    let (ended, findings) = lab.with(member, |reach, _, _| reach.poll_news()).flatten().unwrap();
    assert_eq!(ended, round);
    (findings, lab.now().since(began))
}

#[test]
fn a_round_ends_early_if_all_links_work() {
    let (findings, took) = test(&mut cluster(5), 2);
    assert_eq!((findings.answered, findings.working, findings.all_reachable()), (5, 20, true));
    assert!(took < S, "{took:?}");
}

#[test]
fn a_one_way_link_is_found_from_anywhere() {
    let mut lab = cluster(4);
    lab.network.reaches = Box::new(|from, to| (from, to) != (0, 1));
    for member in 0..3 {
        let (findings, _) = test(&mut lab, member);
        let broken = Broken { from: lab.id(0), to: lab.id(1), back: Some(true) };
        assert_eq!((findings.answered, findings.broken), (4, vec![broken]), "asked at {member}");
    }
}

#[test]
fn a_crashed_member_is_unheard_and_later_down() {
    let mut lab = cluster(3);
    lab.crash(2);
    let (findings, took) = test(&mut lab, 0);
    assert_eq!((findings.unheard, took), (vec![lab.id(2)], 5 * S));
    lab.run(20 * S);
    assert_eq!(test(&mut lab, 0).0.down, [lab.id(2)]);
}

#[test]
fn a_large_cluster_is_sampled_and_reports_in_parts() {
    let members = MAX_TARGETS + 10;
    let (findings, _) = test(&mut cluster(members), 0);
    assert_eq!((findings.answered, findings.all_reachable()), (members, true));
    assert!((members * MAX_TARGETS..members * (members - 1)).contains(&findings.working), "{}", findings.working);
}

#[test]
fn a_member_asks_for_one_round_at_a_time_and_one_a_second() {
    let mut lab = cluster(2);
    lab.crash(1);
    let round = ask(&mut lab, 0).unwrap();
    lab.run(S);
    assert_eq!(ask(&mut lab, 0), Err(AskError::Busy));
    lab.with(0, |reach, _, _| reach.cancel(round));
    let round = ask(&mut lab, 0).unwrap();
    lab.with(0, |reach, _, _| reach.cancel(round));
    assert_eq!(ask(&mut lab, 0), Err(AskError::Busy));
    assert_eq!(lab.run(10 * S), None, "a cancelled round has no findings");
}
