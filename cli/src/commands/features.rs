//! `minikafka features`: shows and changes the finalized feature levels.

use std::time::Duration;

use minikafka_client::{Client, Error, FeatureChange, FeatureUpdate, OfferedVersions};
use minikafka_command::{Failure, Kind, Outcome, Output, connect, print_line, run};
use minikafka_model::error_text::is_level_not_reported;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::args::Features;
use crate::table::Table;

const MINIKAFKA_VERSION: &str = "minikafka.version";
/// How long to retry an update that the controller refuses because it does not know a node's supported
/// levels. A controller that has just become active learns them from the next heartbeat of each running
/// broker, which arrives within this time.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// Updates the given levels, or lists all levels if none are given.
pub(crate) fn features(args: &Features) -> Outcome {
    run(async {
        let client = connect(&args.connection, &[]).await?;
        if !args.levels.is_empty() {
            return update_levels(args, &client).await;
        }
        let offers = client.admin().api_versions().await?;
        let offered = offers.into_iter().find_map(|(_, offered)| offered.ok());
        let offered = offered.ok_or_else(|| Failure::of(Kind::CannotConnect, "no broker responded"))?;
        print_line(&match args.connection.output {
            Output::Table => table(&offered),
            Output::Json => to_json(&offered).to_string(),
        })
    })
}

/// Whether the controller refused the update because it does not know yet which levels a node supports.
fn is_node_level_unknown(error: &Error) -> bool {
    let Error::Broker { error: refusal, .. } = error else { return false };
    refusal.message.as_deref().is_some_and(is_level_not_reported)
}

/// Updates the feature levels, and prints the result.
async fn update_levels(args: &Features, client: &Client) -> Outcome {
    let change = if args.downgrade { FeatureChange::SafeDowngrade } else { FeatureChange::Upgrade };
    let updates: Vec<FeatureUpdate> = args
        .levels
        .iter()
        .map(|(name, level)| FeatureUpdate { name: name.clone(), level: *level, change })
        .collect();

    let deadline =
        Instant::now() + args.connection.timeout.map_or(REPORT_TIMEOUT, |it| it.min(REPORT_TIMEOUT));
    while let Err(error) = client.admin().update_features(&updates, args.validate_only).await {
        if !is_node_level_unknown(&error) || Instant::now() >= deadline {
            return Err(error.into());
        }
        sleep(RETRY_BACKOFF).await;
    }

    let mut levels = args.levels.clone();
    for (name, level) in levels.iter_mut().filter(|(name, _)| name == MINIKAFKA_VERSION) {
        // A cluster that is already above the requested level stays there, so print the higher of the two.
        let offers = client.admin().api_versions().await.into_iter().flatten();
        *level = offers
            .filter_map(|(_, offered)| offered.ok()?.features.get(name).copied())
            .fold(*level, i16::max);
    }
    match args.connection.output {
        Output::Table => {
            let word = if args.validate_only { "could be" } else { "is" };
            let lines = levels.iter().map(|(name, level)| format!("{name} {word} at level {level}"));
            print_line(&lines.collect::<Vec<String>>().join("\n"))
        }
        Output::Json => {
            let levels: Vec<Value> =
                levels.iter().map(|(name, level)| json!({"name": name, "level": level})).collect();
            print_line(&json!({"schema": 1, "features": levels, "changed": !args.validate_only}).to_string())
        }
    }
}

fn table(offered: &OfferedVersions) -> String {
    let mut table = Table::new(["FEATURE", "LEVEL", "SUPPORTED"]);
    for (name, (min, max)) in &offered.supported_features {
        let level = offered.features.get(name).copied().unwrap_or(0);
        table.add_row([name.clone(), level.to_string(), format!("{min} to {max}")]);
    }
    table.render()
}

fn to_json(offered: &OfferedVersions) -> Value {
    let features: Vec<Value> = offered
        .supported_features
        .iter()
        .map(|(name, (min, max))| {
            json!({
                "name": name,
                "level": offered.features.get(name).copied().unwrap_or(0),
                "min": min,
                "max": max,
            })
        })
        .collect();
    json!({"schema": 1, "features": features, "epoch": offered.features_epoch})
}
