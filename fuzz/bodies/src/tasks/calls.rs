//! Generates an honest application's task calls from the fuzzer's input. The member may reject them.

use std::time::Duration;

use gossip_core::Instant;
use gossip_tasks::{Extras, LARGE, Needs, PoolState, PoolWorker, Skill, Task, TaskId, Ticket, Verdict};

use super::{Member, NAMED};
use crate::input::Input;
use crate::network::{self, DELAY, identity};

/// Lengths of inputs and results: short ones, and those around the limits of a datagram and of a frame.
const LENGTHS: [usize; 8] = [0, 1, 10, 100, 1300, 9000, LARGE, LARGE + 20_000];

pub(crate) fn skill(name: &str) -> Skill {
    name.parse().expect("a word")
}

/// Returns a task with any settings. No worker has the skill `u`.
pub(crate) fn any_task(input: &mut Input<'_>) -> (Task, Extras) {
    let choices = input.byte();
    let is_chosen = |bit: u8| choices >> bit & 1 == 1;
    let task = Task {
        priority: input.byte() % 2,
        retries: input.byte() % 3,
        choose_best: is_chosen(0),
        needs_permit: is_chosen(1),
        expires: is_chosen(2).then(|| DELAY * 8 * u32::from(input.byte())),
        timeout: is_chosen(3).then_some(Duration::from_secs(1)),
        ..Task::new(skill(["s", "s", "t", "u"][input.below(4)]), &body(input))
    };
    let mut extras = Extras::default();
    if is_chosen(4) {
        extras.set_idempotency_key(&[input.byte() % 2]);
    }
    if is_chosen(5) {
        _ = extras.set_needs(&needs(input));
    }
    // One value of 256, so that the named inputs keep their meaning.
    if choices == 0b1100_0000 {
        extras.set_delay(DELAY * 4);
    }
    (task, extras)
}

fn needs(input: &mut Input<'_>) -> Needs {
    let mut needs = Needs::default();
    match input.below(4) {
        0 => {
            needs.skills = vec![skill("t"), skill("u")];
            needs.share = input.byte() % 101;
        }
        1 => _ = needs.tags.insert("zone".into(), "a".into()),
        2 => needs.key = Some(input.text(2)),
        _ => needs.min_trust = f64::from(input.byte()) / 255.0,
    }
    needs
}

fn body(input: &mut Input<'_>) -> Vec<u8> {
    vec![1; LENGTHS[input.below(LENGTHS.len())]]
}

pub(super) fn call(member: &mut Member, now: Instant, input: &mut Input<'_>) {
    match input.below(16) {
        0 => restart(member, now, input),
        1..6 => {
            let Member { node, tasks: Some(tasks), .. } = member else { return };
            let (task, extras) = any_task(input);
            tasks.make_room_for_input(task.payload.len());
            _ = tasks.submit_with(node, now, task, extras);
        }
        6..11 => work(member, now, input),
        _ => attend(member, now, input),
    }
}

fn restart(member: &mut Member, now: Instant, input: &mut Input<'_>) {
    let saved = member.tasks.as_ref().map(|tasks| tasks.save(now)).unwrap_or_default();
    member.node = network::restarted(&member.node, now);
    member.start(now);
    let Member { node, tasks: Some(tasks), .. } = member else { return };
    tasks.restore(node, now, DELAY * u32::from(input.byte()), &saved).expect("a member can read its own tasks");
}

/// A call of a worker.
fn work(member: &mut Member, now: Instant, input: &mut Input<'_>) {
    let Member { node, tasks: Some(tasks), runs, permits, .. } = member else { return };
    let seat = tasks.seats().next().unwrap_or_default();
    match (input.below(10), runs.last().copied()) {
        (0..3, Some(id)) => {
            let result = body(input);
            tasks.make_room_for_result(result.len());
            tasks.end(node, now, id, if input.flag() { Err(&result) } else { Ok(&result) });
            runs.pop();
        }
        (3, Some(id)) => tasks.progress(node, now, id, &input.text(255)),
        (4 | 8, Some(id)) => _ = tasks.part(node, now, id, &body(input)),
        (5, _) => _ = tasks.set_slots(node, now, seat, input.below(4) as u16),
        (6, _) => _ = tasks.handle_load(node, now, seat, input.byte(), 80),
        (7, _) => _ = tasks.stop_work(node, now, seat),
        (9, _) if permits.is_empty() => connect(member, now, input),
        _ => {
            let Some((id, start)) = permits.pop() else { return };
            tasks.permit(node, now, id, start, !input.flag());
        }
    }
}

/// A process opens a pool, and may bring a run of any known task. Its connection may break at once.
fn connect(member: &mut Member, now: Instant, input: &mut Input<'_>) {
    let Member { node, tasks: Some(tasks), runs, .. } = member else { return };
    let Some(pool) = tasks.open_pool(input.flag()) else { return };

    let mut worker = PoolWorker::default();
    worker.skills = vec![skill("s")];
    worker.slots = 1;
    if let Some((id, record)) = tasks.iter().filter(|(_, record)| record.starts > 0).nth(input.below(4)) {
        worker.runs.push(Ticket::new(id, record.starts, &record.task));
        runs.push(id);
    }
    let mut state = PoolState::default();
    state.workers.insert(0, worker);
    state.is_stopping = input.flag();

    _ = tasks.update_pool(node, now, pool, &state);
    if input.flag() {
        _ = tasks.close_pool(node, now, pool);
    }
}

/// A call about a task of any member.
fn attend(member: &mut Member, now: Instant, input: &mut Input<'_>) {
    let Member { node, tasks: Some(tasks), .. } = member else { return };
    let id = TaskId { origin: identity(input.below(4)), number: input.number() % NAMED };
    match input.below(5) {
        0 => tasks.cancel(node, now, id),
        1 => _ = tasks.fetch(node, now, id),
        2 => _ = TaskId::partial(&id.to_string()).map(|partial| tasks.fetch(node, now, partial)),
        3 => _ = tasks.rate(node, now, id, if input.flag() { Verdict::Bad } else { Verdict::Good }),
        _ => {
            _ = (tasks.why(id), tasks.copies(node, id), tasks.parts(id), tasks.candidates(id), tasks.age(now, id));
            _ = (tasks.troubles(node, now), tasks.load(now), tasks.workers().count(), tasks.owed());
            _ = tasks.lack_of_workers(now);
            _ = tasks.find(node, &id.to_string());
        }
    }
}
