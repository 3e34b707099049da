//! Congestion control: how this node keeps the queues between itself and its peers short.
//!
//! A probe that is queued behind a large transfer looks like a crash. Packets therefore wait inside the node rather
//! than in the network, so that urgent packets can overtake them and newer state can replace them.
//!
//! The congestion signal is delay: any increase over the idle RTT is attributed to queueing (LEDBAT, RFC 6817). Taking
//! the minimum of several samples filters out jitter. Loss reduces a rate only if it is accompanied by queueing delay
//! or is very high.
//!
//! Each estimator detects a queue that the others miss or detect too late. In the table, a *part* is a chunk of a large
//! payload or key, and a *partner* is a member that supplies parts.
//!
//! | Module | Measures | Limits | Without it |
//! |---|---|---|---|
//! | `uplink::backlog` | the delay of a ping sent after a known number of bytes | all datagrams except probes, to a queue of 0.3 s | a burst delays probes, and live members are declared down |
//! | `uplink` | a persistent delay in responses from all peers | the rate of both lanes, through `pacing` | uplinks below 200 kbit/s lose messages |
//! | `broadcast::push::send_window` | the delay of message acks | unacknowledged messages, to a queue of 25 ms | a fast sender retransmits messages that are only queued |
//! | `copy_time` | the extra ack delay for each additional copy of a message | the number of children in the broadcast tree | a slow member relays more than its uplink can carry |
//! | `fetch_window` | the one-way delay of parts, at the receiver | parts requested from one partner, to a queue of 10 ms or a tenth of the round trip | urgent messages wait behind large payloads |
//! | `limit` | loss with queueing delay, anywhere on the path | direct datagrams and pushes to one member; parts from all partners; parts of large keys | a slow link at the receiver overflows, and competing TCP flows starve |
//!
//! The first two estimators protect failure detection, and `Node::poll_transmit` applies them to every packet. The next
//! three belong to broadcast, and usually act first because their delay targets are lower. `pacing` is the token bucket
//! that enforces `max_bytes_per_second` and the rate chosen by `uplink`. Each `congestion/*` simulator scenario
//! exercises the estimator that it is named after, and `cliffs/map-overload` exercises `uplink::backlog`.
//!
//! `uplink::backlog` works as follows:
//!
//! - An unmeasured uplink is assumed to carry 200 kbit/s, and may queue 32 kB. Each response can at most quadruple the
//!   estimate.
//! - On a high-latency path, heavy traffic that causes no queueing also raises the estimate, so that a transfer can
//!   ramp up.
//! - The limits of 0.3 s and 32 kB shrink with the suspicion timeout (`suspicion.patience`), down to 125 ms and 13 kB
//!   for the `local` preset.
//! - Queueing extends a short suspicion timeout to eight times the highest delay seen in the last 5 s, but never
//!   beyond 2.5 s.
//! - Jitter hides a short queue, so eight times the idle path's jitter is added to the limit. The sum is at most 1.3 s.
//! - Probing continues while packets are held back, so a wrong estimate is corrected within a few round trips.
//! - An unanswered ping is assumed to be queued only until a later packet is acked.
//! - A leaving member ignores the limit.
//!
//! `uplink` imposes a rate limit only if the node sends at least 2 kB/s. If the queue persists after the node has
//! slowed to a third of the rate that caused it, the bottleneck is elsewhere and the limit is lifted.

#[cfg(feature = "broadcast")]
pub(crate) mod copy_time;
#[cfg(feature = "broadcast")]
pub(crate) mod delivery_rate;
#[cfg(feature = "broadcast")]
pub(crate) mod fetch_window;
#[cfg(any(feature = "broadcast", feature = "direct", feature = "kv"))]
pub(crate) mod limit;
pub(crate) mod pacing;
pub(crate) mod uplink;
