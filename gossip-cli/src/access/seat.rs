//! Checks whether expelling members would cost the committee its quorum. Expulsion itself never needs the committee.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_api::current::GetCommittee;
use tokio::time::timeout;

use crate::client::Client;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns whether the committee would lose its quorum without these members.
pub(super) async fn breaks_quorum(client: &Client, expelled: &BTreeSet<String>) -> bool {
    let Ok(Ok(committee)) = timeout(ANSWER_TIMEOUT, client.call(&GetCommittee)).await else { return false };
    let lost_votes = committee.members.iter().filter(|it| it.seat && it.live && expelled.contains(&it.id)).count();
    lost_votes > committee.spare.unwrap_or(0)
}
