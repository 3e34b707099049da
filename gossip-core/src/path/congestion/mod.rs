//! Congestion control: how this node keeps the queues between itself and its peers short.
//!
//! A probe that waits behind a large value looks like a crash. So packets wait inside the node, where urgent ones can
//! overtake them and newer state can replace them, and not in the network. The signal is always delay: an answer that
//! comes later than over the idle path has waited in a queue (LEDBAT, RFC 6817). The shortest of several delays counts,
//! and the rest is jitter. Loss counts beside a queue. Alone it lowers no rate, unless it is very high.
//!
//! Each estimator sees a queue that the others cannot see, or sees it sooner:
//!
//! | module | measures | limits | without it |
//! |---|---|---|---|
//! | `uplink::backlog` | how late a ping is answered behind known bytes | all datagrams but probes, to a queue of 0.3 s | a burst delays probes, and live members are declared down |
//! | `uplink` | a delay of all peers' answers that stays | the rate of both lanes, through `pacing` | uplinks below 200 kbit/s lose messages |
//! | `broadcast::push::send_window` | how late messages are acknowledged | unacknowledged messages, to a queue of 25 ms | a fast sender repeats messages that only wait |
//! | `copy_time` | how much later each further copy of a message is acknowledged | the number of children in the tree | a slow member relays more than it can carry |
//! | `fetch_window` | the one-way delay of parts, at the receiver | parts requested from one partner, to a queue of 10 ms or a tenth of the round trip | urgent messages wait behind large payloads |
//! | `limit` | loss beside a queue, wherever that is | direct datagrams and pushes to one member; parts from all partners; parts of large keys | a thin link at the receiver overflows, and TCP beside it starves |
//!
//! The first two protect failure detection, and `Node::poll_transmit` applies them to every packet. The next three belong
//! to broadcast. Their targets are shorter, so they usually act first. `pacing` estimates nothing: it is the token
//! bucket for `max_bytes_per_second` and for the limit of `uplink`. The simulator's scenarios `congestion/*` need the
//! estimator of their name, and `cliffs/map-overload` needs the backlog.
//!
//! The backlog in detail:
//!
//! - Before answers tell the speed of the uplink, it counts as 200 kbit/s, and 32 kB may wait in it. Each answer raises
//!   the estimate at most four times.
//! - On a long path, a high load that leaves no queue raises the estimate too. A growing transfer is then not held back.
//! - Both limits shrink with `suspicion.patience`, down to 125 ms and 13 kB for the preset `local`.
//! - A patience below 2.5 s grows up to that time, to eight times the longest delay of an answer in the last 5 s.
//! - Jitter hides a short queue, so the limit grows by eight times the jitter of the idle path, up to 1.3 s.
//! - The node goes on measuring while packets wait, so a wrong estimate ends within a few round trips.
//! - A ping without an answer counts as queued only until a later packet is answered.
//! - A leaving member does not wait.
//!
//! The limit on the rate needs a load of 2 kB/s at least. If the queue stays although the node sends less than a third
//! of the rate that caused it, the queue is somewhere else, and the limit ends.

#[cfg(feature = "broadcast")]
pub(crate) mod copy_time;
#[cfg(feature = "broadcast")]
pub(crate) mod fetch_window;
#[cfg(any(feature = "broadcast", feature = "direct", feature = "kv"))]
pub(crate) mod limit;
pub(crate) mod pacing;
#[cfg(feature = "broadcast")]
pub(crate) mod tally;
pub(crate) mod uplink;
