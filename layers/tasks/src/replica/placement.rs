//! Replica placement: selects the members that store the tasks submitted at one member, spreading them over failure
//! domains.
//!
//! The owner is chosen by rendezvous rank alone. A member that advertises no site gets a copy exactly if it is among the
//! three with the highest rank. The remaining copies go to the best sites. All members must apply the same rule.
//!
//! An autoscaler removes the newest machines together, so one copy must be on an *elder*: one of the members with the
//! oldest data directories. If the chosen members include none, an elder gets an additional copy. It cannot replace
//! one of them, because version 0.1.8 drops a copy that its own rule does not assign to it.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::hash::Hasher as _;

use gossip_core::{Identity, NodeId};
use siphasher::sip::SipHasher13;

/// The replication factor, including the owner but not the additional copy on an elder.
pub(crate) const KEEPERS: usize = 3;
/// The number of elders. A committee of this size has its seats on the oldest data directories too.
const ELDERS: usize = 3;

/// A member's failure domain and storage, for [`Tasks::set_site`](crate::Tasks::set_site).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Site {
    /// Whether the member's tasks survive a restart.
    pub has_disk: bool,
    /// The member's machine.
    pub host: Option<String>,
    /// The member's zone.
    pub zone: Option<String>,
    /// Whether the member is about to leave.
    pub is_draining: bool,
    /// The generation that created the member's current data directory.
    pub first_generation: Option<u64>,
}

/// A live member that can store tasks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) member: Identity,
    /// `None` if the member chooses by rank alone.
    pub(crate) site: Option<&'a Site>,
    pub(crate) stays: bool,
}

#[derive(Debug)]
pub(crate) struct Choice {
    /// The owner comes first. A draining owner is followed by the complete replica set that will succeed it.
    pub(crate) keepers: Arc<[Identity]>,
    /// The members that determine the choice, each once. Removing any other member would not change it.
    pub(crate) contenders: Vec<NodeId>,
}

pub(crate) fn choose(origin: NodeId, mut ranked: Vec<Candidate<'_>>) -> Choice {
    ranked.sort_by_cached_key(|it| (Reverse(rank(origin, it.member.id)), it.member));
    let owner = ranked.first().map(|owner| owner.member);
    // If all members are draining, the usual replicas receive the last changes so that they can persist them.
    if ranked.iter().any(|it| it.stays) {
        ranked.retain(|it| it.stays);
    }
    let mut chosen: Vec<Identity> = spread(&ranked).into_iter().map(|it| it.member).collect();
    let elders = elders(&ranked);
    if !chosen.iter().any(|member| elders.contains(member)) {
        chosen.extend(ranked.iter().map(|it| it.member).find(|member| elders.contains(member)));
    }
    let keepers: Arc<[Identity]> =
        owner.into_iter().chain(chosen.into_iter().filter(|it| Some(*it) != owner)).collect();

    let by_rank = ranked.iter().take(KEEPERS).map(|it| &it.member);
    let mut contenders: Vec<NodeId> = keepers.iter().chain(by_rank).chain(&elders).map(|member| member.id).collect();
    contenders.sort_unstable();
    contenders.dedup();
    Choice { keepers, contenders }
}

/// Returns the members with the oldest data directories.
fn elders(candidates: &[Candidate<'_>]) -> Vec<Identity> {
    let created = |it: &Candidate<'_>| Some((it.site.filter(|site| site.has_disk)?.first_generation?, it.member));
    let mut oldest = Vec::with_capacity(ELDERS + 1);
    for candidate in candidates.iter().filter_map(created) {
        oldest.insert(oldest.partition_point(|older| *older < candidate), candidate);
        oldest.truncate(ELDERS);
    }
    oldest.into_iter().map(|(_, member)| member).collect()
}

/// Returns the first candidate, and those least likely to fail together with it.
fn spread<'a>(ranked: &[Candidate<'a>]) -> Vec<Candidate<'a>> {
    let Some((first, others)) = ranked.split_first() else { return Vec::new() };
    let by_rank = others.iter().take(KEEPERS - 1).filter(|it| first.site.is_none() || it.site.is_none());
    let mut chosen: Vec<_> = core::iter::once(first).chain(by_rank).copied().collect();
    while chosen.len() < KEEPERS {
        let free = others.iter().filter(|it| chosen.iter().all(|taken| taken.member != it.member));
        let best = free.filter_map(|it| Some((it, it.site?))).min_by_key(|(_, site)| risk(site, &chosen));
        let Some((best, _)) = best else { break };
        chosen.push(*best);
    }
    chosen
}

