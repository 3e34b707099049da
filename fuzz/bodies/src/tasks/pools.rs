//! Generates the calls of worker pool processes. They keep the tickets that identify their running tasks when their
//! member restarts.

use gossip_core::Instant;
use gossip_tasks::{PoolState, PoolWorker, Ticket};

use super::calls::skill;
use super::{Member, NAMED};
use crate::input::Input;
use crate::network::identity;

pub(super) fn call(member: &mut Member, now: Instant, input: &mut Input<'_>) {
    let Member { node, tasks: Some(tasks), runs, pools, tickets, .. } = member else { return };
    let pool = pools.iter().rev().nth(input.below(2)).copied().unwrap_or_default();
    match input.below(10) {
        0 | 1 => pools.extend(tasks.open_pool(input.flag())),
        2..5 => {
            _ = tasks.update_pool(node, now, pool, &state(tickets, input));
            runs.extend(tasks.iter().map(|(id, _)| id).nth(input.below(4)));
        }
        5 => _ = tasks.close_pool(node, now, pool),
        6 => _ = tasks.handle_pool_load(node, now, pool, input.byte()),
        7 => {
            _ = tasks.stop_all_work(node, now);
            assert_eq!(tasks.seats().count(), 0, "a worker is left");
        }
        8 => {
            let seat = tasks.seats().nth(input.below(4)).unwrap_or_default();
            _ = tasks.give_back(node, now, seat);
        }
        _ => tickets.extend(forged_ticket(input)),
    }
    _ = tasks.usage(now);
}

fn state(tickets: &[Ticket], input: &mut Input<'_>) -> PoolState {
    let mut state = PoolState::default();
    for _ in 0..input.below(4) {
        state.workers.insert(input.below(3) as u32, worker(tickets, input));
    }
    state.slots = input.flag().then(|| input.number() as u16);
    state.is_stopping = input.flag();
    state
}

fn worker(tickets: &[Ticket], input: &mut Input<'_>) -> PoolWorker {
    let mut worker = PoolWorker::default();
    worker.skills = ["s", "t"].into_iter().take(1 + input.below(2)).map(skill).collect();
    worker.slots = input.number() as u16;
    worker.max_load = input.flag().then(|| 1 + input.byte() % 100);
    worker.runs = (0..input.below(3)).filter_map(|_| input.pick(tickets).cloned()).collect();
    worker
}

/// Reads any text as a ticket, and then one for a task that the input can name. Returns the latter.
fn forged_ticket(input: &mut Input<'_>) -> Option<Ticket> {
    read_ticket(&input.text(255));

    let origin = identity(input.below(4)).id;
    let generation = input.counter();
    let number = input.number() % NAMED;
    let start = input.number() as u32;
    let skill = ["s", "t", "u", "s,t"][input.below(4)];
    read_ticket(&format!("{origin}/{generation}/{number}/{start}/{skill}/{}/{}", input.flag(), input.flag()))
}

fn read_ticket(text: &str) -> Option<Ticket> {
    let ticket = Ticket::parse(text)?;
    assert_eq!(Ticket::parse(&ticket.to_string()).as_ref(), Some(&ticket), "a ticket is read as it was written");
    Some(ticket)
}
