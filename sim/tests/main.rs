//! The integration tests of this crate. They share one program, which builds faster than one for each file.

mod a_member_that_pauses_is_declared_down_twice_at_most;
mod a_run_repeats;
mod a_scenario_is_read_strictly;
mod a_slow_sender_loses_no_message;
mod ablation;
mod access;
mod addresses_in_hints_arrive;
mod aggregates;
mod autoscaler;
mod clocks_restart_at_zero;
mod counters_and_sets;
mod counts;
mod drains;
mod estimates_of_paths_do_not_slow_down;
mod every_member_is_reached;
mod every_row_keeps_its_floor;
mod every_scenario_runs_shortened;
mod faults_are_what_they_say;
mod histories;
mod kv_storms;
mod lasting_faults;
mod layers_have_both_lanes;
mod long_paths_stay_fast;
mod long_values_arrive;
mod members_come_and_go;
mod nat_that_appears_costs_no_verdict;
mod no_setting_makes_data_wrong;
mod nodes_live_through_the_scenario;
mod payloads_use_the_stream_lane;
mod random_restarts;
mod random_tasks;
mod seeds;
mod shared_send_limit;
mod slow_uplinks_keep_members_alive;
mod thin_links;
mod time_goes_in_rounds;
mod trust;
mod turnover_stays_flat;
mod whole_members_keep_their_promises;
mod world;

/// Returns the size of a simulation: the short one, or the long one if `GOSSIP_LONG` is set.
fn size<T>(short: T, long: T) -> T {
    if std::env::var_os("GOSSIP_LONG").is_some() { long } else { short }
}

/// Selects the size of a test: `small` by default, or `full` if `GOSSIP_FULL` or `GOSSIP_LONG` is set.
fn sized<T>(small: T, full: T) -> T {
    if ["GOSSIP_FULL", "GOSSIP_LONG"].iter().any(|name| std::env::var_os(name).is_some()) { full } else { small }
}
