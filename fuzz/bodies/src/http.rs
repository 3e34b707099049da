//! Fuzz target for the queries and bodies of HTTP requests.

use gossip_api::current::{self as api, Request};

/// The check of each request, in the order of [`api::ROUTES`].
const CHECKS: [fn(&[u8]); 88] = [
    check::<api::GetPage>,
    check::<api::GetInfo>,
    check::<api::GetStatus>,
    check::<api::GetReport>,
    check::<api::GetConfig>,
    check::<api::ListMembers>,
    check::<api::GetRtt>,
    check::<api::GetAggregates>,
    check::<api::Contribute>,
    check::<api::Withdraw>,
    check::<api::GetKeyring>,
    check::<api::GetInvite>,
    check::<api::Join>,
    check::<api::Leave>,
    check::<api::ForceLeave>,
    check::<api::GetKey>,
    check::<api::SetKey>,
    check::<api::ChangeKey>,
    check::<api::DeleteKey>,
    check::<api::ListKeys>,
    check::<api::ImportKeys>,
    check::<api::ShowDiff>,
    check::<api::Compare>,
    check::<api::Publish>,
    check::<api::PublishMany>,
    check::<api::CancelMessage>,
    check::<api::SendMessage>,
    check::<api::ReadInbox>,
    check::<api::ReserveMessages>,
    check::<api::AcknowledgeMessages>,
    check::<api::Query>,
    check::<api::ServeQuery>,
    check::<api::AnswerQuestion>,
    check::<api::TestReachability>,
    check::<api::WatchKeys>,
    check::<api::GetCommittee>,
    check::<api::SetCommittee>,
    check::<api::ListLocks>,
    check::<api::ClaimLock>,
    check::<api::Propose>,
    check::<api::Vote>,
    check::<api::ListDecisions>,
    check::<api::GetAgreed>,
    check::<api::SetAgreed>,
    check::<api::DeleteAgreed>,
    check::<api::ListAgreed>,
    check::<api::WatchEvents>,
    check::<api::ListTasks>,
    check::<api::SubmitTask>,
    check::<api::SubmitTasks>,
    check::<api::ShowTask>,
    check::<api::WatchTask>,
    check::<api::CancelTask>,
    check::<api::RetryTask>,
    check::<api::Work>,
    check::<api::SetSlots>,
    check::<api::ReserveTask>,
    check::<api::AcceptTask>,
    check::<api::ReportProgress>,
    check::<api::AddPart>,
    check::<api::EndTask>,
    check::<api::EndTasks>,
    check::<api::ListWorkers>,
    check::<api::RateTask>,
    check::<api::GetTrust>,
    check::<api::GetOwners>,
    check::<api::GetCard>,
    check::<api::GetMetrics>,
    check::<api::GetOpenApi>,
    check::<api::GetLiveness>,
    check::<api::GetReadiness>,
    check::<api::Drain>,
    check::<api::Reload>,
    check::<api::SaveSnapshot>,
    check::<api::RestoreSnapshot>,
    check::<api::StandBy>,
    check::<api::OpenPool>,
    check::<api::UpdatePool>,
    check::<api::WatchResults>,
    check::<api::UpdateResults>,
    check::<api::ShowInput>,
    check::<api::DrainForGood>,
    check::<api::GetAccess>,
    check::<api::ChangeAccess>,
    check::<api::GetKeyInvite>,
    check::<api::PublishRaw>,
    check::<api::SendRaw>,
    check::<api::DeleteKeys>,
];

/// Takes the first byte as the number of a route, and the others as its query and as its body. No agent runs.
///
/// # Panics
/// If a reader panics, an error has no text, or a request differs after it is written and read again.
pub fn http(bytes: &[u8]) {
    let Some((route, rest)) = bytes.split_first() else { return };
    // The number does not wrap around, so an input keeps its route when routes are added.
    if let Some(check) = CHECKS.get(usize::from(*route)) {
        check(rest);
    }
}

fn check<R: Request>(bytes: &[u8]) {
    let written = match R::decode(&String::from_utf8_lossy(bytes), bytes) {
        Ok(request) => request.encode(),
        Err(error) => return assert!(!error.message.is_empty()),
    };
    let query = written.target.split_once('?').map_or("", |(_, query)| query);
    let again = R::decode(query, written.body.as_deref().unwrap_or_default().as_bytes());
    let again = again.unwrap_or_else(|error| panic!("{written:?} cannot be read: {error}")).encode();
    assert_eq!(again.target, written.target);
    assert_eq!(again.body.is_some(), written.body.is_some());
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_route_has_a_check() {
        assert_eq!(super::CHECKS.len(), gossip_api::current::ROUTES.len());
    }
}
