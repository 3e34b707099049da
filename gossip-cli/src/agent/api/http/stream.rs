//! Streaming responses in newline-delimited JSON, which continue until the client disconnects.

use std::future::Future;
use std::marker::PhantomData;

use gossip_api::current::{Json, Lines};
use hyper::body::Bytes;
use serde::Serialize;

use super::answer::{Answer, Reply};
use super::pipe::{self, pipe};
use crate::{digits, task};

/// Maximum number of lines queued for a reader. If the reader is slower, the source counts the lines that it misses.
const WAITING: usize = 64;

/// Length in bytes at which a [`Writer`] passes its chunk on.
const CHUNK: usize = 32 << 10;

/// A source of lines, in batches of a bounded number of bytes.
pub(crate) trait Source: Send + 'static {
    /// Waits for the next lines, of which there may be none. `None` means that no more follow. Cancel safe.
    fn next(&mut self) -> impl Future<Output = Option<Vec<Bytes>>> + Send;
}

/// The lines of an answer, each of which is a `T`.
pub(crate) struct Stream<T>(pipe::Receiver, PhantomData<T>);

impl<T> Reply<Lines<T>> for Stream<T> {
    fn into_answer(self) -> Answer {
        Answer::Stream(self.0)
    }
}

/// The writing end of a [`Stream`].
pub(crate) struct Sender<T>(pipe::Sender, PhantomData<T>);

/// Starts an answer. At most `waiting` lines are queued for its reader.
pub(crate) fn channel<T>(waiting: usize) -> (Sender<T>, Stream<T>) {
    let (to, lines) = pipe(waiting);
    (Sender(to, PhantomData), Stream(lines, PhantomData))
}

impl<T: Json> Sender<T> {
    /// Waits for room, and queues a line. Returns false if the reader has gone away.
    pub(crate) async fn send(&self, line: &T) -> bool {
        self.reserve().await.map(|send| send(line)).is_some()
    }

    /// Waits for room, and returns a function that queues a line at once. `None` means that the reader has gone away.
    pub(crate) async fn reserve(&self) -> Option<impl FnOnce(&T)> {
        let send = self.0.reserve().await?;
        Some(move |value: &T| send(line(value)))
    }

    /// Like [`Self::reserve`], for a piece of the answer's text: many lines, or a part of one.
    pub(crate) async fn reserve_text(&self) -> Option<impl FnOnce(Bytes)> {
        self.0.reserve().await
    }

    /// See [`pipe::Sender::take_turn`].
    pub(crate) async fn take_turn(&self) {
        self.0.take_turn().await;
    }

    /// Like [`Self::send`], for a piece of the answer's text.
    pub(crate) async fn send_text(&self, text: Bytes) -> bool {
        self.0.send(text).await
    }

    /// Waits until the reader has gone away.
    pub(crate) async fn closed(&self) {
        self.0.closed().await;
    }
}

/// The writing end of a [`Stream`] whose lines share chunks, and may be too long to be held as a whole.
pub(crate) struct Writer<T> {
    to: pipe::Sender,
    chunk: Vec<u8>,
    line: PhantomData<T>,
}

/// Starts an answer for a [`Writer`].
pub(crate) fn writer<T>() -> (Writer<T>, Stream<T>) {
    let (to, lines) = pipe(2);
    (Writer { to, chunk: Vec::new(), line: PhantomData }, Stream(lines, PhantomData))
}

impl<T: Serialize> Writer<T> {
    /// Adds a line, which is an object with fields. `bytes` become one more field: `NAME` if they are text, else `NAME_hex`.
    pub(crate) async fn write(&mut self, line: &T, bytes: Option<(&str, &[u8])>) {
        // Writing to memory does not fail.
        _ = serde_json::to_writer(&mut self.chunk, line);
        if let Some((name, bytes)) = bytes {
            let text = str::from_utf8(bytes).ok();
            self.chunk.pop();
            [",\"", name, if text.is_some() { "\":\"" } else { "_hex\":\"" }]
                .iter()
                .for_each(|it| self.chunk.extend(it.as_bytes()));
            let mut start = 0;
            while start < bytes.len() && (self.chunk.len() < CHUNK || self.flush().await) {
                let mut end = bytes.len().min(start + CHUNK);
                if let Some(text) = text {
                    while !text.is_char_boundary(end) {
                        end += 1;
                    }
                    let quoted = serde_json::to_vec(&text[start..end]).unwrap_or_default();
                    self.chunk.extend(quoted.get(1..quoted.len().saturating_sub(1)).unwrap_or_default());
                } else {
                    self.chunk.extend(digits::write(&bytes[start..end]).as_bytes());
                }
                start = end;
            }
            self.chunk.extend(b"\"}");
        }
        self.chunk.push(b'\n');
        if self.chunk.len() >= CHUNK {
            self.flush().await;
        }
    }

    /// Waits for room, and queues the lines so far. Returns false if the reader has gone away.
    pub(crate) async fn flush(&mut self) -> bool {
        // The pipe counts only a chunk's length, but a long line leaves up to as much spare capacity again.
        self.chunk.shrink_to(CHUNK);
        self.chunk.is_empty() && !self.to.is_closed() || self.to.send(std::mem::take(&mut self.chunk).into()).await
    }

    /// Waits until the reader has gone away.
    pub(crate) async fn closed(&self) {
        self.to.closed().await;
    }
}

impl<T> Stream<T> {
    /// Makes a JSON answer of a stream with one line.
    pub(crate) fn into_pieces(self) -> Answer {
        Answer::Pieces("application/json", self.0)
    }
}

/// Starts an answer with a line, followed by those of the source.
pub(crate) fn start<T: Json>(first: &T, source: impl Source) -> Stream<T> {
    let (to, lines) = pipe(WAITING);
    task::spawn(forward(vec![line(first)], source, to));
    Stream(lines, PhantomData)
}

pub(crate) fn text(line: &impl Json) -> String {
    line.to_json().to_string()
}

/// Renders a line, including its line break.
pub(crate) fn line(value: &impl Json) -> Bytes {
    // A slow reader may hold the line for a long time, so it must not keep spare capacity.
    (text(value) + "\n").into_bytes().into_boxed_slice().into()
}

/// Passes lines on until the source ends or the reader goes away.
async fn forward(first: Vec<Bytes>, mut source: impl Source, to: pipe::Sender) {
    let mut texts = first;
    loop {
        for text in texts.drain(..) {
            if !to.send(text).await {
                return;
            }
        }
        tokio::select! {
            lines = source.next() => match lines {
                Some(lines) => texts = lines,
                None => return,
            },
            () = to.closed() => return,
        }
    }
}
