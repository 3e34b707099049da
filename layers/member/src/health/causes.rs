//! Puts causes before their symptoms, and replaces advice that assumes an outage if the member knows better.

use super::{Kind, Problem};

/// The problems that a member also has if it uses another key than the rest of its cluster.
const OUTAGE_SYMPTOMS: &[Kind] = &[
    Kind::Isolated,
    Kind::MembersDown,
    Kind::Minority,
    Kind::Partition,
    Kind::NoRelay,
    Kind::Contact,
    Kind::Lagging,
    Kind::OthersLagging,
    Kind::Coverage,
    Kind::CommitteeReadOnly,
    Kind::CommitteeStalled,
    Kind::CommitteeSeats,
    Kind::Worker,
    Kind::NoWorker,
    Kind::TaskCopies,
    Kind::TasksHeld,
];
const RESOLVE_ACCESS_FIRST: &str =
    "resolve the problem with this agent's access first, because it may be the cause of this one";

/// Reorders the problems without dropping any. `is_excluded` says whether access control keeps this member apart from
/// some others.
pub(crate) fn put_causes_first(problems: &mut [Problem], is_excluded: bool) {
    problems.sort_by_key(|problem| match problem.kind {
        Kind::Access if is_excluded => 0,
        Kind::Disk => 1,
        Kind::Keyring | Kind::Advertise | Kind::UdpBlocked => 2,
        _ => 3,
    });
    if is_excluded {
        for symptom in problems.iter_mut().filter(|problem| OUTAGE_SYMPTOMS.contains(&problem.kind)) {
            symptom.next = RESOLVE_ACCESS_FIRST.into();
        }
    }
}
