//! Reads and prints the CSV of `--from-file` and `--export`. A row is `group,topic,partition,offset`, or
//! `topic,partition,offset` if only one group is selected.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};

use minikafka_client::{Offset, ResetTo, TopicPartition};
use minikafka_command::{printable_lines, read_text};

use crate::tool::{Stop, err};

/// The target of each partition, by group id.
type Plans = BTreeMap<String, BTreeMap<TopicPartition, ResetTo>>;

/// Reads the targets for `groups` from a file. Every row is either used, or named in a warning or an error.
/// `one_group` means that only one group is selected, so that rows may omit the group column.
pub(super) fn read(path: &str, groups: &[String], one_group: bool) -> Result<Plans, Stop> {
    let text = read_text(path).map_err(|error| Stop::Terse(format!("{path}: {error}")))?;
    let mut reader = csv::ReaderBuilder::new().has_headers(false).flexible(true).from_reader(text.as_bytes());

    let mut plans = Plans::new();
    let mut has_short_rows = false;
    let mut unselected = Vec::new();
    for row in reader.records() {
        let row = row.map_err(|error| Stop::Terse(format!("{path}: {error}")))?;
        let line = line_number(&text, &row);
        let invalid = || Stop::Terse(format!("{path}:{line}: expected [group,]topic,partition,offset"));

        // A fifth field is enough to show that the row is too long.
        let fields: Vec<&str> = row.iter().take(5).collect();
        let (group, topic, index, offset) = match fields[..] {
            [blank] if blank.trim().is_empty() => continue,
            [topic, index, offset] if one_group => (groups[0].as_str(), topic, index, offset),
            [group, topic, index, offset] => (group, topic, index, offset),
            _ => return Err(invalid()),
        };
        has_short_rows |= fields.len() == 3;
        let [topic, index, offset] = [topic, index, offset].map(|field| field.trim().trim_matches('"'));
        let (Ok(index), Ok(offset)) = (index.parse(), offset.parse()) else { return Err(invalid()) };

        // A group id may itself start or end with a space, so the exact spelling is tried first.
        let is_selected = |id: &&str| groups.iter().any(|selected| selected == id);
        let Some(group) = [group, group.trim()].into_iter().find(is_selected) else {
            unselected.push((line, group.to_owned()));
            continue;
        };
        let plan = plans.entry(group.to_owned()).or_default();
        if plan.insert((topic.to_owned(), index), ResetTo::Offset(Offset(offset))).is_some() {
            err(format_args!("WARN {path}:{line}: this row replaces an earlier one for {topic}-{index}"));
        }
    }

    // A four-column row for an unselected group is normally skipped with a warning. It is an error if other
    // rows have three columns, or if the only group got no rows at all, because it is then more likely to be
    // a malformed three-column row.
    let expects_short_rows = has_short_rows || (one_group && plans.is_empty());
    for (line, group) in unselected {
        let text = format!(
            "{path}:{line}: the row has four columns and is for the group {group:?}, which is not selected"
        );
        if expects_short_rows {
            return Err(Stop::Terse(format!("{text}; expected topic,partition,offset")));
        }
        err(format_args!("WARN {text}"));
    }
    Ok(plans)
}

/// The line of `text` on which a row starts.
fn line_number(text: &str, row: &csv::StringRecord) -> u64 {
    // The CSV reader reports the position at which the previous row ended. Add the empty lines that it
    // skipped between there and this row.
    let position = row.position().cloned().unwrap_or_else(csv::Position::new);
    let line_ends = text[position.byte() as usize..].bytes().take_while(|byte| b"\r\n".contains(byte));
    position.line() + line_ends.filter(|byte| *byte == b'\n').count() as u64
}

/// Prints rows of group, topic, partition and offset. `one_group` leaves out the group. Control
/// characters are escaped only at a terminal, so that redirected output can be read back.
pub(super) fn print(rows: &[(String, String, i32, Offset)], one_group: bool) {
    let mut text = String::new();
    for (group, topic, index, offset) in rows {
        // Quote an id with any character up to the comma in ASCII, which includes spaces and quotes.
        let is_plain = group.chars().all(|c| c > ',');
        let group = if is_plain { group.clone() } else { format!("\"{}\"", group.replace('"', "\"\"")) };
        text += &format!("{}{topic},{index},{offset}\n", if one_group { String::new() } else { group + "," });
    }
    let mut out = io::stdout();
    let text = if out.is_terminal() { printable_lines(&text) } else { text };
    let _ = out.write_all(text.as_bytes());
}
