//! `minikafka cluster fetchers`: lists the fetcher threads of all brokers, after what limits each follower that is
//! behind.

use minikafka_command::{Failure, Outcome, Output, print_line, printable};
use minikafka_explain::{FetcherList, ListedThread};
use minikafka_report::ByteRate;

use super::diagnostics;
use crate::args::ClusterFetchers;
use crate::table::Table;

const HEADER: [&str; 15] = [
    "FOLLOWER",
    "LEADER",
    "THREAD",
    "PARTITIONS",
    "LAG",
    "RATE",
    "RTT",
    "IDLE",
    "TRIP",
    "READ",
    "RECEIVE",
    "APPEND",
    "THROTTLE",
    "BACKOFF",
    "CPU",
];

pub(crate) fn fetchers(args: &ClusterFetchers) -> Outcome {
    let response = diagnostics::query(&args.target, "fetchers", &[])?;
    let list: FetcherList = serde_json::from_value(response).map_err(Failure::error)?;
    if args.output == Output::Json {
        return print_line(&serde_json::to_string(&list).map_err(Failure::error)?);
    }

    let mut sections = vec![opening(&list)];
    if !list.threads.is_empty() {
        sections.push(threads_table(&list.threads));
    }
    if list.threads.iter().any(|thread| thread.figures.shares.unknown > 0) {
        sections.push(
            "?: The leader has not reported its part of the wait. Release 0.8.0 never does.".to_owned(),
        );
    }
    if args.verbose && !list.threads.is_empty() {
        sections.push(partitions_table(&list.threads));
    }
    print_line(&sections.join("\n\n"))
}

/// The followers that are behind, and the brokers of which nothing is known.
fn opening(list: &FetcherList) -> String {
    let mut lines = Vec::new();
    for follower in &list.behind {
        lines.push(printable(&follower.text));
        lines.extend(follower.command.iter().map(|command| format!("  {command}")));
    }
    lines.extend(list.unreported.iter().map(|reason| format!("Not checked: {}", printable(reason))));

    if list.behind.is_empty() {
        let summary = match (list.unreported.is_empty(), list.threads.is_empty()) {
            (true, true) => "No broker follows a partition, so no fetcher thread runs.",
            (true, false) => "No follower is behind.",
            (false, _) => "Among the other brokers, no follower is known to be behind.",
        };
        lines.push(summary.to_owned());
    }
    lines.join("\n")
}

fn threads_table(threads: &[ListedThread]) -> String {
    let mut table = Table::new(HEADER);
    threads.iter().for_each(|thread| table.add_row(row(thread)));
    table.render()
}

/// Returns a thread's cells in the order of [`HEADER`].
fn row(thread: &ListedThread) -> [String; HEADER.len()] {
    let figures = thread.figures;
    let shares = figures.shares;
    let percent = |share: u8| format!("{share}%");
    // The unknown share may belong to any wait.
    let wait = |share: u8| match (share, shares.unknown) {
        (_, 0) => percent(share),
        (0, _) => "?".to_owned(),
        _ => format!("{share}%+?"),
    };
    [
        thread.follower.to_string(),
        thread.leader.to_string(),
        thread.index.to_string(),
        thread.partitions.len().to_string(),
        thread.lag.to_string(),
        ByteRate(figures.bytes_per_s).to_string(),
        figures.round_trip_us.map_or_else(|| "-".to_owned(), |us| format!("{:.1} ms", us as f64 / 1000.0)),
        wait(shares.idle),
        wait(shares.round_trip),
        wait(shares.leader_read),
        wait(shares.receiving),
        percent(shares.appending),
        wait(shares.throttled),
        percent(shares.backing_off),
        figures.cpu_percent.map_or_else(|| "-".to_owned(), percent),
    ]
}

fn partitions_table(threads: &[ListedThread]) -> String {
    let mut table = Table::new(["FOLLOWER", "LEADER", "THREAD", "PARTITION", "LAG"]);
    for thread in threads {
        for partition in &thread.partitions {
            table.add_row([
                thread.follower.to_string(),
                thread.leader.to_string(),
                thread.index.to_string(),
                format!("{}-{}", partition.topic, partition.partition),
                partition.lag.to_string(),
            ]);
        }
    }
    table.render()
}
