//! Writes log lines to standard output, which is often a file on the same disk as the data.
//!
//! Most threads write their own lines, and so wait while that disk stalls. The threads that keep the node in the
//! cluster must not, or the stall would expire its session. They pass their lines to a thread of its own.

use std::cell::Cell;
use std::io::{self, Write};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use crate::threads::spawn_named;

/// A thread waits this long for its line, so that lines stay in order and precede an exit.
const WRITE_TIMEOUT: Duration = Duration::from_millis(200);
const MAX_QUEUED_LINES: usize = 1000;

thread_local! {
    static IS_RELAYED: Cell<bool> = const { Cell::new(false) };
}

static RELAY: LazyLock<io::Result<Relay>> = LazyLock::new(|| Relay::start(io::stdout()));

/// Lets the calling thread go on while the log takes no writes. Its lines are written later.
pub fn never_block_on_log() {
    IS_RELAYED.set(true);
}

/// Takes one complete line with each write.
pub(crate) struct LogOutput;

impl Write for LogOutput {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if IS_RELAYED.get()
            && let Ok(relay) = &*RELAY
        {
            relay.send(line);
        } else {
            io::stdout().write_all(line)?;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Relay {
    /// Each line comes with a sender that is dropped once it is written.
    lines: SyncSender<(Vec<u8>, SyncSender<()>)>,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    unwritten: AtomicUsize,
    /// The lines that did not fit into the queue, and have not been reported.
    dropped: AtomicUsize,
}

impl Relay {
    fn start(mut output: impl Write + Send + 'static) -> io::Result<Relay> {
        let (lines, queue) = sync_channel(MAX_QUEUED_LINES);
        let relay = Relay { lines, counts: Arc::default() };
        let counts = Arc::clone(&relay.counts);

        spawn_named("log-output", move || {
            for (line, _written) in queue {
                // There is nowhere to report a failure.
                let _ = output.write_all(&line);
                counts.unwritten.fetch_sub(1, Ordering::Relaxed);

                let dropped = counts.dropped.swap(0, Ordering::Relaxed);
                if dropped > 0 {
                    tracing::warn!("dropped {dropped} log lines while standard output took no writes");
                }
            }
        })?;
        Ok(relay)
    }

    fn send(&self, line: &[u8]) {
        let is_behind = self.counts.unwritten.fetch_add(1, Ordering::Relaxed) > 0;
        let (written, until_written) = sync_channel(0);

        if self.lines.try_send((line.to_vec(), written)).is_err() {
            self.counts.unwritten.fetch_sub(1, Ordering::Relaxed);
            self.counts.dropped.fetch_add(1, Ordering::Relaxed);
        } else if !is_behind {
            let _ = until_written.recv_timeout(WRITE_TIMEOUT);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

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
        assert_eq!(relay.counts.dropped.load(Ordering::Relaxed), MAX_QUEUED_LINES);

        drop(relay);
        let written = io::read_to_string(reader).unwrap();
        assert_eq!(written.trim_start_matches('x'), lines[..MAX_QUEUED_LINES].concat());
    }
}
