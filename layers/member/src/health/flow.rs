//! Health checks for broadcast flow control: reports members and subscribers that do not keep up with messages.

use gossip_core::broadcast::Laggard;
use gossip_core::{Node, NodeId, Peer};

use super::{Kind, Problem, names};

pub(super) fn problems<P: Peer>(node: &Node<P>) -> impl Iterator<Item = Problem> {
    let (slow, left_behind): (Vec<Laggard>, Vec<Laggard>) = node.broadcasts().laggards().partition(|it| it.missed == 0);
    let names = |laggards: &[Laggard]| names(node, &laggards.iter().map(|it| it.id).collect::<Vec<NodeId>>());
    let next = if node.config().max_bytes_per_second > 0 && node.stats().pauses > 0 {
        "raise max_bytes_per_second on this agent, because it has throttled packets; or run `gossip status` on those \
         members"
    } else {
        "run `gossip status` on those members, and check their subscribers and the bandwidth of the link"
    };

    let waiting = (!slow.is_empty()).then(|| {
        let message =
            format!("publishing is slowed by backpressure from these members or their subscribers: {}", names(&slow));
        let next = format!("they slow down delivery to all other receivers; {next}");
        Problem::warning(Kind::SlowReceivers, None, message, next).with_extent(slow.len())
    });
    let lost = left_behind.iter().map(|it| it.missed).max().map(|missed| {
        let message = format!(
            "these members or their subscribers fell too far behind, and missed about {missed} published messages: {}",
            names(&left_behind)
        );
        Problem::warning(Kind::LeftBehind, None, message, next).with_extent(missed)
    });
    let missed = node.broadcasts().missed_by_readers();
    let stuck = (missed > 0).then(|| {
        let message = format!("a subscriber on this agent was too slow and has missed {missed} messages");
        Problem::warning(Kind::StuckReader, None, message, "check the programs that subscribe through this agent")
            .with_extent(missed)
    });
    [waiting, lost, stuck].into_iter().flatten()
}
