//! `minikafka configs`: describes and changes topic and broker configs.

use minikafka_client::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
use minikafka_command::{Connection, Failure, Outcome, Output, connect, key_and_value, print_line, run};
use minikafka_model::BrokerId;
use minikafka_model::config::redacted;
use serde_json::{Value, json};

use super::{config_refusal, fetcher_steps, warnings};
use crate::args::{ConfigEntity, Configs, ConfigsDescribe};
use crate::table::Table;

/// Runs `configs describe`, `configs set` or `configs unset`.
pub(crate) fn configs(args: &Configs) -> Outcome {
    run(async {
        match args {
            Configs::Describe(args) => describe(args).await,
            Configs::Set(args) => {
                let (resource, values) = resource(&args.entity, &args.values)?;
                // A malformed argument may hold a secret, so it is identified by its position.
                let set = values.iter().zip(1..).map(|(text, number)| match key_and_value(text) {
                    Ok((key, value)) => Ok((key, ConfigChange::Set(value))),
                    Err(error) => Err(Failure::usage(format!(
                        "config {number} of {} is invalid: {error}",
                        values.len()
                    ))),
                });
                let set = set.collect::<Outcome<Vec<_>>>()?;
                change(resource, &set, args.validate_only, &args.connection).await
            }
            Configs::Unset(args) => {
                let (resource, keys) = resource(&args.entity, &args.keys)?;
                let unset = keys.iter().map(|key| (key.clone(), ConfigChange::Unset));
                change(resource, &unset.collect::<Vec<_>>(), args.validate_only, &args.connection).await
            }
        }
    })
}

/// Returns the resource and the remaining arguments. If no flag selects one, the first argument is a topic.
fn resource<'a>(entity: &ConfigEntity, words: &'a [String]) -> Outcome<(ConfigResource, &'a [String])> {
    Ok(match (&entity.topic, entity.broker, words) {
        (Some(topic), ..) => (ConfigResource::Topic(topic.clone()), words),
        (_, Some(broker), _) => (ConfigResource::Broker(BrokerId(broker)), words),
        _ if entity.all_brokers => (ConfigResource::ClusterDefault, words),
        (.., [topic, rest @ ..]) if !topic.contains(['=', ':']) => {
            (ConfigResource::Topic(topic.clone()), rest)
        }
        _ => return Err(Failure::usage("one of TOPIC, --topic, --broker or --all-brokers is required")),
    })
}

fn source(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::Topic => "topic",
        ConfigSource::DynamicBroker => "broker, while it runs",
        ConfigSource::DynamicDefaultBroker => "all brokers, while they run",
        ConfigSource::StaticBroker => "the broker's file",
        ConfigSource::Default => "built in",
        ConfigSource::BrokerLogger => "the log level in force",
        _ => "something newer",
    }
}

fn cell(value: Option<&String>) -> String {
    value.map_or_else(|| "-".to_owned(), Clone::clone)
}

async fn describe(args: &ConfigsDescribe) -> Outcome {
    let (resource, _) = resource(&args.entity, args.positional.as_slice())?;
    let client = connect(&args.connection, &[]).await?;
    let mut entries = client.admin().describe_configs(&resource, None).await?;
    entries.retain(|entry| args.all || entry.source != ConfigSource::Default);
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    match args.connection.output {
        Output::Table => {
            let mut table = Table::new(["KEY", "VALUE", "SET BY", "OVERRIDES"]);
            for entry in &entries {
                table.add_row([
                    entry.name.clone(),
                    cell(entry.value.as_ref()),
                    source(entry.source).to_owned(),
                    overridden_values(entry),
                ]);
            }
            print_line(&table.render())
        }
        Output::Json => {
            let configs: Vec<Value> = entries.iter().map(entry_json).collect();
            print_line(&json!({"schema": 1, "of": resource.to_string(), "configs": configs}).to_string())
        }
    }
}

/// Lists the overridden values in order of precedence.
fn overridden_values(entry: &ConfigEntry) -> String {
    // The first synonym is the value in effect.
    let overridden = entry.synonyms.iter().skip(1);
    let overridden =
        overridden.map(|synonym| format!("{} ({})", cell(synonym.value.as_ref()), source(synonym.source)));
    overridden.collect::<Vec<String>>().join(", ")
}

fn entry_json(entry: &ConfigEntry) -> Value {
    let synonyms: Vec<Value> = entry
        .synonyms
        .iter()
        .map(
            |synonym| json!({"name": synonym.name, "value": synonym.value, "source": source(synonym.source)}),
        )
        .collect();
    json!({
        "name": entry.name,
        "value": entry.value,
        "source": source(entry.source),
        "read_only": entry.read_only,
        "sensitive": entry.sensitive,
        "synonyms": synonyms,
    })
}

/// Applies or only validates the changes, warns about risky values, and prints what has changed.
async fn change(
    resource: ConfigResource,
    changes: &[(String, ConfigChange)],
    validate_only: bool,
    connection: &Connection,
) -> Outcome {
    if changes.is_empty() {
        return Err(Failure::usage(format!("no config given for {resource}"))
            .hint("name the topic, --broker or --all-brokers, followed by the configs"));
    }

    let client = connect(connection, &[]).await?;
    let altered = fetcher_steps::alter(&client.admin(), &resource, changes, validate_only).await;
    altered.map_err(|error| config_refusal::explain(error, &resource, changes))?;

    let warn = async {
        for (key, change) in changes {
            warnings::for_change(&client.admin(), &resource, key, change).await;
        }
    };
    // The change has already succeeded, so a timeout only drops the remaining warnings.
    let _ = tokio::time::timeout(client.config().default_api_timeout, warn).await;

    print_changes(&resource, changes, validate_only, connection.output)
}

fn print_changes(
    resource: &ConfigResource,
    changes: &[(String, ConfigChange)],
    validate_only: bool,
    output: Output,
) -> Outcome {
    match output {
        Output::Table => {
            let could = if validate_only { "could be " } else { "" };
            let line = |(key, change): &(String, ConfigChange)| match change {
                ConfigChange::Set(value) => format!("{resource}: {could}{key}={}", redacted(key, value)),
                ConfigChange::Unset => format!("{resource}: {key} {could}unset"),
            };
            print_line(&changes.iter().map(line).collect::<Vec<String>>().join("\n"))
        }
        Output::Json => {
            let keys: Vec<&String> = changes.iter().map(|(key, _)| key).collect();
            print_line(
                &json!({"schema": 1, "of": resource.to_string(), "keys": keys, "changed": !validate_only})
                    .to_string(),
            )
        }
    }
}
