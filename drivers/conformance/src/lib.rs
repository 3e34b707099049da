//! Conformance tests over real sockets for adapters of [`gossip_core`].
//!
//! An adapter implements [`Adapter`], through which the suite starts, joins and stops nodes. One line in its test file
//! `tests/conformance.rs` then creates all tests:
//!
//! ```
//! # use std::future::Future;
//! # use std::io;
//! # use std::net::SocketAddr;
//! # use gossip_conformance::{Adapter, Start};
//! # use gossip_handle::{Handle, JoinFailure};
//! # #[derive(Debug)]
//! # struct MyNode;
//! #[derive(Debug)]
//! struct Mine;
//!
//! impl Adapter for Mine {
//!     type Peer = SocketAddr;
//!     type Place = SocketAddr;
//!     type Node = MyNode;
//!     type Error = io::Error;
//!
//!     fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
//!         // Run `future` on the adapter's runtime, which also runs the tasks of the nodes.
//!         # drop(future); unimplemented!()
//!     }
//!
//!     async fn start(&self, start: Start<'_, SocketAddr>) -> Result<MyNode, io::Error> {
//!         // Start a node with this name, generation and configuration, listening at `start.at`.
//!         # _ = start; unimplemented!()
//!     }
//!
//!     async fn join(&self, node: &MyNode, contact: &SocketAddr) -> Result<usize, JoinFailure> {
//!         self.handle(node).join(*contact).await
//!     }
//! #   fn handle<'n>(&self, _: &'n MyNode) -> &'n Handle<SocketAddr> { unimplemented!() }
//! #   fn place(&self, _: &MyNode) -> SocketAddr { unimplemented!() }
//! #   async fn shutdown(&self, _: MyNode) {}
//! #   async fn abort(&self, _: MyNode) {}
//!     // `handle`, `place`, `shutdown` and `abort` take a line each.
//! }
//!
//! gossip_conformance::behaviours!(Mine);
//! // Best with a `block_on` that runs the nodes on the calling thread:
//! gossip_conformance::host_habits!(Mine);
//! // For adapters that resolve contacts, by `Turn::poll_lookup`:
//! gossip_conformance::lifecycle_behaviours!(Mine);
//! // Only for adapters over UDP that use the frames of `gossip_handle::frame` over TCP at the same port:
//! gossip_conformance::udp_behaviours!(Mine);
//! # fn main() {}
//! ```
//!
//! Adapters that run the node of [`gossip_udp`] need even less code: see [`Bind`].
//!
//! Each behaviour becomes a test of the same name. Tests wait for events and conditions up to a time limit. A failure
//! names the behaviour, the adapter and the node, and shows what that node saw.
//!
//! # Faults
//! The behaviours in [`udp`] run behind a [`relay::Relay`], which forwards datagrams between the nodes and, controlled
//! by a seed, delays, drops, repeats and reorders them. Adapters over other transports leave these behaviours out, and
//! test with the faults of their own network.
//!
//! # Two adapters in one cluster
//! [`Mixed`] combines two adapters with the same addresses and starts nodes on each in turn. All behaviours hold for
//! it.

mod adapter;
pub mod behaviour;
pub mod child;
pub mod discovery;
pub mod habits;
mod lab;
pub mod lifecycle;
pub mod machine;
mod mixed;
mod own_process;
mod ports;
pub mod relay;
pub mod timeouts;
pub mod udp;
mod udp_adapter;

pub use adapter::{Adapter, Start};
pub use mixed::{Either, Mixed};
pub use ports::{await_release, await_release_within, probe_tcp, unused_addr};
pub use udp_adapter::{Bind, Udp};

/// Creates a test for each behaviour that every adapter must have.
#[macro_export]
macro_rules! behaviours {
    ($adapter:expr) => {
        $crate::tests_of! { $crate::behaviour, $adapter =>
            members_that_join_through_one_know_each_other,
            a_crash_is_seen_as_down,
            a_shutdown_is_seen_as_left_and_never_as_down,
            a_crashed_member_comes_back_at_its_place_with_a_higher_generation,
            a_payload_of_1_byte_is_delivered_once,
            a_payload_of_1_kib_is_delivered_once,
            a_payload_of_100_kib_is_delivered_once,
            a_payload_of_1_mb_is_delivered_once,
            keys_are_set_read_and_deleted_by_all,
            a_waiting_publisher_gets_room_or_learns_that_the_node_has_stopped,
            who_publishes_too_fast_is_told_to_wait_and_nothing_is_lost,
            who_sends_to_a_full_inbox_waits_and_nothing_is_lost,
            a_slow_consumer_is_told_how_much_it_missed,
            a_shutdown_delivers_the_accepted_messages,
            a_shutdown_in_the_middle_of_traffic_ends_everything_that_waits,
            a_place_that_is_taken_is_refused_and_named,
            garbage_on_connections_disturbs_nobody,
            connections_that_never_speak_nor_read_disturb_nobody,
            sixty_four_nodes_live_in_one_process,
        }
    };
}

