//! The public view of how this node reaches each member.

use alloc::vec::Vec;

use super::Relay;
use super::route::{NextHop, advert};
use crate::identity::NodeId;
use crate::lane::Lane;
use crate::membership::{ME, MemberIndex, Status, Table};
use crate::peer::Peer;
use crate::time::Instant;

/// After this many attempts to find a second relay (counting the one in progress), the current relay is reported as the
/// only one.
const BACKUP_ATTEMPTS: u8 = 3;

/// How a node reaches a member when it does not simply send to the member's advertised address. It is returned by
/// [`crate::Node::route`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Route<P> {
    /// The member that relays the packets, if a relay is in use.
    pub via: Option<NodeId>,
    /// The observed address that is used instead of the advertised one. In the local node's own route, this is the
    /// node's address as observed by its best relay.
    pub addr: Option<P>,
    /// Whether all packets use the stream lane.
    pub is_stream_only: bool,
    /// Since when the member has been reachable only over the stream lane.
    pub stream_only_since: Option<Instant>,
    /// Whether the member reports that it is unreachable at its advertised address.
    pub is_behind_nat: bool,
    /// The live relays that the member advertises.
    pub relays: Vec<NodeId>,
    /// Whether the member is alive but no path to it has been found. In the local node's own route, this is true if the
    /// node needs a relay and has none.
    pub is_unreachable: bool,
    /// Whether `via` is the only relay known to reach the member. In the local node's own route, this is true if the
    /// node depends on a single relay.
    pub is_only_way: bool,
}

impl<P: Peer> Relay<P> {
    pub(crate) fn tested(&self, table: &Table<P>, row: MemberIndex) -> Option<Instant> {
        self.routes_of(table, row)?.tested
    }

    pub(crate) fn route(&self, table: &Table<P>, now: Instant, row: MemberIndex) -> Option<Route<P>> {
        let member = table.live_row(row).filter(|_| self.active)?;
        let id = |row: MemberIndex| table.live_row(row).map(|row| row.member.id);
        if row == ME {
            let relays: Vec<NodeId> = self.nat.best().filter_map(id).collect();
            // In a two-member cluster, the peer needs no relay to reach this node.
            let has_others = table.live().len() > 2;
            return self.nat.needs_relays().then(|| Route {
                via: None,
                addr: self.nat.observed().cloned(),
                is_stream_only: self.nat.is_stream_only(),
                stream_only_since: self.nat.stream_only_since(),
                is_behind_nat: true,
                is_unreachable: relays.is_empty() && has_others,
                is_only_way: relays.len() == 1 && has_others,
                relays,
            });
        }
        let names = advert(table, row).into_iter().flat_map(|advert| advert.relays());
        let relays: Vec<NodeId> = names.filter_map(|name| table.find_live(name)).filter_map(id).collect();
        let names_relay =
            self.routes_of(table, row).and_then(|routes| routes.advertised_relay).is_some_and(|name| name != 0);
        let is_behind_nat = names_relay || advert(table, row).is_some();
        let (via, addr, is_stream_only) = match self.next_hop(table, now, row, Lane::Datagram) {
            NextHop::Relay(relay) => (Some(relay), None, false),
            NextHop::Direct(addr, lane) => (None, Some(addr).filter(|addr| *addr != member.addr), lane == Lane::Stream),
        };
        let has_failed_repeatedly =
            self.routes_of(table, row).is_some_and(|routes| routes.search.has_failed_repeatedly(now));
        let is_unreachable = has_failed_repeatedly && member.status == Status::Alive;
        let backup_search =
            self.budget.backup_search.as_ref().filter(|backup_search| backup_search.misses >= BACKUP_ATTEMPTS);
        let is_alone = if is_behind_nat {
            relays.len() == 1
        } else {
            backup_search.map(|backup_search| backup_search.relay) == via
        };
        let is_plain = via.is_none() && addr.is_none() && !is_stream_only && !is_behind_nat && !is_unreachable;
        let (is_only_way, via) = (via.is_some() && is_alone, via.and_then(id));
        let stream_only_routes = self.routes_of(table, row).filter(|it| is_stream_only && it.route.is_stream_only);
        let stream_only_since = stream_only_routes.map(|routes| routes.stream_only_at);
        (!is_plain).then_some(Route {
            via,
            addr,
            is_stream_only,
            stream_only_since,
            is_behind_nat,
            relays,
            is_unreachable,
            is_only_way,
        })
    }
}
