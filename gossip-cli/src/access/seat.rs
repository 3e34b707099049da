//! The seats of expelled members. An expulsion never depends on the committee.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_api::current::GetCommittee;
use tokio::time::timeout;

use crate::client::Client;
use crate::output;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Warns if the majority needs an expelled member.
pub(super) async fn warn_if_needed(client: &Client, expelled: &BTreeSet<String>) {
    let Ok(Ok(committee)) = timeout(ANSWER_TIMEOUT, client.call(&GetCommittee)).await else { return };
    let lost_votes = committee.members.iter().filter(|it| it.seat && it.live && expelled.contains(&it.id)).count();
    if lost_votes > committee.spare.unwrap_or(0) {
        output::warn("the committee loses its majority: docs/backup.md says how to restore it");
    }
}
