//! Holds short writes back until the connection has nothing more to do, so that pipelined responses share a system call.
//!
//! hyper's `pipeline_flush` does that too, but it lets the buffer of a stream grow without a limit.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use gossip_handle::internal::defer_wakeups;
use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// A reference to it is a stream, which has to be used within [`Cork::run`].
pub(super) struct Cork<S>(Mutex<State<S>>);

struct State<S> {
    stream: BufWriter<S>,
    /// Whether a flush has followed the last write.
    is_flush_due: bool,
}

impl<S: AsyncWrite + Unpin> Cork<S> {
    pub(super) fn new(stream: S) -> Self {
        Self(Mutex::new(State { stream: BufWriter::new(stream), is_flush_due: false }))
    }

    /// Runs the user of the stream, and flushes whenever that waits or ends.
    pub(super) async fn run<T>(&self, user: impl Future<Output = T>) -> io::Result<T> {
        let mut user = pin!(user);
        let output = poll_fn(|cx| {
            // The messages and writes of pipelined requests share packets, as their responses share a system call.
            let output = defer_wakeups(|| user.as_mut().poll(cx));
            match self.poll_due_flush(cx) {
                Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
                _ => output.map(Ok),
            }
        })
        .await?;
        poll_fn(|cx| self.poll_due_flush(cx)).await?;
        Ok(output)
    }

    fn poll_due_flush(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.lock();
        if state.is_flush_due {
            ready!(Pin::new(&mut state.stream).poll_flush(cx))?;
            state.is_flush_due = false;
        }
        Poll::Ready(Ok(()))
    }

    fn lock(&self) -> MutexGuard<'_, State<S>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for &Cork<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.lock().stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for &Cork<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.lock();
        state.is_flush_due = false;
        Pin::new(&mut state.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.lock().is_flush_due = true;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.lock().stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn writes_leave_when_their_writer_waits_or_ends() {
        let cork = Cork::new(Vec::new());
        let written = || cork.lock().stream.get_ref().len();
        let respond = async || {
            (&cork).write_all(b"ok").await.unwrap();
            (&cork).flush().await.unwrap();
        };
        let user = async {
            respond().await;
            respond().await;
            assert_eq!(written(), 0);
            tokio::task::yield_now().await;
            assert_eq!(written(), 4);
            respond().await;
        };
        cork.run(user).await.unwrap();
        assert_eq!(written(), 6);
    }
}
