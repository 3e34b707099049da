//! Health checks for broadcast flow control: reports members and subscribers that do not keep up with messages.

use gossip_core::broadcast::Laggard;
use gossip_core::{Node, NodeId, Peer};

use super::{Kind, Problem, names};

pub(super) fn problems<P: Peer>(node: &Node<P>) -> impl Iterator<Item = Problem> {
    let (slow, left_behind): (Vec<Laggard>, Vec<Laggard>) = node.broadcasts().laggards().partition(|it| it.missed == 0);
    let names = |laggards: &[Laggard]| names(node, &laggards.iter().map(|it| it.id).collect::<Vec<NodeId>>());
    let next = if node.config().max_bytes_per_second > 0 && node.stats().pauses > 0 {
        "raise max_bytes_per_second here, which has held packets back; or run `gossip status` there"
    } else {
        "run `gossip status` there, and check the programs that subscribe there and the rate of the link"
    };

    let waiting = (!slow.is_empty()).then(|| {
        let message = format!("messages of this agent wait for slow members or readers: {}", names(&slow));
        let next = format!("they set the pace for all other receivers; {next}");
        Problem::warning(Kind::SlowReceivers, None, message, next).with_extent(slow.len())
    });
    let lost = left_behind.iter().map(|it| it.missed).max().map(|missed| {
        let message = format!("stuck members or readers have missed about {missed} messages: {}", names(&left_behind));
        Problem::warning(Kind::LeftBehind, None, message, next).with_extent(missed)
    });
    let missed = node.broadcasts().missed_by_readers();
    let stuck = (missed > 0).then(|| {
        let message = format!("a reader on this agent was too slow, and has missed {missed} messages");
        Problem::warning(Kind::StuckReader, None, message, "check the programs that subscribe here").with_extent(missed)
    });
    [waiting, lost, stuck].into_iter().flatten()
}
