//! Bridges between blocking I/O on a backup and a gRPC stream of chunks, with backpressure in both directions.

use std::io::{self, Cursor, Read, Write};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt as _, stream};
use proto::jobs::v1::BackupChunk;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Maximum size of a chunk in bytes, far below the size limit of a gRPC message.
pub const CHUNK: usize = 512 << 10;
/// How long the receiver of a backup waits for the next chunk, and the leader for a client to read one. A stalled
/// backup keeps obsolete files on the leader's volume.
pub const STALL_TIMEOUT: Duration = Duration::from_mins(1);
/// Interval at which a blocked write repeats the check that was passed to `ChunkWriter::guarded`.
const GUARD_INTERVAL: Duration = Duration::from_millis(100);

/// A blocking writer that sends each write as one chunk of at most [`CHUNK`] bytes, and returns once the stream has
/// taken it.
pub struct ChunkWriter {
    chunks: mpsc::Sender<BackupChunk>,
    taken: std::sync::mpsc::Receiver<()>,
    stall_limit: Duration,
    guard: Box<dyn Fn() -> io::Result<()> + Send>,
}

impl ChunkWriter {
    /// Adds a check that each write calls, repeatedly while it is blocked. An error from `guard` fails the write.
    pub fn guarded(self, guard: impl Fn() -> io::Result<()> + Send + 'static) -> Self {
        Self { guard: Box::new(guard), ..self }
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len().min(CHUNK);
        // A send error is ignored: if the stream is gone, the wait below fails.
        drop(self.chunks.blocking_send(BackupChunk { data: bytes[..length].to_vec() }));
        let began = Instant::now();
        while began.elapsed() < self.stall_limit {
            (self.guard)()?;
            match self.taken.recv_timeout(GUARD_INTERVAL.min(self.stall_limit)) {
                Ok(()) => return Ok(length),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Err(io::Error::other("the call has ended")),
            }
        }
        Err(io::Error::other(format!("the client did not read for {:?}", self.stall_limit)))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs `write` on a blocking thread, and returns a stream of the bytes that it writes, followed by its error if it
/// fails. Its writes fail once the stream is dropped, or is not read for `stall_limit`.
pub fn send(
    stall_limit: Duration,
    write: impl FnOnce(ChunkWriter) -> io::Result<()> + Send + 'static,
) -> impl Stream<Item = io::Result<BackupChunk>> + Send + 'static {
    let ((chunks, queue), (take, taken)) = (mpsc::channel(1), sync_channel(1));
    let writer = ChunkWriter { chunks, taken, stall_limit, guard: Box::new(|| Ok(())) };
    let writing = tokio::task::spawn_blocking(move || write(writer));
    let chunks = ReceiverStream::new(queue).map(move |chunk| {
        // The error can be ignored: the writer may have timed out and gone.
        let _ = take.try_send(());
        Ok(chunk)
    });
    let failure = |outcome: Result<io::Result<()>, _>| async move {
        outcome.unwrap_or_else(|error| Err(io::Error::other(error))).err().map(Err)
    };
    chunks.chain(stream::once(writing).filter_map(failure))
}

/// A blocking reader of the bytes in a stream of chunks.
pub struct ChunkReader {
    chunks: mpsc::Receiver<io::Result<BackupChunk>>,
    chunk: Cursor<Vec<u8>>,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let length = self.chunk.read(buffer)?;
            if length > 0 || buffer.is_empty() {
                return Ok(length);
            }
            let Some(next) = self.chunks.blocking_recv() else { return Ok(0) };
            self.chunk = Cursor::new(next?.data);
        }
    }
}

/// Calls `read` with a blocking reader of `stream`, and feeds that reader until the returned future completes. Reads
/// fail if the stream fails, or is silent for `stall_limit`.
pub async fn receive<F: Future>(
    stream: impl Stream<Item = Result<BackupChunk, Status>>,
    stall_limit: Duration,
    read: impl FnOnce(ChunkReader) -> F,
) -> F::Output {
    let (queue, chunks) = mpsc::channel(1);
    let pass_on = async move {
        let mut stream = std::pin::pin!(stream);
        loop {
            let next = match tokio::time::timeout(stall_limit, stream.next()).await {
                Ok(Some(next)) => next.map_err(|status| io::Error::other(status.message())),
                Ok(None) => break,
                Err(_elapsed) => Err(io::Error::other(format!("nothing has arrived for {stall_limit:?}"))),
            };
            if queue.send(next).await.is_err() {
                break;
            }
        }
        drop(queue);
        std::future::pending().await
    };
    tokio::select! {
        outcome = read(ChunkReader { chunks, chunk: Cursor::default() }) => outcome,
        never = pass_on => never,
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(30);

    /// A stream without an end, and a channel that closes when its writer has stopped.
    fn endless(stall_limit: Duration) -> (impl Stream<Item = io::Result<BackupChunk>>, oneshot::Receiver<()>) {
        let (view, released) = oneshot::channel();
        let write = move |mut output: ChunkWriter| {
            let _view = view;
            io::copy(&mut io::repeat(0), &mut output).map(drop)
        };
        (send(stall_limit, write), released)
    }

    #[tokio::test]
    async fn a_writer_stops_if_its_stream_is_not_read_and_the_stream_tells_why() {
        let (stream, released) = endless(Duration::from_millis(10));
        tokio::time::timeout(DEADLINE, released).await.expect("in time").expect_err("nothing is sent");
        let items: Vec<_> = stream.map(|item| item.err().map(|error| error.to_string())).collect().await;
        assert_eq!(items, [None, Some("the client did not read for 10ms".into())]);
    }

    #[tokio::test]
    async fn a_writer_stops_if_its_stream_is_dropped() {
        let (stream, released) = endless(Duration::MAX);
        drop(stream);
        tokio::time::timeout(DEADLINE, released).await.expect("in time").expect_err("nothing is sent");
    }

    #[tokio::test]
    async fn a_reader_does_not_wait_for_ever() {
        let read = |mut input: ChunkReader| tokio::task::spawn_blocking(move || input.read(&mut [0]));
        let outcome = receive(stream::pending(), Duration::from_millis(10), read).await.expect("no panic");
        assert_eq!(outcome.expect_err("it is silent").to_string(), "nothing has arrived for 10ms");
    }
}
