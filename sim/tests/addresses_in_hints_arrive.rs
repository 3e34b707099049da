//! Tests that address hints propagate. A transport such as libp2p can dial only members whose hints it has, so a
//! joining node initially reaches only its contact.

use std::time::Duration;

use gossip_core::Config;
use gossip_sim::lab::{Lab, NoLayer};

const MEMBERS: usize = 40;

#[test]
fn a_joiner_that_reaches_only_its_contact_gets_all_hints_within_4_s() {
    let mut lab = Lab::new(1);
    let start = |lab: &mut Lab<NoLayer>, member: usize| {
        lab.start(member, 1, Config::lan(), (member > 0).then_some(0), |_| NoLayer);
        lab.with(member, |_, node, now| node.set_hints(now, b"an address").unwrap());
    };
    (0..MEMBERS).for_each(|member| start(&mut lab, member));
    lab.run(Duration::from_secs(8));
    lab.network.reaches = Box::new(|a, b| a.max(b) < MEMBERS || a.min(b) == 0);
    start(&mut lab, MEMBERS);
    lab.run(Duration::from_secs(4));
    let hinted = lab.with(MEMBERS, |_, node, _| node.members().iter().filter(|it| !it.hints.is_empty()).count());
    assert_eq!(hinted, Some(MEMBERS + 1));
}
