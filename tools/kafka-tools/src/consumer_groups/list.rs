//! The `--list` action of `kafka-consumer-groups.sh`: prints the ids of the consumer groups, one per line.
//!
//! `--state` and `--type` each add a column. With a value, such as `--state Stable,Empty`, they also select groups.

use minikafka_client::Admin;

use super::output::Table;
use super::selection::all_groups;
use crate::options::ParsedOptions;
use crate::tool::{Stop, out};

const STATES: &[&str] =
    &["PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling"];
const TYPES: &[&str] = &["Consumer", "Classic"];

/// The GROUP column's width is the longest id's length, but at least this, plus [`GROUP_PADDING`].
const MIN_GROUP_WIDTH: usize = 15;
const GROUP_PADDING: usize = 10;
const TYPE_WIDTH: usize = 20;
const STATE_WIDTH: usize = 20;

/// Prints the groups that `--state` and `--type` select: as a table if either is given, and otherwise as plain ids.
pub(super) async fn list(admin: &Admin, args: &ParsedOptions) -> Result<(), Stop> {
    let states = parse_selection(args, "state", STATES)?;
    let types = parse_selection(args, "type", TYPES)?;
    let mut groups = all_groups(admin).await?;
    groups.retain(|group| is_selected(&states, &group.state) && is_selected(&types, &group.group_type));

    if !args.has("state") && !args.has("type") {
        groups.iter().for_each(|group| out(&group.id));
        return Ok(());
    }

    let id_width = groups.iter().map(|group| group.id.chars().count()).fold(MIN_GROUP_WIDTH, usize::max);
    let mut table = Table::new(&groups);
    table.column("GROUP", id_width + GROUP_PADDING, |group| &group.id);
    if args.has("type") {
        table.column("TYPE", TYPE_WIDTH, |group| find_name(TYPES, &group.group_type).unwrap_or("Unknown"));
    }
    if args.has("state") {
        table.column("STATE", STATE_WIDTH, |group| &group.state);
    }
    table.print();
    Ok(())
}

/// Whether a selection includes a state or type. An empty selection includes all of them.
fn is_selected(selection: &[&str], name: &str) -> bool {
    selection.is_empty() || find_name(selection, name).is_some()
}

/// Returns the entry of `names` that equals `name`, ignoring case and surrounding whitespace.
fn find_name<'a>(names: &[&'a str], name: &str) -> Option<&'a str> {
    names.iter().copied().find(|known| known.eq_ignore_ascii_case(name.trim()))
}

/// Parses an option's comma-separated list of `valid` names. The result is empty if the option has no value.
fn parse_selection<'a>(args: &ParsedOptions, option: &str, valid: &[&'a str]) -> Result<Vec<&'a str>, Stop> {
    let Some(text) = args.value(option)?.filter(|text| !text.is_empty()) else { return Ok(Vec::new()) };
    let invalid =
        || Stop::Usage(format!("Invalid {option} list '{text}'. Valid {option}s are: {}", valid.join(", ")));
    text.split(',').map(|name| find_name(valid, name).ok_or_else(invalid)).collect()
}
