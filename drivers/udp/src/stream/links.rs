//! The connections by peer and by host, and the limits on their number.

use std::collections::{HashMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use gossip_handle::TransportCounters;

use super::limits::Bucket;
use super::link::Link;
use super::options::StreamOptions;
use crate::signal::Signal;

/// State shared by all tasks of a stream lane.
#[derive(Debug)]
pub(super) struct Links {
    pub(super) options: StreamOptions,
    pub(super) counters: Arc<TransportCounters>,
    open: Mutex<Open>,
    queued: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct Open {
    /// The connections of each peer, oldest first. Frames are sent on the oldest, and the others only receive.
    by_peer: HashMap<SocketAddr, Vec<Arc<Link>>>,
    hosts: HashMap<IpAddr, Host>,
    all: Bucket,
    accepted: usize,
    dialed: usize,
    /// Accepted connections without a preamble yet, oldest first.
    pending: VecDeque<(u64, Arc<Signal>)>,
    last_pending: u64,
}

#[derive(Debug)]
struct Host {
    connections: usize,
    bucket: Bucket,
}

/// The side that opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Accepted,
    Dialed,
}

/// A connection's share of the connection limits. Dropping it frees the share.
#[derive(Debug)]
pub(super) struct Reservation {
    links: Arc<Links>,
    pub(super) peer: SocketAddr,
    pub(super) link: Arc<Link>,
    origin: Origin,
}

/// The limit of open connections is reached.
#[derive(Debug)]
pub(super) struct LimitReached;

/// An accepted connection without a preamble yet. Dropping this removes it from the list.
#[derive(Debug)]
pub(super) struct Pending {
    links: Arc<Links>,
    number: u64,
    evicted: Arc<Signal>,
}

impl Links {
    pub(super) fn new(options: StreamOptions, counters: Arc<TransportCounters>) -> Self {
        let open = Open {
            by_peer: HashMap::new(),
            hosts: HashMap::new(),
            all: Bucket::new(options.bytes_per_second, Instant::now()),
            accepted: 0,
            dialed: 0,
            pending: VecDeque::new(),
            last_pending: 0,
        };
        Self { options, counters, open: Mutex::new(open), queued: Arc::default() }
    }

    /// Queues a frame for a peer. If the peer has no connection, reserves one, which the caller must open.
    ///
    /// # Errors
    /// Returns an error if a connection limit has been reached.
    pub(super) fn send(
        self: &Arc<Self>,
        peer: SocketAddr,
        frame: Vec<u8>,
    ) -> Result<Option<Reservation>, LimitReached> {
        let mut open = self.lock();
        let known = open.by_peer.get(&peer).and_then(|links| links.first()).cloned();
        let (link, reservation) = match known {
            Some(link) => (link, None),
            None => {
                let reservation = self.reserve(&mut open, peer, Origin::Dialed);
                let Some(reservation) = reservation else {
                    self.counters.frames_unqueued.count();
                    return Err(LimitReached);
                };
                (Arc::clone(&reservation.link), Some(reservation))
            }
        };
        self.evict_for(&open, &link, frame.len());
        drop(open);
        if !link.push(frame, self.options.queue_bytes_per_peer, self.options.queue_bytes) {
            self.counters.frames_unqueued.count();
        }
        Ok(reservation)
    }

    /// Frees space for a frame of `len` bytes if the shared limit is reached, by dropping frames from the longest queues
    /// (as in RFC 8290, section 4.1). Otherwise a few peers that do not read would block the frames to all others.
    fn evict_for(&self, open: &Open, link: &Link, len: usize) {
        while self.queued.load(Relaxed) + len > self.options.queue_bytes {
            let needed = link.bytes() + len;
            let longest = open.by_peer.values().flatten().max_by_key(|other| other.bytes());
            let Some(longest) = longest.filter(|longest| longest.bytes() > needed) else { return };
            longest.drop_newest();
            self.counters.frames_unqueued.count();
        }
    }

    /// Reserves an accepted connection whose preamble has arrived.
    pub(super) fn accept(self: &Arc<Self>, peer: SocketAddr) -> Option<Reservation> {
        self.reserve(&mut self.lock(), peer, Origin::Accepted)
    }

    /// Like [`Self::accept`], for an address that does not belong to a member. A quarter of the connections is reserved
    /// for members.
    pub(super) fn accept_guest(self: &Arc<Self>, peer: SocketAddr) -> Option<Reservation> {
        let mut open = self.lock();
        if open.accepted >= self.options.max_accepted - self.options.max_accepted / 4 {
            self.counters.refused_full.count();
            return None;
        }
        self.reserve(&mut open, peer, Origin::Accepted)
    }

    fn reserve(self: &Arc<Self>, open: &mut Open, peer: SocketAddr, origin: Origin) -> Option<Reservation> {
        let StreamOptions { max_accepted, max_dialed, max_per_host, bytes_per_second_per_host: rate, .. } =
            self.options;
        let (count, max) = match origin {
            Origin::Accepted => (&mut open.accepted, max_accepted),
            Origin::Dialed => (&mut open.dialed, max_dialed),
        };
        if *count >= max {
            self.counters.refused_full.count();
            return None;
        }
        let host = open.hosts.entry(peer.ip());
        let host = host.or_insert_with(|| Host { connections: 0, bucket: Bucket::new(rate, Instant::now()) });
        if host.connections >= max_per_host {
            self.counters.refused_host.count();
            return None;
        }
        *count += 1;
        host.connections += 1;
        let link = Arc::new(Link::new(Arc::clone(&self.queued)));
        open.by_peer.entry(peer).or_default().push(Arc::clone(&link));
        Some(Reservation { links: Arc::clone(self), peer, link, origin })
    }

    fn release(&self, reservation: &Reservation) {
        let mut open = self.lock();
        match reservation.origin {
            Origin::Accepted => open.accepted -= 1,
            Origin::Dialed => open.dialed -= 1,
        }
        if let Some(links) = open.by_peer.get_mut(&reservation.peer) {
            links.retain(|link| !Arc::ptr_eq(link, &reservation.link));
            if links.is_empty() {
                open.by_peer.remove(&reservation.peer);
            }
        }
        if let Some(host) = open.hosts.get_mut(&reservation.peer.ip()) {
            host.connections -= 1;
            if host.connections == 0 {
                open.hosts.remove(&reservation.peer.ip());
            }
        }
        drop(open);
        self.counters.frames_unsent.add(reservation.link.close() as u64);
    }

    /// Counts bytes received from a host. Returns the time to wait before more is read from it.
    pub(super) fn throttle(&self, host: IpAddr, bytes: usize) -> Duration {
        let (mut open, now) = (self.lock(), Instant::now());
        let all = open.all.spend(now, bytes);
        let wait = open.hosts.get_mut(&host).map_or(all, |host| host.bucket.spend(now, bytes).max(all));
        if wait > Duration::ZERO {
            self.counters.throttled.count();
        }
        wait
    }

    /// Registers an accepted connection that waits for its preamble. If there are too many, evicts the oldest.
    pub(super) fn add_pending(self: &Arc<Self>) -> Pending {
        let evicted = Arc::<Signal>::default();
        let mut open = self.lock();
        open.last_pending += 1;
        let number = open.last_pending;
        open.pending.push_back((number, Arc::clone(&evicted)));
        if open.pending.len() > self.options.max_pending
            && let Some((_, oldest)) = open.pending.pop_front()
        {
            oldest.raise();
            self.counters.closed_pending.count();
        }
        Pending { links: Arc::clone(self), number, evicted }
    }

    fn lock(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.links.release(self);
    }
}

impl Pending {
    /// Ready once the connection is evicted.
    pub(super) fn poll_evicted(&self, cx: &Context<'_>) -> Poll<()> {
        self.evicted.poll_raised(cx)
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.links.lock().pending.retain(|(other, _)| *other != self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalled_peers_leave_queue_capacity_for_the_others() {
        const FRAME: usize = 64 << 10;
        let links = Arc::new(Links::new(StreamOptions::default(), Arc::default()));
        let send = |port: u16| links.send(SocketAddr::from(([127, 0, 0, 1], port)), vec![0; FRAME]).unwrap();
        let stalled: Vec<Reservation> = (1..=32).flat_map(|port| [port; 20]).filter_map(send).collect();
        let healthy = send(100).expect("there is no connection yet");
        for _ in 1..4 {
            send(100);
        }

        assert_eq!(healthy.link.bytes(), 4 * FRAME);
        assert!(stalled.iter().all(|it| it.link.bytes() >= 7 * FRAME), "each keeps a fair share");
        assert_eq!(links.queued.load(Relaxed), links.options.queue_bytes);
        assert_eq!(links.counters.read().frames_unqueued, 32 * 20 + 4 - 256);
    }

    #[test]
    fn frames_take_the_connection_of_a_peer_that_has_refused_ours() {
        let links = Arc::new(Links::new(StreamOptions::default(), Arc::default()));
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        let dialed = links.send(peer, vec![1]).unwrap().expect("there is no connection yet");
        let accepted = links.accept(peer).unwrap();
        drop(dialed);

        assert!(links.send(peer, vec![2]).unwrap().is_none(), "it dials again");
        assert_eq!(accepted.link.close(), 1);
        drop(accepted);
        assert!(links.lock().by_peer.is_empty());
    }
}
