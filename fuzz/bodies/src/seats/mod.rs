//! Fuzz target for a committee with a Byzantine member (the *liar*), which sends well-formed, correctly signed messages
//! that no honest member would send.

mod cluster;
mod lies;

use std::time::Duration;

use gossip_committee::Faults;

use self::cluster::Cluster;
pub(crate) use self::lies::{census_response, round};
use crate::input::Input;

/// Maximum number of steps of an input.
const STEPS: usize = 24;
/// Time in which an honest write has to be decided, whatever the liar does.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Time after which nothing of the lies may be left in memory.
const CALM: Duration = Duration::from_secs(15);
/// Memory that the cluster may gain besides its decisions, and the bytes that a log may gain besides them.
const SLACK: usize = 1 << 20;

/// Takes the input as the lies of the first of four seats, or of a fifth member. Returns the number of honest writes.
///
/// # Panics
/// If an honest seat panics, diverges from another, retains unsolicited data or waits too long for a decision, or if
/// the committee's clock stops advancing.
pub fn seats(bytes: &[u8]) -> usize {
    let mut input = Input::new(bytes);
    let faults = if input.flag() { Faults::Crashes } else { Faults::Lies };
    let mut cluster = Cluster::new(faults);
    let gained = allocation_counter::measure(|| {
        for _ in 0..STEPS {
            if input.is_empty() {
                break;
            }
            step(&mut cluster, &mut input);
        }
        cluster.ask();
        cluster.run(CALM);
    });
    // Each seat stores a decision twice: in its log, and for serving to others. A vector's capacity may be twice its
    // length.
    let allowed = SLACK + 16 * cluster.decided_bytes;
    assert!(gained.bytes_current < allowed as i64, "the members keep {} bytes more", gained.bytes_current);
    cluster.writes
}

fn step(cluster: &mut Cluster, input: &mut Input<'_>) {
    match input.below(8) {
        0 => cluster.run(Duration::from_millis(10 * u64::from(input.byte()))),
        1 => cluster.ask(),
        2 => cluster.restart(1 + input.below(3)),
        _ => lies::tell(cluster, input),
    }
}
