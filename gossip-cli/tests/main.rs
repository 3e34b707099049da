//! The integration tests of this crate. They share one program, which builds faster than one for each file.

#![cfg(unix)]

#[path = "../../sim/tests/seeds.rs"]
mod seeds;
mod support;

mod access;
mod acknowledged;
mod admin;
mod aggregates;
mod alerts;
mod bad_input;
mod batches;
mod catalogue;
mod committee;
mod committee_events;
mod conditional_writes;
mod configuration_page;
mod data_dir;
mod default_signals;
mod delays;
mod demo_and_sim;
mod diff;
mod direct_messages;
mod down_members;
mod durability;
mod embedded;
mod encodings;
mod events_and_handlers;
mod exit_codes;
mod finding_others;
mod five_agents;
mod full_stores;
mod guides;
mod help;
mod help_examples;
mod hints;
mod http;
mod identities;
mod incomplete_keys;
mod interface;
mod interfaces;
mod invites;
mod keys_and_messages;
mod keys_of_runs;
mod large_tasks;
mod lasting_problems;
mod library;
mod lifecycle;
mod limits;
mod load;
mod maelstrom;
mod manual;
mod many_keys;
mod mcp;
mod messages_once;
mod metrics;
mod mistakes;
mod mixed_versions;
mod old_agents;
mod openapi;
mod overload;
mod packaging;
mod page;
mod planned_stops;
mod procedures;
#[cfg(target_os = "linux")]
mod processes;
mod queries;
mod raw_payloads;
mod reachability;
mod recipes;
mod reload;
mod report;
mod reverse_proxy;
mod rolling_restart;
mod sealed;
mod secrets;
mod siblings;
mod small_packets;
mod snapshots;
mod stream_lane;
mod switching;
mod task_defaults;
mod task_lists;
mod task_results;
mod tasks;
mod text_and_bytes;
mod thread_limit;
mod top;
mod topic_filters;
mod trust;
mod ttls;
mod tune;
mod typed_keys;
mod unconfirmed;
mod upgrade;
mod watch;

/// Selects the size of a test: `small` by default, or `full` if `GOSSIP_FULL` or `GOSSIP_LONG` is set.
fn sized<T>(small: T, full: T) -> T {
    if ["GOSSIP_FULL", "GOSSIP_LONG"].iter().any(|name| std::env::var_os(name).is_some()) { full } else { small }
}
