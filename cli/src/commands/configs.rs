//! `minikafka configs`: values, where each comes from, and how to change them.

use comfy_table::{Table, presets};
use minikafka_client::{Admin, ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
use minikafka_model::BrokerId;
use minikafka_model::config::{Scope, min_isr_warning, setting_warning};
use serde_json::{Value, json};

use super::connect::{connect, run};
use crate::args::{Configs, ConfigsDescribe, Connection, Output, Whose};
use crate::failure::{Outcome, answer};

const MIN_ISR: &str = "min.insync.replicas";

/// `minikafka configs ...`.
pub(crate) fn configs(asked: &Configs) -> Outcome {
    run(async {
        match asked {
            Configs::Describe(asked) => describe(asked).await,
            Configs::Set(asked) => {
                let set =
                    asked.values.iter().map(|(key, value)| (key.clone(), ConfigChange::Set(value.clone())));
                change(&asked.whose, &set.collect::<Vec<_>>(), asked.validate_only, &asked.connection).await
            }
            Configs::Unset(asked) => {
                let unset = asked.keys.iter().map(|key| (key.clone(), ConfigChange::Unset));
                change(&asked.whose, &unset.collect::<Vec<_>>(), asked.validate_only, &asked.connection).await
            }
        }
    })
}

/// The command line has seen to it that exactly one is named.
fn resource(whose: &Whose) -> ConfigResource {
    match (&whose.topic, whose.broker) {
        (Some(topic), _) => ConfigResource::Topic(topic.clone()),
        (None, Some(broker)) => ConfigResource::Broker(BrokerId(broker)),
        (None, None) => ConfigResource::ClusterDefault,
    }
}

fn source(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::Topic => "topic",
        ConfigSource::DynamicBroker => "broker, while it runs",
        ConfigSource::DynamicDefaultBroker => "all brokers, while they run",
        ConfigSource::StaticBroker => "the broker's file",
        ConfigSource::Default => "built in",
        ConfigSource::BrokerLogger => "the log level in force",
        ConfigSource::Other(_) => "something newer",
    }
}

fn shown(value: Option<&String>) -> String {
    value.map_or_else(|| "-".to_owned(), Clone::clone)
}

async fn describe(asked: &ConfigsDescribe) -> Outcome {
    let client = connect(&asked.connection, &[]).await?;
    let resource = resource(&asked.whose);
    let mut entries = client.admin().describe_configs(&resource, None).await?;
    entries.retain(|entry| asked.all || entry.source != ConfigSource::Default);
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    match asked.connection.output {
        Output::Table => {
            let mut table = Table::new();
            table.load_style(presets::NOTHING).set_header(["KEY", "VALUE", "SET BY", "OTHERWISE"]);
            for entry in &entries {
                table.add_row([
                    entry.name.clone(),
                    shown(entry.value.as_ref()),
                    source(entry.source).to_owned(),
                    otherwise(entry),
                ]);
            }
            answer(&table.trim_fmt())
        }
        Output::Json => {
            let configs: Vec<Value> = entries.iter().map(object).collect();
            answer(&json!({"schema": 1, "of": resource.to_string(), "configs": configs}).to_string())
        }
    }
}

/// The values that would count without the one in force, the next first.
fn otherwise(entry: &ConfigEntry) -> String {
    let weaker = entry.synonyms.iter().skip(1);
    let weaker =
        weaker.map(|synonym| format!("{} ({})", shown(synonym.value.as_ref()), source(synonym.source)));
    weaker.collect::<Vec<String>>().join(", ")
}

fn object(entry: &ConfigEntry) -> Value {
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

fn warn(warning: Option<String>) {
    if let Some(warning) = warning {
        eprintln!("warning: {warning}");
    }
}

/// Prints a warning for each setting of a new topic that has no effect.
pub(super) async fn warn_for_new_topic(
    admin: &Admin,
    configs: &[(String, String)],
    replication_factor: Option<i16>,
) {
    for (key, value) in configs {
        warn(setting_warning(Scope::Topic, key, value));
    }
    let minimum = match configs.iter().rfind(|(key, _)| key == MIN_ISR) {
        Some((_, value)) => Some(value.clone()),
        None => default_min_isr(admin).await,
    };
    let replicas = replication_factor.and_then(|factor| usize::try_from(factor).ok());
    warn(minimum.zip(replicas).and_then(|(minimum, replicas)| min_isr_warning(&minimum, replicas)));
}

/// Errors are ignored, because the topic has already been created.
async fn default_min_isr(admin: &Admin) -> Option<String> {
    let defaults = admin.describe_configs(&ConfigResource::ClusterDefault, None).await.ok()?;
    defaults.into_iter().find(|entry| entry.name == MIN_ISR)?.value
}

/// Errors are ignored, because the change has already been accepted.
async fn change_warning(admin: &Admin, resource: &ConfigResource, key: &str, value: &str) -> Option<String> {
    match resource {
        ConfigResource::Topic(name) if key == MIN_ISR => {
            let topics = admin.describe_topics(std::slice::from_ref(name)).await.ok()?;
            min_isr_warning(value, topics.first()?.partitions.values().next()?.replicas.len())
        }
        ConfigResource::Topic(_) => setting_warning(Scope::Topic, key, value),
        ConfigResource::Broker(_) => setting_warning(Scope::Broker, key, value),
        _ => setting_warning(Scope::ClusterDefault, key, value),
    }
}

async fn change(
    whose: &Whose,
    changes: &[(String, ConfigChange)],
    validate_only: bool,
    connection: &Connection,
) -> Outcome {
    let client = connect(connection, &[]).await?;
    let resource = resource(whose);
    client.admin().alter_configs(&resource, changes, validate_only).await?;
    for (key, change) in changes {
        if let ConfigChange::Set(value) = change {
            warn(change_warning(&client.admin(), &resource, key, value).await);
        }
    }
    match connection.output {
        Output::Table => {
            let could = if validate_only { "could be " } else { "" };
            let line = |(key, change): &(String, ConfigChange)| match change {
                ConfigChange::Set(value) => format!("{resource}: {could}{key}={value}"),
                ConfigChange::Unset => format!("{resource}: {could}{key} without a value of its own"),
            };
            answer(&changes.iter().map(line).collect::<Vec<String>>().join("\n"))
        }
        Output::Json => {
            let keys: Vec<&String> = changes.iter().map(|(key, _)| key).collect();
            answer(
                &json!({"schema": 1, "of": resource.to_string(), "keys": keys, "changed": !validate_only})
                    .to_string(),
            )
        }
    }
}
