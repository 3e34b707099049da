//! Conformance tests for members that join, crash, leave and restart.

use gossip_core::{MemberChange, Status};

use crate::adapter::Adapter;
use crate::lab::{run, status};
use crate::timeouts::detect_failures_quickly;

/// Nodes that join through the same contact see each other as alive, and learn how many members the contact knows.
pub fn members_that_join_through_one_know_each_other<A: Adapter>(adapter: &A) {
    run(adapter, "members that join through one contact know each other", async |lab| {
        let members = lab.cluster(&["a", "b", "c"]).await;
        for observer in &members {
            for member in &members {
                lab.expect_alive(observer, member).await;
            }
        }
        let newcomer = lab.start("d").await;
        let known = lab.join(&newcomer, &lab.place(&members[1])).await;
        assert!(known >= 3, "{}: the contact knows only {known} members", lab.title());
    });
}

/// All members see a crashed node as down, and never as left.
pub fn a_crash_is_seen_as_down<A: Adapter>(adapter: &A) {
    run(adapter, "a crashed member is reported as down", async |lab| {
        detect_failures_quickly(&mut lab.config);
        let mut members = lab.cluster(&["a", "b", "c"]).await;
        let Some(crashing) = members.pop() else { return };
        let mut streams: Vec<_> = members.iter().map(|member| lab.handle(member).events()).collect();
        let of = (crashing.name.clone(), crashing.id);
        lab.abort(crashing).await;
        for (member, events) in members.iter().zip(&mut streams) {
            let changes = lab.changes_until((member, events), (&of.0, of.1), MemberChange::Down).await;
            assert!(!changes.contains(&MemberChange::Left), "{}: {} saw {changes:?}", lab.title(), member.name);
        }
    });
}

/// All members see a node that shuts down as left, and never as down.
pub fn a_shutdown_is_seen_as_left_and_never_as_down<A: Adapter>(adapter: &A) {
    run(adapter, "a member that shuts down is reported as left and never as down", async |lab| {
        let mut members = lab.cluster(&["a", "b", "c"]).await;
        let Some(leaving) = members.pop() else { return };
        let mut streams: Vec<_> = members.iter().map(|member| lab.handle(member).events()).collect();
        let (handle, of) = (lab.handle(&leaving).clone(), (leaving.name.clone(), leaving.id));
        lab.shutdown(leaving).await;
        assert!(handle.is_closed(), "{}: the handle of the node that left is not closed", lab.title());
        for (member, events) in members.iter().zip(&mut streams) {
            let changes = lab.changes_until((member, events), (&of.0, of.1), MemberChange::Left).await;
            assert!(!changes.contains(&MemberChange::Down), "{}: {} saw {changes:?}", lab.title(), member.name);
        }
    });
}

/// A crashed member can restart on the same address with a higher generation, and all members see it return.
pub fn a_crashed_member_comes_back_at_its_place_with_a_higher_generation<A: Adapter>(adapter: &A) {
    run(adapter, "a crashed member comes back at its place with a higher generation", async |lab| {
        detect_failures_quickly(&mut lab.config);
        let mut members = lab.cluster(&["a", "b", "c"]).await;
        let Some(crashing) = members.pop() else { return };
        let (place, id) = (lab.place(&crashing), crashing.id);
        lab.abort(crashing).await;
        lab.until(&members[0], "c is down", |handle| status(handle, id) == Some(Status::Down)).await;

        let mut again = lab.parameters("c");
        (again.generation, again.at) = (2, Some(place));
        let back = lab.start_as(again).await;
        lab.join(&back, &lab.place(&members[1])).await;
        lab.until_all(&members, "c is alive with generation 2", |handle| {
            handle.with(|node, _| {
                let known = node.members().get(id);
                known.is_some_and(|member| member.status == Status::Alive && member.generation == 2)
            })
        })
        .await;
    });
}
