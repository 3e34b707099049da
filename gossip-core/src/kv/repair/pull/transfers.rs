//! Tracks the transfers that are already delivering the missing writes, which make a request redundant.

#[cfg(feature = "broadcast")]
use core::time::Duration;

use crate::config::TransportConfig;
use crate::kv::KvState;
use crate::kv::repair::streamed_response::{ResponseSection, StreamedResponse};
#[cfg(feature = "broadcast")]
use crate::kv::sending::broadcast::LONG_MESSAGE_LIFETIME;
use crate::lane::Lane;
use crate::peer::Peer;
use crate::protocol::{Cx, Source};

/// After a large broadcast of writes, this node expects further such broadcasts for this long.
#[cfg(feature = "broadcast")]
const BULK_WRITES_PAUSE: Duration = Duration::from_secs(3);

impl<P: Peer> KvState<P> {
    /// Whether to skip a request because the missing writes are already being transferred.
    #[cfg_attr(not(feature = "broadcast"), allow(unused_variables, reason = "only broadcast knows zones"))]
    pub(super) fn are_writes_arriving(&mut self, cx: &Cx<'_, P>, with: &P) -> bool {
        #[cfg(feature = "broadcast")]
        if self.yields_to_broadcast(cx, with) {
            return true;
        }
        let is_answer_arriving =
            self.pull.streamed_response.is_some_and(|streamed_response| streamed_response.is_active(cx));
        !self.pull.is_leaving && (is_answer_arriving || self.downloads.has_backlog())
    }

    /// Whether a large broadcast, a streamed response or a large key is arriving.
    pub(in crate::kv::repair) fn is_transferring(&self, cx: &Cx<'_, P>) -> bool {
        #[cfg(feature = "broadcast")]
        if self.pull.is_fetching_payloads {
            return true;
        }
        self.pull.streamed_response.is_some_and(|it| it.is_active(cx)) || self.downloads.poll_timeout().is_some()
    }

    /// Tracks the progress of a streamed response.
    pub(in crate::kv) fn on_response_frame(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        frame: ResponseSection,
    ) {
        let Some(row) = from.row.filter(|_| from.lane == Lane::Stream && from.is_known()) else { return };
        self.pull.streamed_response.take_if(|streamed_response| {
            !streamed_response.is_active(cx) || streamed_response.source == row && frame == ResponseSection::End
        });
        let bytes = if let ResponseSection::Writes(bytes) = frame { bytes } else { 0 };
        // A long frame also starts a streamed response, because the opening frame may have been lost, or the response
        // may have stalled and timed out.
        if frame == ResponseSection::Opening || bytes > TransportConfig::FRAME / 2 {
            self.pull.streamed_response.get_or_insert(StreamedResponse::new(row, cx.now));
        }
        if let Some(streamed_response) = self.pull.streamed_response.as_mut().filter(|_| frame != ResponseSection::End)
        {
            streamed_response.on_progress(cx, bytes);
        }
    }

    /// Whether broadcast is delivering the missing writes to this node, or to its zone if `with` is in a remote zone.
    #[cfg(feature = "broadcast")]
    fn yields_to_broadcast(&mut self, cx: &Cx<'_, P>, with: &P) -> bool {
        let is_arriving = self.pull.bulk_writes_at.is_some_and(|at| cx.now < at + BULK_WRITES_PAUSE);
        if !is_arriving || self.pull.is_leaving || self.catching_up.is_some() {
            self.pull.yields_since = None;
            return false;
        }
        if !self.pull.is_fetching_payloads
            && !cx.table.find_addr(with).is_some_and(|row| cx.table.is_in_remote_zone(row))
        {
            return false;
        }
        self.pull.yields_since.get_or_insert(cx.now);
        self.pull.yields_since.take_if(|since| cx.now >= *since + LONG_MESSAGE_LIFETIME).is_none()
    }
}