/// Creates a test for each habit of host programs that an adapter must tolerate: loops that are always ready, panics,
/// cancellation, calls from other threads, calls after the executor has stopped, `fork`, and the thread limit.
///
/// Pass an adapter that runs its nodes on the thread that calls [`Adapter::block_on`], and only during that call.
/// Otherwise the tests can neither starve a node nor stop its executor, and pass trivially.
#[macro_export]
macro_rules! host_habits {
    ($adapter:expr) => {
        $crate::tests_of! { $crate::habits, $adapter =>
            a_publishing_loop_lets_the_node_run,
            a_backlog_of_messages_lets_the_node_run,
            a_backlog_of_events_lets_the_node_run,
            a_full_inbox_lets_the_node_run,
            a_busy_key_watch_lets_the_node_run,
            new_member_watches_let_the_node_run,
            a_loop_of_readiness_checks_lets_the_node_run,
            many_streams_in_one_task_let_the_node_run,
            calls_of_two_nodes_in_one_task_yield_together,
            streams_of_a_stopped_node_let_other_nodes_run,
            calls_of_a_stopped_node_let_other_nodes_run,
            polling_without_waiting_drains_a_backlog_while_the_node_is_starved,
            polling_without_waiting_drains_the_backlog_of_a_stopped_node,
            a_panic_in_a_closure_leaves_the_node_running,
            cancelled_receives_lose_nothing,
            a_plain_thread_can_await_calls,
            a_cancelled_shutdown_stops_the_node,
            a_shutdown_returns_after_the_executor_has_stopped,
            an_abort_returns_after_the_executor_has_stopped,
            calls_with_a_timeout_return_after_the_executor_has_stopped,
            timers_work_after_a_fork,
            calls_work_at_the_thread_limit,
        }
    };
}

/// Creates a test for each behaviour of [`lifecycle`]. An adapter over UDP also passes its function `from_sockets`.
#[macro_export]
macro_rules! lifecycle_behaviours {
    ($adapter:expr) => {
        $crate::tests_of! { $crate::lifecycle, $adapter =>
            the_first_member_is_found_again_after_a_shutdown,
            a_contact_that_starts_late_is_met,
            a_condition_is_not_checked_against_incomplete_keys,
            an_invalid_contact_is_reported_and_the_own_one_is_skipped,
            a_ready_member_has_the_keys_and_the_metadata,
            a_refused_value_does_not_hold_up_readiness,
            a_watch_of_members_has_names_and_metadata,
            a_slow_watch_of_keys_gets_the_newest_state,
            a_saved_node_finds_its_cluster_again,
            a_shutdown_right_after_set_contacts_delivers_writes_and_messages,
            a_flush_waits_for_a_contact_that_starts_late,
            a_shutdown_reports_what_no_member_has_confirmed,
        }
    };
    ($adapter:expr, $from_sockets:expr) => {
        $crate::lifecycle_behaviours!($adapter);
        $crate::tests_of! { $crate::lifecycle, $adapter => a_contact_is_found_by_its_host_name, }

        #[test]
        fn a_node_runs_on_the_sockets_of_its_application() {
            $crate::lifecycle::a_node_runs_on_the_sockets_of_its_application(&$adapter, $from_sockets);
        }
    };
}

/// Creates a test for each behaviour of adapters over UDP.
#[macro_export]
macro_rules! udp_behaviours {
    ($adapter:expr) => {
        $crate::tests_of! { $crate::udp, $adapter =>
            keys_are_set_read_and_deleted_under_loss,
            a_message_is_delivered_once_under_loss_and_repetition,
            who_is_cut_off_is_seen_as_down_and_comes_back_by_itself,
            a_contact_that_is_not_there_fails_the_join_and_nothing_else,
            garbage_in_datagrams_is_dropped_and_counted,
            a_peer_that_never_reads_is_disconnected_and_holds_nobody_up,
        }
    };
}

/// Creates a test for each of these functions, with one adapter.
#[macro_export]
macro_rules! tests_of {
    ($at:path, $adapter:expr => $($name:ident,)*) => {
        $(
            #[test]
            fn $name() {
                use $at as behaviours;
                behaviours::$name(&$adapter);
            }
        )*
    };
}
