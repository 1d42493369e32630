//! Descriptions of the keys, for DescribeConfigs and `docs/reference/configuration.md`.

use std::collections::BTreeMap;

use super::effect::no_effect;
use super::key::{Check, KeyDef};
use super::table::Row;
use super::{broker_keys, broker_row, topic_keys, topic_row};

/// The description of a key whose row has no text.
const UNDESCRIBED: &str = "A Kafka setting.";

/// Describes a key. If it has no effect, the description says why.
pub fn documentation(key: &KeyDef) -> String {
    let broker = broker_row(key.name);
    let topic = topic_row(key.name);

    // A topic key and a broker key with the same name share one text.
    let description = broker.into_iter().chain(topic).find_map(|row| row.text).unwrap_or(UNDESCRIBED);
    match broker.or(topic).and_then(Row::no_effect) {
        Some(reason) => format!("{description} No effect in minikafka: {reason}."),
        None => description.to_owned(),
    }
}

/// The section of the generated page that explains how to undo a setting that locks the operator out.
const LOCKOUTS: &str = "
## Undoing a setting

`minikafka configs unset` removes a dynamic value. It needs only a connection to one broker and the controller
quorum, so no topic or log setting can block it. A static value is undone in the node's file, with a restart.
Listeners, SASL, `connections.max.idle.ms` and `socket.request.max.bytes` are always static. So is TLS, except
for a listener's [key store and trust store](authentication.md#renewing-a-certificate).

| Locked out by | Way back |
|---|---|
| A `max.connections` that is too low | Connect to the inter-broker listener, which has no limit on a broker \
with several listeners. If it is the only one, add any second listener to `listeners` and \
`listener.security.protocol.map`, and restart that broker. Then run \
`minikafka configs unset --all-brokers max.connections`, or the same with `--broker ID` |
| ACLs that deny the administrator | Add the principal to `super.users` on one broker, restart it, and correct \
the ACLs through it |
| A deleted or forgotten SCRAM credential | Enable [PLAIN](authentication.md) with a super user on one broker, \
restart it, and set the credential through it |
| A tiny `message.max.bytes`, which also stops commits, joins and transactions | Unset it, or set \
`max.message.bytes` on `__consumer_offsets` and `__transaction_state` |
";

const INTRODUCTION: &str = "# Configuration

Generated from the tables in `core/model/src/config`:
`cargo run -p minikafka-model --example configuration > docs/reference/configuration.md`.

minikafka uses Kafka's keys. Each of these sources overrides the ones before it:

1. The built-in default.
2. A `.properties` file.
3. The environment: `KAFKA_NUM_PARTITIONS` or `KAFKA_CFG_NUM_PARTITIONS` sets `num.partitions`. `__` stands
   for `_` and `___` for `-`. `CLUSTER_ID` sets the cluster id.
4. The command line: `-X key=value`.
5. Dynamic values (`minikafka configs set`): for all brokers, then for one broker, then for a topic.

A misspelled key or an unknown `minikafka.*` key is an error in a file or on the command line.
A key counts as misspelled if it is within two edits of a known key, or three of a long one.
Any other unknown key causes a warning.
Invalid keys and values are reported together, with file and line.
On a broker, `/v1/config` shows each static value with its source.
A node ignores the keys of a role that it does not have, so brokers and controllers can share settings.
[Limits](limits.md) lists the bounds that no key changes.

Setting a key or value that has no effect gives a warning with the reason: in the node's log at start, in the
log of the broker that handles the request, and on stderr of `minikafka topic create` and `configs set`.
On a node that uses TLS, SASL or ACLs, an unsupported [security setting](authentication.md) stops the start.
";

/// Generates `docs/reference/configuration.md`.
pub fn reference() -> String {
    let mut page = String::from(INTRODUCTION);
    page.push_str("\n## minikafka keys\n\n");
    write_key_table(&mut page, broker_keys().filter(|key| key.name.starts_with("minikafka.")));
    page.push_str("\n## Broker and controller keys\n\n");
    let is_listed = |key: &&KeyDef| !key.name.starts_with("minikafka.") && no_effect(key.name).is_none();
    write_key_table(&mut page, broker_keys().filter(is_listed));
    page.push_str("\n## Topic keys\n\nA topic that does not set a key uses the broker's default.\n\n");
    write_key_table(&mut page, topic_keys().filter(|key| !key.name.starts_with("internal.")));
    page.push_str(LOCKOUTS);
    page.push_str(
        "\n## Kafka's keys without effect\n\nThese are accepted with a warning, except that some \
         security keys stop the start of a secured node.\n\n",
    );
    write_keys_without_effect(&mut page);
    page
}

/// Writes one line for each reason, with all the keys that it applies to.
fn write_keys_without_effect(page: &mut String) {
    let mut keys_by_reason = BTreeMap::<&str, Vec<&str>>::new();
    for key in broker_keys().filter(|key| !key.name.starts_with("internal.")) {
        if let Some(reason) = no_effect(key.name) {
            keys_by_reason.entry(reason).or_default().push(key.name);
        }
    }

    for (reason, keys) in keys_by_reason {
        page.push_str(&format!("- **{reason}:** `{}`\n", keys.join("`, `")));
    }
}

/// Writes a Markdown table with one row for each key.
fn write_key_table(page: &mut String, keys: impl Iterator<Item = &'static KeyDef>) {
    page.push_str("| Key | Type | Default | Values | Meaning |\n|---|---|---|---|---|\n");
    for key in keys {
        let default = match key.default {
            None => "none".to_owned(),
            Some("") => "empty".to_owned(),
            Some(default) => format!("`{default}`"),
        };
        let kind = key.kind.name().to_ascii_lowercase();
        page.push_str(&format!(
            "| `{}` | {kind} | {default} | {} | {} |\n",
            key.name,
            describe_values(key.check),
            documentation(key)
        ));
    }
}

/// Describes the values that a constraint allows, for the table's "Values" column.
fn describe_values(check: Check) -> String {
    match check {
        Check::Any => String::new(),
        Check::AtLeast(min) => format!("at least {min}"),
        Check::Between(min, max) => format!("{min} to {max}"),
        Check::Fraction(min, max) => format!("{min} to {max}"),
        Check::OneOf(words) | Check::OneOfIgnoringCase(words) => words.join(", "),
        Check::EachOf(words) => format!("a list of {}", words.join(", ")),
        Check::NonEmpty => "not empty".to_owned(),
        Check::GzipLevel => "1 to 9, or -1".to_owned(),
        Check::Throttled => "`*` or `partition:broker`, ...".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::broker_key;

    #[test]
    fn every_implemented_key_is_described() {
        let works = broker_keys().filter(|key| no_effect(key.name).is_none());
        for key in works.chain(topic_keys()) {
            assert!(!documentation(key).starts_with(UNDESCRIBED), "{}", key.name);
        }

        let key = broker_key("sasl.kerberos.service.name").expect("a key");
        assert_eq!(
            documentation(key),
            "A Kafka setting. No effect in minikafka: Kerberos is not implemented."
        );
    }
}
