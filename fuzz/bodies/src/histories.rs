//! Fuzz target for expiry, deletion and garbage collection. It steers the simulator's key histories, whose checker
//! knows every anomaly that the manual permits.

use gossip_sim::internal::histories::{Hazards, run_steps};

/// Maximum number of steps. Short histories are faster, and one step can contain many writes and faults.
const MAX_STEPS: usize = 24;

/// Takes the input as two-byte seeds: one for the cluster and its keys, and one for each step.
///
/// # Panics
/// If a write is lost, a deleted one returns, a key outlives its TTL, or a deleted key keeps its space.
pub fn histories(bytes: &[u8]) {
    let seeds: Vec<u64> = bytes.as_chunks().0.iter().map(|seed| u16::from_be_bytes(*seed).into()).collect();
    let Some((seed, steps)) = seeds.split_first() else { return };
    let outcome = run_steps(*seed, Hazards::ALL, &steps[..steps.len().min(MAX_STEPS)]);
    if let Some(finding) = outcome.findings.first() {
        panic!("{:?} in {}\n{}", finding.violation, finding.key, finding.history);
    }
}
