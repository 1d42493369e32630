//! The tables that commands print.

use comfy_table::presets;
use minikafka_command::printable;

/// A table without borders. Each cell stays on one line, even if its text has line breaks.
pub(crate) struct Table(comfy_table::Table);

impl Table {
    pub(crate) fn new<'a>(header: impl IntoIterator<Item = &'a str>) -> Table {
        let mut table = comfy_table::Table::new();
        table.load_style(presets::NOTHING).set_header(header);
        Table(table)
    }

    pub(crate) fn add_row(&mut self, cells: impl IntoIterator<Item = impl ToString>) {
        self.0.add_row(cells.into_iter().map(|cell| printable(&cell.to_string())));
    }

    /// Returns the text, without trailing spaces.
    pub(crate) fn render(&self) -> String {
        self.0.trim_fmt()
    }
}
