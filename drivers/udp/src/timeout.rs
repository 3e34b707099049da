//! Timeouts for futures.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;

use crate::runtime::Timer;

/// Returns the output of `future`, or `None` if the timer fires first.
pub(crate) async fn until<T>(timer: &mut (impl Timer + ?Sized), future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    poll_fn(|cx| match future.as_mut().poll(cx) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending => timer.poll_due(cx).map(|()| None),
    })
    .await
}
