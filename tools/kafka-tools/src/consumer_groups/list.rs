//! `--list`.

use minikafka_client::Admin;

use super::output::Table;
use super::selection::all_groups;
use crate::options::ParsedOptions;
use crate::tool::{Stop, out};

const STATES: &[&str] =
    &["PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling"];
const TYPES: &[&str] = &["Consumer", "Classic"];

pub(super) async fn list(admin: &Admin, args: &ParsedOptions) -> Result<(), Stop> {
    let (states, types) = (filter(args, "state", STATES)?, filter(args, "type", TYPES)?);
    let passes = |filter: &[&str], name: &str| filter.is_empty() || find(filter, name).is_some();
    let mut groups = all_groups(admin).await?;
    groups.retain(|group| passes(&states, &group.state) && passes(&types, &group.group_type));
    if !args.has("state") && !args.has("type") {
        groups.iter().for_each(|group| out(&group.id));
        return Ok(());
    }
    let mut table = Table::new(&groups);
    table.column(
        "GROUP",
        groups.iter().map(|group| group.id.chars().count()).fold(15, usize::max) + 10,
        |group| &group.id,
    );
    if args.has("type") {
        table.column("TYPE", 20, |group| find(TYPES, &group.group_type).unwrap_or("Unknown"));
    }
    if args.has("state") {
        table.column("STATE", 20, |group| &group.state);
    }
    table.print();
    Ok(())
}

fn find<'a>(names: &[&'a str], name: &str) -> Option<&'a str> {
    names.iter().copied().find(|known| known.eq_ignore_ascii_case(name.trim()))
}

fn filter<'a>(args: &ParsedOptions, option: &str, valid: &[&'a str]) -> Result<Vec<&'a str>, Stop> {
    let Some(text) = args.value(option)?.filter(|text| !text.is_empty()) else { return Ok(Vec::new()) };
    let invalid =
        || Stop::Usage(format!("Invalid {option} list '{text}'. Valid {option}s are: {}", valid.join(", ")));
    text.split(',').map(|name| find(valid, name).ok_or_else(invalid)).collect()
}
