//! A connection wrapper that times out stalled writes and supports half-closed connections.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use super::budget::CONTENTION_CHECK_INTERVAL;
use super::exchange::Exchange;

/// Wraps a stream. A write that makes no progress for too long fails.
pub(crate) struct TimeoutStream<S> {
    stream: S,
    exchange: Arc<Exchange>,
    write_timeout: Option<Duration>,
    /// While the client reads nothing: since when, and the timer of the next check.
    stalled: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl<S> TimeoutStream<S> {
    /// Without `write_timeout`, a client may stop reading for ever.
    pub(crate) fn new(stream: S, exchange: Arc<Exchange>, write_timeout: Option<Duration>) -> Self {
        Self { stream, exchange, write_timeout, stalled: None }
    }

    fn watch_write(&mut self, cx: &mut Context<'_>, progress: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(len)) = progress {
            self.exchange.transferred(len);
        }
        self.watch(cx, progress)
    }

    fn watch<T>(&mut self, cx: &mut Context<'_>, progress: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        let write_timeout = progress.is_pending().then(|| self.exchange.max_pause().or(self.write_timeout));
        let Some(write_timeout) = write_timeout.flatten() else {
            self.stalled = None;
            return progress;
        };
        let (since, timer) = self.stalled.get_or_insert_with(|| (Instant::now(), Box::pin(sleep(write_timeout))));
        loop {
            ready!(timer.as_mut().poll(cx));
            if self.exchange.blocks_others() || self.write_timeout.is_some_and(|timeout| since.elapsed() >= timeout) {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            timer.as_mut().reset(Instant::now() + CONTENTION_CHECK_INTERVAL);
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TimeoutStream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let (room, before) = (buf.remaining() > 0, buf.filled().len());
        let read = Pin::new(&mut this.stream).poll_read(cx, buf);
        this.exchange.transferred(buf.filled().len() - before);
        let ended = matches!(read, Poll::Ready(Ok(()))) && room && buf.filled().len() == before;
        if ended && this.exchange.hides_end(cx) { Poll::Pending } else { read }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TimeoutStream<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let progress = Pin::new(&mut this.stream).poll_write(cx, buf);
        this.watch_write(cx, progress)
    }

    // With these two hyper sends long chunks without copying them.
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let progress = Pin::new(&mut this.stream).poll_write_vectored(cx, bufs);
        this.watch_write(cx, progress)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let progress = Pin::new(&mut this.stream).poll_flush(cx);
        if progress.is_ready() {
            this.exchange.flushed();
        }
        this.watch(cx, progress)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let progress = Pin::new(&mut this.stream).poll_shutdown(cx);
        this.watch(cx, progress)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
    use tokio::time::advance;

    use super::super::budget::Budget;
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_client_that_reads_nothing_is_given_up() {
        let (_silent, server) = duplex(4);
        let mut server = TimeoutStream::new(server, Arc::default(), Some(TIMEOUT));
        assert_eq!(server.write_all(b"more than fits").await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn a_download_with_a_turn_must_not_stand_still_at_a_socket() {
        let (_silent, server) = duplex(4);
        let exchange = Arc::<Exchange>::default();
        exchange.enable_stall_timeout();
        let mut server = TimeoutStream::new(server, exchange, None);
        let written = tokio::time::timeout(TIMEOUT, server.write_all(b"more than fits")).await;
        assert_eq!(written.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_response_may_stall_until_another_one_waits_for_its_memory() {
        let budget = Budget::new(0);
        let [mut held, mut wanted] = [(); 2].map(|()| budget.reservation());
        held.grow_to(1).await;
        let (_silent, server) = duplex(4);
        let exchange = Arc::<Exchange>::default();
        exchange.holds(budget);
        let mut server = TimeoutStream::new(server, exchange, None);
        let mut writing = std::pin::pin!(server.write_all(b"more than fits"));
        assert!(tokio::time::timeout(TIMEOUT, &mut writing).await.is_err());

        tokio::spawn(async move { wanted.grow_to(1).await });
        let written = tokio::time::timeout(TIMEOUT, writing).await;
        assert_eq!(written.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_reads_slowly_is_served() {
        let (mut slow, server) = duplex(4);
        let mut server = TimeoutStream::new(server, Arc::default(), Some(TIMEOUT));
        let writing = tokio::spawn(async move { server.write_all(&[7; 12]).await });
        for _ in 0..3 {
            advance(TIMEOUT / 2).await;
            slow.read_exact(&mut [0; 4]).await.unwrap();
        }
        writing.await.unwrap().unwrap();
    }
}
