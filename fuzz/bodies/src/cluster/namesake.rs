//! An ending in which a second process uses the id of a running member. Exactly the documented one must stop.

use std::time::Duration;

use gossip_core::Identity;

use super::member::{Disk, Member};
use super::network::Cluster;
use super::oracle::require;
use super::recovery::SETTLE_TIME;
use super::restarts::Data;

/// The time for which the winner must keep running after the conflict.
const AFTERMATH: Duration = Duration::from_secs(5);

impl Cluster {
    /// Replaces the last member by a namesake of the second one, with a higher generation.
    pub(super) fn start_namesake(&mut self, last: usize) {
        let Identity { id, generation } = self.members[1].node().identity();
        let contact = self.faults.address(usize::from(self.variant & 1));
        self.replace(last, Identity::new(id, generation + 1), vec![contact], Data::Other(Disk::default()));
        // The other oracles assume that ids are unique.
        self.oracle = None;
        self.settle(last);

        // Either one may still raise its generation, if it hears that the other is down.
        let has_left = |members: &[Member]| [1, last].map(|at| members[at].seen.has_left);
        assert!(
            self.run_until(SETTLE_TIME, |members| has_left(members).contains(&true)),
            "both namesakes keep running"
        );
        let [winner, loser] = if self.members[1].seen.has_left { [last, 1] } else { [1, last] };
        let conflict = self.members[loser].seen.conflict;
        assert!(conflict.is_some_and(|[winning, losing]| winning >= losing), "m{loser} stops after {conflict:?}");

        self.run(AFTERMATH);
        assert!(!self.members[winner].seen.has_left, "both namesakes stop");
        self.eventually(SETTLE_TIME, |cluster| {
            let listed = cluster.members[0].node().members().get(id).filter(|row| row.status.is_live());
            require!(listed.is_some_and(|row| *row.addr == cluster.faults.address(winner)), "m0 lists {listed:?}");
            Ok(())
        });
    }
}
