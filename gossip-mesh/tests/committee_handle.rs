//! The committee's low-level calls, which have no timeout.

use gossip_mesh::committee::registry::{Condition, Outcome};
use gossip_mesh::committee::{CommitteeError, Held, Mode, Reply};
use gossip_mesh::testing::Network;
use gossip_mesh::{Mesh, Result};
use tokio::time::timeout;

use crate::S;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Starts three members, of which all have a seat.
async fn start_seats(net: &Network) -> Result<[Mesh; 3]> {
    let members = net.start(NAMES).await?;
    members[0].found_committee(NAMES).await?;
    let ids = members.each_ref().map(Mesh::id);
    for member in &members {
        member.committee().seated(&ids).await.unwrap();
    }
    Ok(members)
}

#[test]
fn a_lock_passes_on_when_its_claim_is_dropped_and_ends_when_its_member_stops() {
    Network::run(1, async |net| {
        let [a, b, _c] = start_seats(&net).await?;
        let first = a.committee().lock("door").await.unwrap();
        let committee = b.committee();
        let mut waiting = std::pin::pin!(committee.lock("door"));
        assert!(timeout(2 * S, &mut waiting).await.is_err());

        let token = first.token().unwrap();
        drop(first);
        let mut second = waiting.await.unwrap();
        assert!(second.token().unwrap() > token);

        net.crash(&b).await;
        second.ended().await;
        assert_eq!(second.state(), Held::Ended);
        Ok(())
    });
}

#[test]
fn members_elect_vote_and_agree_on_keys() {
    Network::run(2, async |net| {
        let members = start_seats(&net).await?;
        let [a, b, c] = members.each_ref().map(Mesh::committee);
        let elected = b.elect("primary").await.unwrap();
        let mut changes = c.changes();
        while c.leader("primary").await.unwrap() != Some((members[1].id(), elected.token().unwrap())) {
            assert!(changes.next().await);
        }

        let id = a.propose("paint it blue", 60, 60 * S).await.unwrap();
        a.vote(id, true, "nice").await.unwrap();
        b.vote(id, false, "").await.unwrap();
        let (poll, ()) = tokio::try_join!(c.decision(id), c.vote(id, false, "no")).unwrap();
        assert_eq!((poll.outcome, poll.count()), (Outcome::Rejected, (1, 2)));
        assert_eq!(a.decision(id + 100).await, Err(CommitteeError::Denied(Reply::Unknown)));

        let version = a.write("color", Some(b"blue"), Condition::Version(0)).await.unwrap();
        assert_eq!(b.get("color").await.unwrap().unwrap().value, b"blue");
        let conflict = b.write("color", None, Condition::Version(0)).await;
        assert_eq!(conflict, Err(CommitteeError::Denied(Reply::Conflict(version))));
        b.write("color", None, Condition::Version(version)).await.unwrap();
        assert_eq!(c.get("color").await.unwrap(), None);
        Ok(())
    });
}

#[test]
fn calls_fail_without_a_committee_and_after_the_member_has_stopped() {
    Network::run(3, async |net| {
        let [alone] = net.start(["alone"]).await?;
        let committee = alone.committee();
        let refused = CommitteeError::Refused(gossip_committee::Refused::NoCommittee);
        assert_eq!(committee.lock("door").await.unwrap_err(), refused);
        assert_eq!((committee.leader("primary").await, committee.mode()), (Ok(None), Mode::None));

        let mut changes = committee.changes();
        alone.leave().await;
        while changes.next().await {}
        assert_eq!(committee.get("color").await, Err(CommitteeError::Stopped));
        Ok(())
    });
}

/// The standalone committee of 0.1.8 stored only its log.
#[test]
fn a_directory_with_only_a_committee_log_keeps_its_agreed_keys() {
    let folder = tempfile::tempdir().unwrap();
    let log_only = tempfile::tempdir().unwrap();
    Network::run(4, async |net| {
        let a = net.member("a").data_dir(folder.path()).start().await?;
        a.found_committee(["a"]).await?;
        a.agreed().set("color", "blue").await?;
        net.crash(&a).await;
        for file in ["committee.log", "committee.mark"] {
            std::fs::copy(folder.path().join(file), log_only.path().join(file))?;
        }

        let a = net.member("a").data_dir(log_only.path()).start().await?;
        assert_eq!(a.agreed().get("color").await?.unwrap().value, "blue");
        Ok(())
    });
}
