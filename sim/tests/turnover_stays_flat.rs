//! Under continuous churn no write is lost or applied twice, and memory, disk usage and join traffic stop growing.

use std::time::Duration;

use gossip_core::Config;
use gossip_sim::turnover::Turnover;

/// Rare probes make months of virtual time cheap.
fn config(probe_interval: Duration) -> Config {
    let mut config = Config::lan();
    config.membership.probe_interval = probe_interval;
    config.membership.reconnect_interval = 4 * probe_interval;
    config.membership.suspicion.patience = probe_interval * 5 / 2;
    config.kv.sync_interval = probe_interval / 4;
    config.membership.leave_timeout = Duration::from_millis(100);
    config
}

/// Runs four quarters, and returns how much memory, disk and the bytes of a join grow in the last one.
fn growth(mut run: Turnover, jobs: usize) -> [f64; 3] {
    let [.., third, fourth] = [(); 4].map(|()| {
        let (costs, server) = run.run(jobs / 4).unwrap();
        let memory = allocation_counter::measure(|| drop(server)).bytes_current.unsigned_abs();
        println!("memory {memory}, {costs:?}");
        [memory as f64, costs.disk as f64, costs.join as f64]
    });
    [0, 1, 2].map(|cost| fourth[cost] / third[cost] - 1.0)
}

#[test]
fn writer_churn_beyond_max_writers_stays_within_limits() {
    let mut config = config(Duration::from_secs(900));
    config.broadcast.enabled = false;
    config.kv.max_value = 1024;
    config.kv.max_writers = 192;
    config.membership.max_members = 32;
    let mut run = Turnover::new(config, Duration::from_secs(16 * 3600), 1).unwrap();
    let (_, server) = run.run(240).unwrap();
    let writers = server.writers();
    assert!(writers.ledger_bytes < writers.max_ledger_bytes, "{writers:?}");
}

#[test]
#[ignore = "takes more than 20 minutes in a release build"]
fn a_job_a_minute_for_139_days_stays_flat() {
    let run = Turnover::new(config(Duration::from_secs(20)), Duration::from_secs(60), 1).unwrap();
    let growth = growth(run, 200_000);
    assert!(growth.iter().all(|growth| *growth < 0.1), "{growth:?}");
}
