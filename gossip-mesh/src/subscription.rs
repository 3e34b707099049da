//! The stream type that all subscriptions and watches return.

use std::fmt;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};

use futures_lite::{Stream, StreamExt as _, stream};
use gossip_handle::Coop;

use crate::executor::poll_stream;

/// A [`Stream`] of changes, messages or responses. It ends no later than when the member stops. Dropping it
/// unsubscribes.
#[must_use = "a subscription ends when it is dropped"]
pub struct Subscription<T> {
    /// The mutex is never locked. It makes the subscription `Sync`.
    stream: Mutex<Pin<Box<dyn Stream<Item = T> + Send>>>,
}

/// The state behind a [`Subscription`].
pub(crate) trait Source: Send + 'static {
    type Item;

    fn next(&mut self) -> impl Future<Output = Option<Self::Item>> + Send;
}

impl<T: 'static> Subscription<T> {
    pub(crate) fn new(coop: &Coop, source: impl Source<Item = T>) -> Self {
        let items = stream::unfold(source, |mut source| async { Some((source.next().await?, source)) });
        let mut items = Box::pin(items.fuse());
        // This is outside the fuse, because a stream that has ended must also yield.
        let mut coop = coop.clone();
        let stream = stream::poll_fn(move |cx| coop.poll(cx, || items.poll_next(&mut Context::from_waker(cx.waker()))));
        Self { stream: Mutex::new(Box::pin(stream)) }
    }

    #[cfg(feature = "serde")]
    pub(crate) fn convert<U>(self, convert: impl FnMut(T) -> U + Send + 'static) -> Subscription<U> {
        Subscription { stream: Mutex::new(Box::pin(self.map(convert))) }
    }

    /// Waits for the next item, without requiring an extension trait. This method is cancel safe.
    pub async fn next(&mut self) -> Option<T> {
        futures_lite::StreamExt::next(self).await
    }
}

impl<T> Stream for Subscription<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        let stream = self.stream.get_mut().unwrap_or_else(PoisonError::into_inner);
        poll_stream(cx, |cx| stream.as_mut().poll_next(cx))
    }
}

impl<T> fmt::Debug for Subscription<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").finish_non_exhaustive()
    }
}
