//! Writes log lines to standard output, which is often a file on the same disk as the data.
//!
//! If that disk stalls, threads that serve requests or send heartbeats must not block on a log line.
//! Otherwise the node would lose its session, and could not direct its clients to a new leader. So all lines
//! are queued for a dedicated *relay* thread, which does the writing.
//!
//! A thread that logs does not normally wait for the relay either. On a busy machine each such wait lasts a
//! scheduler time slice, and a controller that logs a hundred elections would miss its heartbeats. It waits
//! briefly only when the queue is half full. When the queue is full, lines are dropped and counted.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::OsDisk;
use crate::log_rotation::rotate_standard_streams;
use crate::threads::spawn_named;

const MAX_QUEUED_LINES: usize = 1000;
/// With more lines than this in the queue, a thread waits until its line is written. This slows down a burst
/// of logging, so that it does not overflow the queue.
const BACKPRESSURE_LINES: usize = MAX_QUEUED_LINES / 2;
/// How long a thread waits for its line before the output counts as stalled.
const WRITE_TIMEOUT: Duration = Duration::from_millis(200);
/// A flush gives up after this long without progress.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(1);
const RELAY_THREAD: &str = "log-output";

static RELAY: LazyLock<io::Result<Relay>> = LazyLock::new(|| Relay::start(RotatedStdout));
/// The file behind standard output, while this process rotates it. The lock is held during a rotation.
static ROTATED_LOG: Mutex<Option<(OsDisk, PathBuf)>> = Mutex::new(None);

/// Starts to rotate the file at `path`, to which standard output and standard error have been redirected.
pub fn rotate_log(path: PathBuf) {
    match OsDisk::within(path.parent().unwrap_or(Path::new(""))) {
        Ok(disk) => *ROTATED_LOG.lock() = Some((disk, path)),
        Err(error) => drop(writeln!(io::stderr(), "cannot rotate {}: {error}", path.display())),
    }
}

/// Waits until all log lines are written, or the output has made no progress for two seconds. A node calls
/// this before its process exits.
pub fn flush_log() {
    flush_log_within(Duration::MAX);
}

/// Like [`flush_log`], but gives up after [`WRITE_TIMEOUT`], for an exit that must not wait for a slow
/// output.
pub(crate) fn flush_log_briefly() {
    flush_log_within(WRITE_TIMEOUT);
}

fn flush_log_within(limit: Duration) {
    if let Some(Ok(relay)) = LazyLock::get(&RELAY) {
        relay.flush(limit);
    }

    // Stop rotating, so that the last output of the process, such as its panic, stays in the current file.
    if let Some(mut path) = ROTATED_LOG.try_lock_for(WRITE_TIMEOUT) {
        *path = None;
    }
}

/// Standard output. If [`rotate_log`] was called and the file is full, it is rotated before the next line.
struct RotatedStdout;

impl Write for RotatedStdout {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some((disk, path)) = &*ROTATED_LOG.lock() {
            // After a failure the line goes to the full file, and the next one tries again.
            let _ = rotate_standard_streams(disk, path);
        }
        io::stdout().write_all(line)?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush()
    }
}

/// The writer that the logger uses. Each write must be one complete line, which it passes to the relay.
pub(crate) struct LogOutput;

impl Write for LogOutput {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match &*RELAY {
            Ok(relay) if std::thread::current().name() != Some(RELAY_THREAD) => relay.send(line),
            _ => io::stdout().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The queue to the thread that writes the lines.
struct Relay {
    /// Each line comes with a sender that is dropped once it is written.
    lines: SyncSender<(Vec<u8>, SyncSender<()>)>,
    backlog: Arc<Backlog>,
}

#[derive(Default)]
struct Backlog {
    /// The lines that are in the queue or being written.
    unwritten: AtomicUsize,
    /// Whether a wait for the relay has timed out since the last line was written. While this is set, no
    /// thread waits.
    is_stalled: AtomicBool,
    /// The lines that did not fit into the queue, and have not been reported.
    dropped: AtomicUsize,
}

impl Relay {
    fn start(mut output: impl Write + Send + 'static) -> io::Result<Relay> {
        let (lines, queue) = sync_channel(MAX_QUEUED_LINES);
        let relay = Relay { lines, backlog: Arc::default() };
        let backlog = Arc::clone(&relay.backlog);

        spawn_named(RELAY_THREAD, move || {
            for (line, _written) in queue {
                // There is nowhere to report a failure.
                let _ = output.write_all(&line);
                backlog.unwritten.fetch_sub(1, Ordering::Relaxed);
                backlog.is_stalled.store(false, Ordering::Relaxed);

                let dropped = backlog.dropped.swap(0, Ordering::Relaxed);
                if dropped > 0 {
                    tracing::warn!("dropped {dropped} log lines while standard output took no writes");
                }
            }
        })?;
        Ok(relay)
    }

