//! Groups datagrams into *runs* for segmentation offload (GSO; udp(7), `UDP_SEGMENT`). A run goes to one peer and is
//! passed to the kernel as one buffer. Its datagrams have equal lengths, except that the last may be shorter.

use std::net::SocketAddr;

/// Each run needs its own system call, which is not worthwhile for fewer datagrams.
const MIN_DATAGRAMS: usize = 3;
/// Maximum length of a run. It has to fit into one IP packet.
pub(crate) const MAX_BYTES: usize = 65_000;

/// A datagram that is queued for sending.
#[derive(Clone, Copy)]
pub(crate) struct Datagram {
    pub(crate) to: SocketAddr,
    /// The position of its bytes in the outbox.
    pub(crate) at: usize,
    pub(crate) len: usize,
    /// The number of datagrams in the run that starts with this one.
    pub(crate) run: Option<usize>,
}

/// Reorders the datagrams so that each run is contiguous, preserving the order for each peer.
pub(crate) fn form(mut datagrams: &mut [Datagram], max_datagrams: usize) {
    while let Some(first) = datagrams.first().copied() {
        let lengths = datagrams.iter().filter(|it| it.to == first.to).map(|it| it.len);
        let mut lengths = lengths.take(max_datagrams.min(MAX_BYTES / first.len.max(1)));
        let equal = lengths.clone().take_while(|len| *len == first.len).count();
        let count = equal + usize::from(lengths.nth(equal).is_some_and(|len| len < first.len));

        let mut placed = 1;
        datagrams[0].run = (count >= MIN_DATAGRAMS).then_some(count);
        if count >= MIN_DATAGRAMS {
            for next in 1..datagrams.len() {
                if placed < count && datagrams[next].to == first.to {
                    datagrams[placed..=next].rotate_right(1);
                    placed += 1;
                }
            }
        }
        datagrams = &mut datagrams[placed..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes ports and lengths. Returns each datagram's original position, and the size of the run that starts with it.
    fn formed(list: &[(u16, usize)], max_datagrams: usize) -> Vec<(usize, usize)> {
        let datagram = |(at, &(port, len))| Datagram { to: ([127, 0, 0, 1], port).into(), at, len, run: None };
        let mut datagrams: Vec<_> = list.iter().enumerate().map(datagram).collect();
        form(&mut datagrams, max_datagrams);
        datagrams.iter().map(|it| (it.at, it.run.unwrap_or(0))).collect()
    }

    #[test]
    fn a_run_ends_with_a_shorter_datagram_or_before_a_longer_one() {
        let list = [(1, 9), (2, 8), (1, 9), (2, 8), (1, 5), (2, 9), (1, 5)];
        assert_eq!(formed(&list, 64), [(0, 3), (2, 0), (4, 0), (1, 0), (3, 0), (5, 0), (6, 0)]);
    }

    #[test]
    fn a_run_keeps_the_limits_of_the_system() {
        assert_eq!(formed(&[(1, 20_000); 4], 64), [(0, 3), (1, 0), (2, 0), (3, 0)]);
        assert_eq!(formed(&[(1, 9); 3], 1), [(0, 0), (1, 0), (2, 0)]);
    }
}
