//! Seeded random runs of real swarms, with the limits, contacts and faults that applications meet.
//!
//! libp2p's timers use the system clock, so the runs take real time, and many of them run concurrently. A seed fixes
//! the settings, keys and faults, but not the order of events. To run some seeds:
//!
//! ```text
//! GOSSIP_SEEDS=7..9 cargo t adapter random:: -- --ignored --nocapture
//! ```

mod member;
mod network;
mod plan;
mod run;
#[path = "../../../sim/tests/seeds.rs"]
mod seeds;

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use self::plan::Plan;
use self::run::Run;
use self::seeds::seeds;

/// Maximum number of concurrent runs per core. Each has its own thread, so a busy machine stalls all its members together.
///
/// The throttle cannot foresee a run that is idle until its dials time out, and then needs half a core for its joins.
const RUNS_PER_CORE: usize = 6;
/// Delay between the starts of two runs, which spreads the handshakes.
const STAGGER: Duration = Duration::from_millis(200);
/// Further runs wait while a thread has recently been stalled for this long, but at most for `MAX_STAGGERS`.
const BUSY_STALL: Duration = Duration::from_millis(50);
const MAX_STAGGERS: usize = 15;
/// A failed run is repeated if its thread was stalled for this long, because the time limits then prove nothing.
const MAX_STALL: Duration = Duration::from_millis(250);
const ATTEMPTS: usize = 3;

/// Adapts the number of concurrent runs to the available CPU time.
#[derive(Default)]
struct Throttle {
    turn: Mutex<()>,
    has_stalled: AtomicBool,
}

impl Throttle {
    fn wait_for_turn(&self) {
        let _turn = self.turn.lock().unwrap();
        for _ in 0..MAX_STAGGERS {
            thread::sleep(STAGGER);
            if !self.has_stalled.swap(false, Relaxed) {
                return;
            }
        }
    }
}

#[test]
#[ignore = "runs in real time: .ci/full random/swarms"]
fn members_in_random_swarms_reach_each_other() {
    let seeds = seeds(1..=100);
    let count = seeds.clone().count();
    let seeds = Mutex::new(seeds);
    let next_seed = || seeds.lock().unwrap().next();
    let throttle = Throttle::default();
    let work = || std::iter::from_fn(next_seed).filter(|seed| !passes(*seed, &throttle)).collect::<Vec<_>>();

    let runs = RUNS_PER_CORE * thread::available_parallelism().unwrap().get();
    let failed: Vec<u64> = thread::scope(|scope| {
        let threads: Vec<_> = (0..runs.min(count)).map(|_| scope.spawn(work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    assert!(failed.is_empty(), "{} of {count} seeds failed: {failed:?}", failed.len());
    println!("{count} seeds passed");
}

fn passes(seed: u64, throttle: &Throttle) -> bool {
    let plan = Plan::new(seed);
    for _ in 0..ATTEMPTS {
        throttle.wait_for_turn();
        let (Err(failure), stall) = attempt(seed, &plan, throttle) else { return true };
        println!("seed {seed}: {failure}; longest stall: {stall:.0?}; {plan:?}");
        if stall < MAX_STALL {
            break;
        }
    }
    false
}

/// Returns the outcome of a run, and the longest time for which its thread was stalled.
fn attempt(seed: u64, plan: &Plan, throttle: &Throttle) -> (Result<(), String>, Duration) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let mut stall = Duration::ZERO;
    let outcome = runtime.block_on(async {
        let mut check = std::pin::pin!(Run::start(seed, plan.clone()).check());
        loop {
            let due = Instant::now() + MAX_STALL;
            let outcome = tokio::time::timeout_at(due.into(), &mut check).await;
            stall = stall.max(due.elapsed());
            throttle.has_stalled.fetch_or(due.elapsed() >= BUSY_STALL, Relaxed);
            if let Ok(outcome) = outcome {
                return outcome;
            }
        }
    });
    (outcome, stall)
}
