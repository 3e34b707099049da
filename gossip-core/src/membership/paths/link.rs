//! Stores the throughput to and from each member, as measured by the protocols that transfer data.

use crate::membership::table::Table;
use crate::membership::table::row::MemberIndex;
use crate::path::link::Link;
#[cfg(any(feature = "direct", feature = "kv"))]
use crate::path::link::Rates;
use crate::peer::Peer;

impl<P: Peer> Table<P> {
    /// Returns the link estimates for a member, or the defaults for a node that is not in the table.
    pub(crate) fn link_to(&self, index: Option<MemberIndex>) -> Link {
        let round_trip = index.map_or(self.paths.typical.round_trip(), |index| self.path(index));
        let health = index.and_then(|index| self.state(index).health());
        Link { round_trip, rates: health.map(|health| health.rates).unwrap_or_default() }
    }

    #[cfg(any(feature = "direct", feature = "kv"))]
    pub(crate) fn rates_mut(&mut self, index: MemberIndex) -> &mut Rates {
        &mut self.state_mut(index).health_mut().rates
    }
}
