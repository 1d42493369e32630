//! The `--describe` action of `kafka-consumer-groups.sh`: prints each group's offsets and lag, its members,
//! or its state. In each call of `Table::column`, the number after the title is the column's minimum width.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use minikafka_client::{Admin, GroupDescription, GroupProtocol, PartitionLag, TopicPartition};

use super::output::{Table, failed, or_dash};
use super::selection;
use crate::options::ParsedOptions;
use crate::tool::{Stop, err, out};

pub(super) async fn describe(admin: &Admin, args: &ParsedOptions) -> Result<(), Stop> {
    if ["members", "offsets", "state"].iter().filter(|view| args.has(view)).count() > 1 {
        return Err(Stop::Usage(
            "Option [describe] takes at most one of these options: [members], [offsets], [state]".to_owned(),
        ));
    }
    if args.value("state")?.is_some() {
        return Err(Stop::Usage("Option [describe] does not take a value for [state]".to_owned()));
    }

    let verbose = args.has("verbose");
    for id in selection::groups(admin, args).await? {
        let group = selection::consumer_group(admin.describe_group(&id).await)?;
        match group.state.as_str() {
            "Empty" => err(format_args!("\nConsumer group '{id}' has no active members.")),
            "Stable" => {}
            _ => err(format_args!("\nWarning: Consumer group '{id}' is rebalancing.")),
        }

        if args.has("members") {
            members(&group, verbose);
        } else if args.has("state") {
            state(&group, verbose);
        } else {
            let lag = admin.group_lag(&group).await.map_err(failed("listConsumerGroupOffsets"))?;
            offsets(&group, lag.partitions, verbose);
            // The table is printed even if the lookup of some end offsets timed out.
            if let Some(error) = lag.timeout {
                return Err(failed("listOffsets")(error).into());
            }
        }
    }
    Ok(())
}

/// Prints the offsets, lag and owner of each partition. Members with the most partitions come first.
fn offsets(group: &GroupDescription, mut rows: Vec<PartitionLag>, verbose: bool) {
    if rows.is_empty() {
        return;
    }
    let owner =
        |row: &PartitionLag| group.members.iter().find(|member| Some(&member.id) == row.member_id.as_ref());
    rows.sort_by_cached_key(|row| Reverse(owner(row).map(|member| (member.assignment.len(), &member.id))));
    let mut table = Table::new(&rows);
    table.column("GROUP", 15, |_| &group.id);
    table.column("TOPIC", 15, |row| &row.topic);
    table.column("PARTITION", 10, |row| row.partition);
    if verbose {
        table
            .column("LEADER-EPOCH", 15, |row| or_dash(row.committed.as_ref().and_then(|it| it.leader_epoch)));
    }
    table.column("CURRENT-OFFSET", 15, |row| or_dash(row.committed.as_ref().map(|it| it.offset)));
    table.column("LOG-END-OFFSET", 15, |row| or_dash(row.end_offset));
    table.column("LAG", 15, |row| or_dash(row.lag()));
    table.column("CONSUMER-ID", 15, |row| or_dash(row.member_id.as_ref()));
    table.column("HOST", 15, |row| or_dash(owner(row).map(|member| &member.host)));
    table.column("CLIENT-ID", 0, |row| or_dash(owner(row).map(|member| &member.client_id)));
    out("");
    table.print();
}

/// Prints a row for each member. `verbose` adds the epochs and the assignments.
fn members(group: &GroupDescription, verbose: bool) {
    let mut table = Table::new(&group.members);
    table.column("GROUP", 15, |_| &group.id);
    table.column("CONSUMER-ID", 15, |member| &member.id);
    if group.members.iter().any(|member| member.instance_id.is_some()) {
        table.column("GROUP-INSTANCE-ID", 17, |member| member.instance_id.as_deref().unwrap_or_default());
    }
    table.column("HOST", 15, |member| &member.host);
    table.column("CLIENT-ID", 15, |member| &member.client_id);
    table.column("#PARTITIONS", if verbose { 15 } else { 16 }, |member| member.assignment.len());
    if verbose {
        table.column("CURRENT-EPOCH", 15, |member| or_dash(member.epoch));
        table.column("CURRENT-ASSIGNMENT", 20, |member| or_dash(Some(assignment(&member.assignment))));
        table.column("TARGET-EPOCH", 15, |_| or_dash(group.target_epoch));
        table.column("TARGET-ASSIGNMENT", 20, |member| {
            or_dash(member.target_assignment.as_ref().map(assignment))
        });
        if group.members.windows(2).any(|pair| pair[0].protocol != pair[1].protocol) {
            table.column("UPGRADED", 0, |member| member.protocol == GroupProtocol::Consumer);
        }
    }
    out("");
    table.print();
}

/// Formats partitions as `a:0,1;b:2`.
pub(super) fn assignment(partitions: &BTreeSet<TopicPartition>) -> String {
    let topic = |partitions: &[&TopicPartition]| {
        let indexes: Vec<String> = partitions.iter().map(|(_, index)| index.to_string()).collect();
        format!("{}:{}", partitions[0].0, indexes.join(","))
    };
    Vec::from_iter(partitions)
        .chunk_by(|one, other| one.0 == other.0)
        .map(topic)
        .collect::<Vec<_>>()
        .join(";")
}

/// Prints one row with the group's coordinator, assignor and state.
fn state(group: &GroupDescription, verbose: bool) {
    let mut table = Table::new(std::slice::from_ref(group));
    table.column("GROUP", 15, |group| &group.id);
    table.column("COORDINATOR (ID)", 25, |group| {
        format!("{}  ({})", group.coordinator.address, group.coordinator.id)
    });
    table.column("ASSIGNMENT-STRATEGY", 20, |group| or_dash(Some(&group.assignor)));
    table.column("STATE", 20, |group| &group.state);
    if verbose {
        table.column("GROUP-EPOCH", 15, |group| or_dash(group.epoch));
        table.column("TARGET-ASSIGNMENT-EPOCH", 25, |group| or_dash(group.target_epoch));
    }
    table.column("#MEMBERS", 0, |group| group.members.len());
    out("");
    table.print();
}
