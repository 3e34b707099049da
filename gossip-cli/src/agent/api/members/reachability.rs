//! Finds out which members reach each other.

use std::time::Duration;

use gossip_api::current::{BrokenLink, Contested, Reachability, RelayedLink, TestReachability, UntestedMember};
use gossip_member::reach::{Broken, MAX_TARGETS, Untested};

use crate::agent::api::error::ApiError;
use crate::agent::api::names::{name_of, names_of};
use crate::agent::api::state::State;

/// Default time to wait for reports, in milliseconds.
const TIMEOUT_MS: u64 = 5_000;

/// Asks all members, and answers when all have reported or the time is over.
pub(crate) async fn test(state: &State, request: TestReachability) -> Result<Reachability, ApiError> {
    let findings = state.mesh.reachability(Duration::from_millis(request.timeout_ms.unwrap_or(TIMEOUT_MS))).await?;
    Ok(state.handle.inspect(|node, _| {
        let members = node.members();
        let name = |id| name_of(&members, id);
        let link = |it: &Broken| BrokenLink { from: name(it.from), to: name(it.to), back: it.back };
        let untested =
            |&(id, reason): &(_, Untested)| filled!(UntestedMember { member: name(id), reason: word(reason).into() });
        let contested = findings.contested.iter();
        let relayed = findings.relayed.iter();
        Reachability {
            reachable: findings.all_reachable(),
            asked: findings.asked,
            answered: findings.answered,
            sampled: findings.asked > MAX_TARGETS + 1,
            working: findings.working,
            broken: findings.broken.iter().map(link).collect(),
            unheard: names_of(&members, &findings.unheard),
            silent: names_of(&members, &findings.silent),
            down: names_of(&members, &findings.down),
            relayed: relayed
                .map(|it| RelayedLink { from: name(it.from), to: name(it.to), via: name(it.via) })
                .collect(),
            contested: contested.map(|(by, held)| Contested { by: name(*by), member: name(*held) }).collect(),
            tcp_working: findings.tcp_working,
            tcp_broken: findings.tcp_broken.iter().map(link).collect(),
            tcp_untested: findings.tcp_untested.iter().map(untested).collect(),
        }
    }))
}

fn word(reason: Untested) -> &'static str {
    match reason {
        Untested::Disabled => "disabled",
        Untested::BehindNat => "behind_nat",
        Untested::NoReport => "no_report",
        Untested::NoTester => "no_tester",
        _ => "unsupported",
    }
}
