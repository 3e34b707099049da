//! The "quiet" check: once the workload ends, the healthy nodes must send and wake up about as much as an idle cluster.

use std::time::Duration;

use super::findings::{BYTES, Findings, WAKEUPS};
use super::meter::{Meter, Rates};
use crate::engine::World;
use crate::report::Value;
use crate::scenario::Spec;
use crate::scenario::lasting::Effect;
use crate::scenario::spec::Action;

/// Length of a measurement. The idle cluster has the same time to settle before it.
const WINDOW: Duration = Duration::from_secs(20);

/// Length of the last part of a run, which must be quiet.
pub(super) fn window(spec: &Spec) -> Duration {
    spec.scaled(WINDOW).min(spec.duration / 2)
}

/// Measures the same cluster on the same network, with its NAT, but without faults and work.
fn idle_rates(spec: &Spec, seed: u64) -> Result<Rates, String> {
    let mut idle = spec.clone();
    idle.events.retain(|event| matches!(event.action, Action::Obstacle(_)));
    let mut world = World::new(&idle, seed);
    world.run_for(spec.last_join() + spec.scaled(WINDOW))?;
    let meter = Meter::start(world.stage.now, &world.hosts);
    world.run_for(spec.scaled(WINDOW))?;
    Ok(meter.rates(world.stage.now, &world.hosts))
}

pub(super) fn report(
    world: &World<'_>,
    meter: &Meter,
    healthy: &[usize],
    findings: &mut Findings,
) -> Result<(), String> {
    let faults = world.spec.faults();
    // Each start is a join, and fetches keys and messages. So a crash loop is work without an end.
    if faults.iter().any(|fault| fault.effect == Effect::CrashLoop) {
        findings.add("reached.excused_by_crash_loop", Some(Value::Integer(1)), None);
        return Ok(());
    }
    let idle = idle_rates(world.spec, world.seed).map_err(|what| format!("in the idle cluster, {what}"))?;
    let last = meter.rates(world.stage.now, &world.hosts);
    // The healthy part has to answer each member that it hears. So these members count for its allowance.
    let is_silent = |node: &usize| faults.iter().any(|it| it.silences(world.spec.duration) && it.nodes.contains(node));
    let heard = (0..world.spec.nodes).filter(|node| !is_silent(node)).count();
    let measures = [(BYTES, "bytes", last.bytes, idle.bytes), (WAKEUPS, "wake-ups", last.wakeups, idle.wakeups)];
    for (metric, unit, rates, idle) in measures {
        let Some(busiest) = healthy.iter().copied().max_by(|a, b| rates[*a].total_cmp(&rates[*b])) else { continue };
        let total = healthy.iter().map(|node| rates[*node]).sum::<f64>();
        let idle = idle.iter().sum::<f64>() / idle.len() as f64 * heard as f64;
        let most = rates[busiest];
        let place = format!(
            "{total:.0} {unit} per second, {most:.0} of them at n{busiest}; {heard} idle members have {idle:.0}"
        );
        let ratio = if total == 0.0 { 0.0 } else { total / idle };
        findings.add(metric, Some(Value::Real(ratio)), Some(place));
    }
    Ok(())
}

impl World<'_> {
    pub(super) fn run_for(&mut self, time: Duration) -> Result<(), String> {
        let end = self.stage.now + time;
        while let Some((at, due)) = self.stage.queue.pop_until(end) {
            self.handle_at(at, due)?;
        }
        self.stage.now = end;
        Ok(())
    }
}
