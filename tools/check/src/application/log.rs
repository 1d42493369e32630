//! Collects what the application prints, interleaved with the check's notes on each step of the scenario.

use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use regex::Regex;
use tokio::io::{AsyncRead, AsyncReadExt};

/// How much is kept of each part of the log: before the fault, right after it, and at the end.
const PART_BYTES: usize = 1 << 20;
const EXCERPT_LINES: usize = 15;
const MAX_LINE_CHARS: usize = 300;
/// The prefix of the lines that the check itself adds.
const NOTE: &str = "[minikafka]";

static COLOUR: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\x1b\[[0-9;]*m").expect("it is valid"));
static TROUBLE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("(?i-u)error|exception|traceback|fatal|panic").expect("it is valid"));

/// The application's standard output and error, limited in size. Clones share the content.
#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Parts>>);

#[derive(Default)]
struct Parts {
    /// The last bytes before the fault.
    before_fault: Vec<u8>,
    /// The first bytes after the fault. `None` until the fault.
    after_fault: Option<Vec<u8>>,
    /// How many bytes were dropped before `end`.
    omitted: usize,
    /// The most recent bytes that are in neither of the other parts.
    end: VecDeque<u8>,
    /// Whether the last line is still incomplete.
    is_in_line: bool,
}

/// Converts output to text without colour codes.
fn plain(bytes: &[u8]) -> String {
    COLOUR.replace_all(&String::from_utf8_lossy(bytes), "").into_owned()
}

fn lines(text: &str) -> Vec<&str> {
    text.lines().filter(|line| !line.trim().is_empty()).collect()
}

fn excerpt(lines: &[&str]) -> Vec<String> {
    let shorten = |line: &&str| line.replace('\t', "    ").chars().take(MAX_LINE_CHARS).collect();
    lines.iter().take(EXCERPT_LINES).map(shorten).collect()
}

impl Log {
    /// Adds a message of the check, on a line of its own.
    pub(crate) fn note(&self, text: &str) {
        let newline = if self.0.lock().is_in_line { "\n" } else { "" };
        self.append(format!("{newline}{NOTE} {text}\n").as_bytes());
    }

    /// Marks the start of the first fault. The output just before and after it is kept, however much follows.
    pub(crate) fn mark_fault(&self) {
        let parts = &mut *self.0.lock();
        if parts.after_fault.is_none() {
            parts.before_fault = std::mem::take(&mut parts.end).into();
            parts.after_fault = Some(Vec::new());
            parts.omitted = 0;
        }
    }

    pub(super) fn append(&self, bytes: &[u8]) {
        let parts = &mut *self.0.lock();
        parts.is_in_line = !bytes.ends_with(b"\n");
        if let Some(after_fault) = parts.after_fault.as_mut().filter(|it| it.len() < PART_BYTES) {
            return after_fault.extend(bytes);
        }
        parts.end.extend(bytes);
        let excess = parts.end.len().saturating_sub(PART_BYTES);
        parts.end.drain(..excess);
        parts.omitted += excess;
    }

    pub(super) async fn copy_from(self, mut pipe: impl AsyncRead + Unpin) {
        let mut buffer = vec![0; 8192];
        while let Ok(length @ 1..) = pipe.read(&mut buffer).await {
            self.append(&buffer[..length]);
        }
    }

    pub(crate) fn text(&self) -> String {
        let Parts { before_fault, after_fault, omitted, end, .. } = &mut *self.0.lock();
        let gap = if *omitted > 0 { format!("\n{NOTE} {omitted} bytes omitted\n") } else { String::new() };
        let after_fault = after_fault.as_deref().unwrap_or_default();
        plain(&[&before_fault[..], after_fault, gap.as_bytes(), end.make_contiguous()].concat())
    }

    /// The last few lines.
    pub(crate) fn tail(&self) -> Vec<String> {
        let text = self.text();
        let lines = lines(&text);
        excerpt(&lines[lines.len().saturating_sub(EXCERPT_LINES)..])
    }

    /// Returns a few lines from just before the first error message after the fault, or else from the fault.
    pub(crate) fn at_fault(&self) -> Vec<String> {
        let text = plain(self.0.lock().after_fault.as_deref().unwrap_or_default());
        let lines = lines(&text);
        let trouble = lines.iter().position(|it| !it.starts_with(NOTE) && TROUBLE.is_match(it));
        excerpt(&lines[trouble.unwrap_or(0).saturating_sub(1)..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verbose_application_keeps_its_lines_from_the_fault_without_colours() {
        let log = Log::default();
        let chatter = format!("{}\n", "x".repeat(8000));
        log.append(b"an early error\n");
        log.mark_fault();
        (0..20).for_each(|_| log.append(chatter.as_bytes()));
        log.append(b"\x1b[1;31mERROR\x1b[0m the consumer has stopped\n");
        (0..500).for_each(|_| log.append(chatter.as_bytes()));
        log.append(b"the end");
        assert_eq!(log.at_fault()[1], "ERROR the consumer has stopped");
        assert_eq!(log.tail().pop().unwrap(), "the end");
        let text = log.text();
        assert!(
            text.starts_with("an early") && text.contains("bytes omitted") && text.len() < 3 * PART_BYTES
        );
    }
}