/// Returns a site's drawbacks, most important first. An unnamed zone or host is assumed to be shared.
fn risk(site: &Site, chosen: &[Candidate<'_>]) -> [bool; 3] {
    let taken = || chosen.iter().filter_map(|it| it.site);
    let shares_zone = site.zone.is_none() || taken().any(|other| other.zone == site.zone);
    let shares_host = site.host.is_none() || taken().any(|other| other.host == site.host);
    [!site.has_disk, shares_zone, shares_host]
}

/// The origin comes first, then the others in the order of rendezvous hashing (Thaler and Ravishankar 1998).
fn rank(origin: NodeId, member: NodeId) -> u64 {
    if origin == member {
        return u64::MAX;
    }
    let mut hasher = SipHasher13::new();
    hasher.write(origin.as_bytes());
    hasher.write(member.as_bytes());
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Chooses among members that are given by rank, each as a word: `d` for a disk, its zone, its host, and `!` if it
    /// drains. `@N` gives the generation that created its disk. `old` has no site. Returns the ranks of the keepers.
    fn keepers(words: &str) -> Vec<usize> {
        let origin = NodeId::from_name("origin");
        let mut members: Vec<_> = (0..9).map(|byte| Identity::new(NodeId::from_bytes([byte; 16]), 1)).collect();
        members.sort_by_key(|member| Reverse(rank(origin, member.id)));
        let site = |word: &str| Site {
            first_generation: word.split_once('@').map(|(_, generation)| generation.parse().unwrap()),
            has_disk: word.starts_with('d'),
            zone: Some(word[1..2].into()),
            host: Some(word[2..3].into()),
            is_draining: word.ends_with('!'),
        };
        let sites: Vec<_> = words.split(' ').map(|word| (word != "old").then(|| site(word))).collect();
        let candidates = members.iter().zip(&sites).map(|(member, site)| {
            let site = site.as_ref();
            Candidate { member: *member, site, stays: site.is_none_or(|site| !site.is_draining) }
        });
        let choice = choose(origin, candidates.rev().collect());
        choice.keepers.iter().map(|keeper| members.iter().position(|member| member == keeper).unwrap()).collect()
    }

    #[test]
    fn copies_prefer_disks_then_other_zones_then_other_hosts() {
        assert_eq!(keepers("dA1 dA1 dA1 dA1"), [0, 1, 2]);
        assert_eq!(keepers("-A1 -B2 -C3 dA1 dA1"), [0, 3, 4]);
        assert_eq!(keepers("dA1 dA2 dB3 dB4 dC5"), [0, 2, 4]);
        assert_eq!(keepers("-A1 -A1 -A2 -A2 -A3"), [0, 2, 4]);
    }

    #[test]
    fn an_elder_gets_an_additional_copy_only_if_none_has_one() {
        assert_eq!(keepers("dA1@7 dA1@8 dA1@9 dA1@6 dA1@3 dA1@1 dA1@2"), [0, 1, 2, 4]);
        assert_eq!(keepers("dA1@7 dA1@8 dA1@3 dA1@6 dA1@9 dA1@1 dA1@2"), [0, 1, 2]);
        assert_eq!(keepers("dA1@7 dA1@8 dA1@9 -A1@1 dA1@2 dA1@3"), [0, 1, 2]);
    }

    #[test]
    fn a_released_member_keeps_the_copies_that_its_own_rule_gives_it() {
        assert_eq!(keepers("old -A1 -A1 dB2"), [0, 1, 2]);
        assert_eq!(keepers("dA1 -A1 old dB2"), [0, 2, 3]);
        assert_eq!(keepers("dA1 -A1 -A1 old"), [0, 1, 2]);
    }

    #[test]
    fn a_draining_member_gets_no_copies_while_another_one_stays() {
        assert_eq!(keepers("dA1 dB2! -A1"), [0, 2]);
        assert_eq!(keepers("dA1! dA1! dA1 dA1 dA1"), [0, 2, 3, 4]);
        assert_eq!(keepers("dA1! dA1! dA1! dA1!"), [0, 1, 2]);
    }
}
