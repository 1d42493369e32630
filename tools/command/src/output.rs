//! Writes to standard output and standard error. A closed pipe is not an error.
//!
//! Control characters are escaped here, because messages quote untrusted names and values.

use std::io::{self, Write};

use minikafka_model::text::printable_lines;

use crate::failure::{Failure, Outcome};

/// Converts the result of a write to standard output. A closed pipe is not a failure.
pub fn written(result: io::Result<()>) -> Outcome<Written> {
    match result {
        Ok(()) => Ok(Written::Yes),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(Written::Closed),
        Err(error) => Err(Failure::error(format!("standard output: {error}"))),
    }
}

/// Whether standard output is still open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Written {
    /// The output was written.
    Yes,
    /// The reader closed the pipe, so the command should exit quietly.
    Closed,
}

/// Prints text with one trailing newline to standard output.
pub fn print_line(text: &str) -> Outcome {
    let mut out = io::stdout().lock();
    written(writeln!(out, "{}", printable_lines(text.trim_end_matches('\n'))).and_then(|()| out.flush()))
        .map(|_| ())
}

/// Like `eprintln!`, but escapes control characters, and ignores a closed pipe or a full disk instead of panicking.
#[macro_export]
macro_rules! errln {
    ($($arguments:tt)*) => {{
        let _ = ::std::io::Write::write_fmt(
            &mut ::std::io::stderr().lock(),
            format_args!("{}\n", $crate::printable_lines(&format!($($arguments)*))),
        );
    }};
}
