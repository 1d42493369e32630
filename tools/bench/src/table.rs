//! A result table, for the terminal or for Markdown.

use std::fmt::Display;

pub(crate) struct Table {
    pub(crate) header: Vec<&'static str>,
    pub(crate) rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn text(&self) -> String {
        comfy_table::Table::new()
            .load_style(comfy_table::presets::NOTHING)
            .set_header(&self.header)
            .add_rows(&self.rows)
            .trim_fmt()
    }

    pub(crate) fn markdown(&self) -> String {
        let rows: String = self.rows.iter().map(|row| format!("| {} |\n", row.join(" | "))).collect();
        format!("| {} |\n|{}\n{rows}", self.header.join(" | "), "---|".repeat(self.header.len()))
    }
}

/// Formats a figure with `digits` decimals, or a dash if it was not measured.
pub(crate) fn optional(figure: Option<impl Display>, digits: usize) -> String {
    figure.map_or_else(|| "-".to_owned(), |figure| format!("{figure:.digits$}"))
}
