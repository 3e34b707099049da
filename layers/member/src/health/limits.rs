//! The table of the limits that ordinary use can reach. Each row gives two gauges, an entry in `status`, and a warning.
//! `docs/production.md` has to list it.

use gossip_core::{Node, Peer};

use super::keys;
use super::limit::Limit;
use crate::inbox::{self, Inbox};

pub(crate) fn of_node<P: Peer>(node: &Node<P>) -> Vec<Limit> {
    let config = node.config();
    let writers = node.writers();
    vec![
        Limit::new("members", "live members", (node.members().live(), config.membership.max_members))
            .with_effect("additional members are ignored")
            .with_way_back("raise membership.max_members on every member, and extra.memory where it is set"),
        keys::count_limit(node),
        keys::deleted_counter_limit(node),
        Limit::new("writers", "writers (runs of members that have written keys)", (writers.active, writers.max_active))
            .with_effect("members cannot write, register workers or create a committee after their next restart")
            .with_way_back(
                "raise kv.max_writers on every member, or delete keys written by earlier runs; counters release \
                 their writers when the limit is reached",
            ),
        Limit::new("counter_bytes", "bytes of one key with counters", (writers.value_bytes, config.kv.max_value))
            .with_effect("members cannot update the counters in that key after their next start")
            .with_way_back("raise kv.max_value on every member, or switch to a new key"),
        Limit::new(
            "ledger_bytes",
            "bytes of retired writers in one key",
            (writers.ledger_bytes, writers.max_ledger_bytes),
        )
        .with_effect("that key cannot retire any more writers, and grows each time a restarted member updates it")
        .with_way_back("raise kv.max_writers on every member, or switch to a new key"),
    ]
}

pub(crate) fn of_inbox(inbox: &Inbox) -> Limit {
    Limit::new("inbox", "unread direct messages", (inbox.waiting(), inbox::CAPACITY))
        .with_effect("direct messages to this member are refused")
        .with_way_back("read them with `gossip inbox`")
}

#[cfg(feature = "tasks")]
pub(crate) fn of_tasks(usage: gossip_tasks::Usage) -> Vec<Limit> {
    let free_memory = "raise tasks.max_bytes on every member, or run or cancel tasks; `gossip tasks` also lists copies";
    vec![
        Limit::new("open_tasks", "unfinished tasks", usage.open)
            .with_effect("new tasks are refused, and batches wait")
            .with_way_back("start more workers, cancel tasks, or raise tasks.max_tasks"),
        Limit::new("delayed_tasks", "delayed tasks", usage.delayed)
            .with_effect("tasks with a delay are refused")
            .with_way_back("raise tasks.max_delayed, cancel some, or submit them on other members"),
        Limit::new("large_task_bytes", "bytes of tasks and copies", usage.large_input_bytes)
            .with_effect("inputs above 60000 bytes are refused, as are delayed tasks beyond tasks.max_tasks")
            .with_way_back(free_memory),
        Limit::new("task_bytes", "bytes of tasks and copies", usage.bytes)
            .with_effect("all new tasks and copies are refused")
            .with_way_back(free_memory),
    ]
}

#[cfg(feature = "committee")]
pub(crate) fn of_registry(registry: &gossip_committee::registry::Registry) -> Vec<Limit> {
    let delete = "`gossip list --agreed` shows the keys, and `gossip delete --agreed KEY` frees space immediately";
    vec![
        Limit::new("agreed_keys", "agreed keys", registry.keys.usage())
            .with_effect("new agreed keys are refused, and tasks with --once do not start")
            .with_way_back(delete),
        Limit::new("agreed_bytes", "bytes of agreed keys", registry.keys.byte_usage())
            .with_effect("agreed keys cannot grow, and tasks with --once do not start")
            .with_way_back(delete),
        Limit::new("locks", "holders and waiters of locks and roles", registry.locks.usage())
            .with_effect("new lock and role requests are refused")
            .with_way_back("`gossip locks` lists them; stop some holders or waiters"),
        Limit::new("proposals", "open proposals", registry.polls.usage())
            .with_effect("new proposals are refused")
            .with_way_back("vote on them, or wait until they expire"),
    ]
}
