//! The tables and error lines of `kafka-consumer-groups.sh` and `kafka-share-groups.sh`.

use std::fmt::Display;

use minikafka_client::Error;

use crate::java::Exception;
use crate::tool::out;

/// A table that is built column by column.
pub(super) struct Table<'a, T> {
    rows: &'a [T],
    /// The padded cells of each line, starting with the titles.
    lines: Vec<Vec<String>>,
}

impl<'a, T> Table<'a, T> {
    pub(super) fn new(rows: &'a [T]) -> Self {
        Table { rows, lines: vec![Vec::new(); rows.len() + 1] }
    }

    /// Adds a column that is padded to `width` or to its longest value. Width 0 disables padding.
    pub(super) fn column<C: ToString>(&mut self, title: &str, width: usize, cell: impl Fn(&'a T) -> C) {
        let cells: Vec<String> = self.rows.iter().map(|row| cell(row).to_string()).collect();
        let lengths = cells.iter().map(|cell| cell.chars().count());
        let width = if width == 0 { 0 } else { lengths.fold(width, usize::max) };
        for (line, text) in self.lines.iter_mut().zip([title.to_owned()].into_iter().chain(cells)) {
            line.push(format!("{text:<width$}"));
        }
    }

    pub(super) fn print(&self) {
        self.lines.iter().for_each(|line| out(line.join(" ")));
    }
}

/// Formats a cell, with `-` for a missing or empty value.
pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).filter(|text| !text.is_empty()).unwrap_or_else(|| "-".to_owned())
}

/// Prints an error after an empty line. As in Kafka, it goes to standard output.
pub(super) fn print_error(text: impl Display) {
    out("");
    out(format_args!("Error: {text}"));
}

/// Returns a function that converts the error of the named admin call to Java's `ExecutionException`.
pub(super) fn failed(call: &str) -> impl Fn(Error) -> Exception {
    move |error| Exception::of_call(call, &error).in_a_future()
}