    /// Queues a line. If the queue is half full and the output is not stalled, also waits until it is
    /// written.
    fn send(&self, line: &[u8]) {
        if let Some(written) = self.enqueue(line)
            && self.backlog.unwritten.load(Ordering::Relaxed) > BACKPRESSURE_LINES
            && !self.backlog.is_stalled.load(Ordering::Relaxed)
            && written.recv_timeout(WRITE_TIMEOUT) == Err(RecvTimeoutError::Timeout)
        {
            self.backlog.is_stalled.store(true, Ordering::Relaxed);
        }
    }

    /// Waits until all lines are written, for at most `limit` in all and [`FLUSH_TIMEOUT`] without progress.
    fn flush(&self, limit: Duration) {
        let started_at = Instant::now();
        // Other threads may keep logging, so only a new lowest count is progress.
        let mut fewest = usize::MAX;
        let mut progressed_at = started_at;
        while progressed_at.elapsed() < FLUSH_TIMEOUT && started_at.elapsed() < limit {
            let unwritten = self.backlog.unwritten.load(Ordering::Relaxed);
            if unwritten == 0 {
                return;
            }
            if unwritten < fewest {
                fewest = unwritten;
                progressed_at = Instant::now();
            }
            std::thread::sleep(FLUSH_POLL_INTERVAL);
        }
    }

    /// Queues a line, and returns a channel that closes once the line is written. If the queue is full, drops
    /// the line and returns `None`.
    fn enqueue(&self, line: &[u8]) -> Option<Receiver<()>> {
        let (written, until_written) = sync_channel(0);
        self.backlog.unwritten.fetch_add(1, Ordering::Relaxed);
        if self.lines.try_send((line.to_vec(), written)).is_err() {
            self.backlog.unwritten.fetch_sub(1, Ordering::Relaxed);
            self.backlog.dropped.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        Some(until_written)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn a_thread_waits_for_the_output_only_when_the_queue_is_half_full() {
        let (_reader, writer) = io::pipe().unwrap();
        let relay = Relay::start(writer).unwrap();
        let has_waited = || relay.backlog.is_stalled.load(Ordering::Relaxed);
        let more_than_a_pipe_holds = vec![b'x'; 4 << 20];

        relay.send(&more_than_a_pipe_holds);
        (1..BACKPRESSURE_LINES).for_each(|_| relay.send(b"line\n"));
        assert!(!has_waited());

        relay.send(b"line\n");
        assert!(has_waited());
    }

    #[test]
    fn a_flush_waits_as_long_as_a_slow_output_takes_lines() {
        struct Slow;
        impl Write for Slow {
            fn write(&mut self, line: &[u8]) -> io::Result<usize> {
                std::thread::sleep(FLUSH_TIMEOUT / 100);
                Ok(line.len())
            }

            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }

        let relay = Relay::start(Slow).unwrap();
        (0..120).for_each(|_| relay.send(b"line\n"));
        relay.flush(Duration::MAX);
        assert_eq!(relay.backlog.unwritten.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_blocked_output_holds_nobody_up_and_gets_the_oldest_lines_later() {
        let (mut reader, writer) = io::pipe().unwrap();
        let relay = Relay::start(writer).unwrap();
        let more_than_a_pipe_holds = "x".repeat(4 << 20);
        let lines: Vec<_> = (0..2 * MAX_QUEUED_LINES).map(|number| format!("{number}\n")).collect();

        relay.send(more_than_a_pipe_holds.as_bytes());
        // The thread has taken that line from the queue once it begins to write it.
        reader.read_exact(&mut [0]).unwrap();
        lines.iter().for_each(|line| relay.send(line.as_bytes()));
        assert_eq!(relay.backlog.dropped.load(Ordering::Relaxed), MAX_QUEUED_LINES);

        drop(relay);
        let written = io::read_to_string(reader).unwrap();
        assert_eq!(written.trim_start_matches('x'), lines[..MAX_QUEUED_LINES].concat());
    }
}
