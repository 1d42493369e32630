//! The parts that every tool needs: output, argument checks, error reports and exit codes.

use std::fmt::Display;
use std::io::{self, Write};

use minikafka_command::{Failure, Kind, errln, printable_lines};

use crate::cause;
use crate::java::Exception;
use crate::options::{Opt, ParsedOptions};

/// The Kafka version whose tools are imitated, as printed by `--version`.
pub(crate) const VERSION: &str = "4.4.0";

pub(crate) const NO_METRICS: &str = "WARN --print-metrics has no effect: those metrics are the Java client's";

/// Why a tool exits early.
#[derive(Debug)]
pub(crate) enum Stop {
    /// Exit with this code and no further output.
    Exit(u8),
    /// Invalid arguments: print the reason and the option table.
    Usage(String),
    /// Print this message, without an exception or the option table.
    Terse(String),
    /// Print this exception.
    Thrown(Exception),
    /// Print an exception and its cause.
    Caused(Exception, Exception),
}

impl From<Exception> for Stop {
    fn from(exception: Exception) -> Stop {
        Stop::Thrown(exception)
    }
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Stop {
        if failure.kind() == Kind::TimedOut {
            cause::record_timeout();
        }
        Stop::Terse(failure.message().to_owned())
    }
}

/// Prints one line to standard output. Escapes control characters, except for the tabs that separate columns.
pub(crate) fn out(line: impl Display) {
    out_lines(line.to_string().replace('\n', r"\n"));
}

/// Like [`out`], but keeps line breaks. Use it only where they come from the tool, not from a name or value.
pub(crate) fn out_lines(text: impl Display) {
    let _ = writeln!(io::stdout().lock(), "{}", printable_lines(&text.to_string()));
}

/// Prints to standard error, with control characters escaped.
pub(crate) fn err(text: impl Display) {
    errln!("{text}");
}

/// Prints rows whose cells are padded and followed by a tab.
pub(crate) fn print_table<const N: usize>(rows: &[[String; N]]) {
    let widths: Vec<usize> =
        (0..N).map(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0)).collect();
    for row in rows {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}\t"));
        out(cells.collect::<String>());
    }
}

/// Parses the arguments, runs `body` and reports errors in the format that most tools use.
pub(crate) fn run_tool(
    table: &'static [Opt],
    about: &str,
    arguments: &[String],
    body: impl FnOnce(&ParsedOptions) -> Result<(), Stop>,
) -> u8 {
    let args = match ParsedOptions::read(table, arguments) {
        Ok(args) => args,
        Err(exception) => {
            print_exception(&exception, None);
            return 1;
        }
    };
    finish(&args, help_or_version(&args, about).and_then(|()| body(&args)))
}

/// Like [`run_tool`], but reports errors as Kafka's consumer tools do: an unknown option prints the option
/// table, and an exception is printed as `Exception in thread "main" ...`.
pub(crate) fn run_consumer_tool(
    table: &'static [Opt],
    about: &str,
    arguments: &[String],
    body: impl FnOnce(&ParsedOptions) -> Result<(), Stop>,
) -> u8 {
    let args = match ParsedOptions::read(table, arguments) {
        Ok(args) => args,
        Err(exception) => {
            let nothing = ParsedOptions::read(table, &[]).expect("no arguments are fine");
            return finish(&nothing, Err(Stop::Usage(exception.message().to_owned())));
        }
    };
    let result = help_or_version(&args, about).and_then(|()| body(&args)).map_err(|stop| match stop {
        Stop::Thrown(exception) | Stop::Caused(exception, _) => {
            err(format_args!("Exception in thread \"main\" {exception}"));
            Stop::Exit(1)
        }
        other => other,
    });
    finish(&args, result)
}

/// Returns the values of `--new` or of its deprecated name `--old`. Prints a warning if `--old` is used.
pub(crate) fn renamed<'a>(args: &'a ParsedOptions, old: &str, new: &str) -> Result<Vec<&'a str>, Stop> {
    if args.has(new) && args.has(old) {
        return Err(Stop::Usage(format!("Options --{old} and --{new} cannot be specified together.")));
    }
    if args.has(old) {
        out(format_args!(
            "Option --{old} is deprecated and will be removed in a future version. Use --{new} instead."
        ));
    }
    Ok(args.values(new).into_iter().chain(args.values(old)).collect())
}

/// Handles `--help`, `--version` and an empty command line.
pub(crate) fn help_or_version(args: &ParsedOptions, about: &str) -> Result<(), Stop> {
    if args.is_empty || args.has("help") {
        return Err(Stop::Usage(about.to_owned()));
    }
    if args.has("version") {
        out(VERSION);
        return Err(Stop::Exit(0));
    }
    Ok(())
}

/// Prints why the tool has stopped, if it failed, and returns the exit code.
pub(crate) fn finish(args: &ParsedOptions, result: Result<(), Stop>) -> u8 {
    match result {
        Ok(()) => return 0,
        Err(Stop::Exit(code)) => return code,
        Err(Stop::Usage(reason)) => {
            err(reason);
            let _ = io::stderr().write_all(args.table().as_bytes());
        }
        Err(Stop::Terse(line)) => err(line),
        Err(Stop::Thrown(exception)) => print_exception(&exception, None),
        Err(Stop::Caused(exception, cause)) => print_exception(&exception, Some(&cause)),
    }
    1
}

/// Fails if `option` is combined with any of `others`.
pub(crate) fn check_conflicts(args: &ParsedOptions, option: &str, others: &[&str]) -> Result<(), Stop> {
    if !args.has(option) {
        return Ok(());
    }
    match others.iter().find(|other| args.has(other)) {
        Some(other) => {
            Err(Stop::Usage(format!("Option \"[{option}]\" can't be used with option \"[{other}]\"")))
        }
        None => Ok(()),
    }
}

/// Fails if any of the options is missing.
pub(crate) fn require(args: &ParsedOptions, options: &[&str]) -> Result<(), Stop> {
    match options.iter().find(|option| !args.has(option)) {
        Some(missing) => Err(Stop::Usage(format!("Missing required argument \"[{missing}]\""))),
        None => Ok(()),
    }
}

/// Prints an unexpected exception: its message, the exception and its cause.
pub(crate) fn print_exception(exception: &Exception, cause: Option<&Exception>) {
    err(exception.message());
    err(exception);
    if let Some(cause) = cause {
        err(format_args!("Caused by: {cause}"));
    }
    err("");
}
