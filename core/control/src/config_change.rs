//! Dynamic configuration changes (KIP-226, KIP-339). Each resource is changed atomically.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use minikafka_metadata::{ConfigResource, PartitionChange, PartitionState, Record, STATIC_CORDON};
use minikafka_model::config::{EACH_ONCE, GroupKey, check_changed_keys, check_compaction_lags, redacted};
use minikafka_model::{ErrorCode, TopicId};

use crate::command::{
    AlterConfigs, ConfigOp, IncrementalAlterConfigs, KeyedOps, KeyedValues, NamedResource, Overrides,
};
use crate::draft::{Draft, MIN_ISR};
use crate::event::ControlEvent;
use crate::response::{Refusal, ResourceResult, Response};
use crate::size_limits::check_config;
use crate::topic_name::check_topic_name;

/// The new config values of one resource, by key. `None` deletes the key.
type Changes = BTreeMap<String, Option<String>>;

impl Draft<'_> {
    /// Sets, deletes, appends to or subtracts from the listed keys. Other keys keep their values.
    pub(crate) fn incremental_alter_configs(&mut self, request: IncrementalAlterConfigs) -> Response {
        let check = |ops: &KeyedOps| {
            let lacks_value = |op: &ConfigOp| {
                matches!(op, ConfigOp::Set(None) | ConfigOp::Append(None) | ConfigOp::Subtract(None))
            };
            check_keys(ops.iter().map(|(key, op)| (key.as_str(), lacks_value(op))))
        };

        self.alter_each(request.resources, request.validate_only, check, |draft, resource, current, ops| {
            let mut changes = Changes::new();
            for (key, op) in ops {
                let value = draft.new_value(resource, current.get(&key), &key, op)?;
                changes.insert(key, value);
            }
            Ok(changes)
        })
    }

    /// Replaces the overrides of each resource, so keys that the request omits are deleted.
    pub(crate) fn alter_configs(&mut self, request: AlterConfigs) -> Response {
        let check = |values: &KeyedValues| {
            check_keys(values.iter().map(|(key, value)| (key.as_str(), value.is_none())))
        };

        self.alter_each(request.resources, request.validate_only, check, |_, _, current, values| {
            // Two kinds of key are stored among the broker configs without being broker configs, so the
            // request must not delete them: the configs of consumer groups, and the marker with which the
            // controller notes that a broker's static configuration cordons it.
            let replaced =
                current.keys().filter(|key| GroupKey::group_of(key).is_none() && *key != STATIC_CORDON);
            let mut changes: Changes = replaced.map(|key| (key.clone(), None)).collect();
            changes.extend(values);
            Ok(changes)
        })
    }

    /// Validates and changes each resource on its own, for both kinds of request. `T` is what the request
    /// says about one resource, and `changes_of` turns that and the current overrides into new values.
    ///
    /// The checks run in Kafka's order: the keys, the operations, the topic name, each value, and finally
    /// that the topic exists.
    fn alter_each<T>(
        &mut self,
        resources: Vec<(NamedResource, T)>,
        validate_only: bool,
        check_keys: impl Fn(&T) -> Result<(), Refusal>,
        changes_of: impl Fn(&Draft<'_>, &NamedResource, &Overrides, T) -> Result<Changes, Refusal>,
    ) -> Response {
        let mut count: BTreeMap<NamedResource, usize> = BTreeMap::new();
        for (resource, _) in &resources {
            *count.entry(resource.clone()).or_default() += 1;
        }

        let mut change = |resource: &NamedResource, update| {
            if count[resource] > 1 {
                return Err(Refusal::new(ErrorCode::InvalidRequest, EACH_ONCE));
            }
            check_keys(&update)?;

            let target = resource.resolve(|name| self.image.topic_id(name));
            let current = target.map_or_else(Overrides::new, |target| self.overrides(target));
            let changes = changes_of(self, resource, &current, update)?;
            self.check_changes(resource, &current, &changes)?;

            let target = target.ok_or_else(|| {
                let name = if let NamedResource::Topic(name) = resource { name } else { "" };
                let text = format!("The topic '{name}' does not exist.");
                Refusal::new(ErrorCode::UnknownTopicOrPartition, text)
            })?;
            if !validate_only {
                self.change_resource(resource, target, &current, changes);
            }
            Ok(())
        };

        let results = resources
            .into_iter()
            .map(|(resource, update)| {
                let outcome = change(&resource, update);
                ResourceResult { resource, outcome }
            })
            .collect();
        Response::AlteredConfigs(results)
    }

    /// Validates the resource's name and each new value. For a topic, also checks that the minimum compaction
    /// lag will not exceed the maximum.
    fn check_changes(
        &self,
        resource: &NamedResource,
        current: &Overrides,
        changes: &Changes,
    ) -> Result<(), Refusal> {
        check_name(resource)?;
        for (key, value) in changes {
            self.check_value(resource, key, value.as_deref())?;
        }

        if matches!(resource, NamedResource::Topic(_)) {
            check_compaction_lags(|key| match changes.get(key) {
                Some(changed) => changed.as_ref(),
                None => current.get(key),
            })
            .map_err(|text| Refusal::new(ErrorCode::InvalidConfig, text))?;
        }
        Ok(())
    }

    /// A copy of the dynamic configs that are set on this resource itself.
    fn overrides(&self, target: ConfigResource) -> Overrides {
        self.image.configs(target).map(|map| map.as_ref().clone()).unwrap_or_default()
    }

    /// The value of a key after an operation, or `None` if the key is deleted.
    ///
    /// List operations start from the resource's own value or else the built-in default, ignoring other
    /// sources.
    fn new_value(
        &self,
        resource: &NamedResource,
        current: Option<&String>,
        key: &str,
        op: ConfigOp,
    ) -> Result<Option<String>, Refusal> {
        let is_append = matches!(op, ConfigOp::Append(_));
        let value = match op {
            ConfigOp::Delete => return Ok(None),
            ConfigOp::Set(value) => return Ok(value),
            ConfigOp::Append(value) | ConfigOp::Subtract(value) => value.unwrap_or_default(),
        };
        check_config(key, &value)?;

        let Some(default) = self.config.rules.default_list(resource, key) else {
            let word = if is_append { "append" } else { "subtract" };
            let text = match resource {
                NamedResource::Topic(_) => {
                    format!("Can't {} to key {key} because its type is not LIST.", word.to_uppercase())
                }
                NamedResource::Broker(_) | NamedResource::ClusterDefault => {
                    format!("Config value {word} is not allowed for config key: {key}")
                }
            };
            return Err(Refusal::new(ErrorCode::InvalidConfig, text));
        };

        let list = current.map_or(default, String::as_str);
        let mut elements: Vec<&str> = list.split(',').filter(|element| !element.is_empty()).collect();
        let given = split_like_java(&value);
        if is_append {
            let mut present: BTreeSet<&str> = elements.iter().copied().collect();
            for element in given {
                let is_new = present.insert(element);
                if is_new {
                    elements.push(element);
                }
            }
        } else {
            let removed: BTreeSet<&str> = given.into_iter().collect();
            elements.retain(|element| !removed.contains(element));
        }
        Ok(Some(elements.join(",")))
    }

    /// Writes the validated changes that differ from the `current` overrides.
    ///
    /// A change of `min.insync.replicas` also clears the eligible leader replicas (ELR, KIP-966). They are
    /// known to have all committed records only because nothing is committed while the ISR is below the old
    /// minimum.
    fn change_resource(
        &mut self,
        named: &NamedResource,
        target: ConfigResource,
        current: &Overrides,
        changes: Changes,
    ) {
        let mut min_isr_changed = false;
        for (key, value) in changes {
            if current.get(&key) == value.as_ref() {
                continue;
            }
            if key == MIN_ISR {
                min_isr_changed = true;
            }

            let resource = match named {
                NamedResource::Topic(name) => format!("topic {name}"),
                NamedResource::Broker(id) => format!("broker {id}"),
                NamedResource::ClusterDefault => "all brokers".to_owned(),
            };
            let shown = value.as_deref().map(|value| redacted(&key, value).to_owned());
            self.emit(ControlEvent::ConfigChange { resource, key: key.clone(), value: shown });
            self.put(Record::Config { resource: target, key, value });
        }

        let topic = match target {
            ConfigResource::Topic(id) if min_isr_changed => Some(id),
            ConfigResource::ClusterDefault if min_isr_changed => None,
            ConfigResource::Topic(_) | ConfigResource::ClusterDefault | ConfigResource::Broker(_) => return,
        };
        if self.image.elr_enabled() {
            self.clear_elr(topic);
        }
        self.outdate_complete_followers(topic);
    }

    /// Clears the eligible leader replicas (ELR) of one topic, or of all for `None`. A partition without a
    /// leader keeps its ELR and its last known leader, because it would otherwise have no replica left to
    /// elect.
    fn clear_elr(&mut self, topic: Option<TopicId>) {
        let leaderless = self.image.partitions_of(topic).filter(|(_, state)| state.leader.is_none());
        let leaderless: Vec<_> = leaderless.map(|(at, state)| (at, Arc::clone(state))).collect();
        self.put(Record::ClearElr { topic });

        // `ClearElr` also clears the leaderless partitions, so their candidates are written back.
        for (at, before) in leaderless {
            let Some(cleared) = self.image.partition(at) else { continue };
            let had_nothing_to_clear = cleared.partition_epoch == before.partition_epoch;
            if had_nothing_to_clear {
                continue;
            }

            let mut after = PartitionState::clone(&before);
            after.partition_epoch = cleared.partition_epoch.next();
            self.put(Record::PartitionChange(PartitionChange::between(at, cleared, &after)));
        }
    }

    /// Validates the new value of one key, or its deletion if `value` is `None`.
    fn check_value(&self, target: &NamedResource, key: &str, value: Option<&str>) -> Result<(), Refusal> {
        if let Some(value) = value {
            check_config(key, value)?;
        }

        let rules = &self.config.rules;
        // The last argument of `check_broker` says whether the value is for a single broker.
        let checked = match (target, value) {
            (NamedResource::Topic(_), Some(value)) => rules.check_topic(key, value),
            (NamedResource::Topic(_), None) => Ok(()),
            (NamedResource::Broker(_), value) => rules.check_broker(key, value, true),
            (NamedResource::ClusterDefault, value) => rules.check_broker(key, value, false),
        };
        checked.map_err(|refusal| Refusal::new(refusal.code, refusal.message))?;

        // ELR requires the same minimum ISR on all brokers (KIP-966).
        if key == MIN_ISR && self.image.elr_enabled() {
            let text = match (target, value) {
                (NamedResource::Broker(_), _) => {
                    "Broker-level min.insync.replicas cannot be altered while ELR is enabled."
                }
                (NamedResource::ClusterDefault, None) => {
                    "Cluster-level min.insync.replicas cannot be removed while ELR is enabled."
                }
                _ => return Ok(()),
            };
            return Err(Refusal::new(ErrorCode::InvalidConfig, text));
        }
        Ok(())
    }
}

/// Splits a list as Java does: trailing commas are dropped, but an empty string is one empty element, which
/// some lists reject.
fn split_like_java(list: &str) -> Vec<&str> {
    let trimmed = list.trim_end_matches(',');
    let has_only_commas = trimmed.is_empty() && !list.is_empty();
    if has_only_commas { Vec::new() } else { trimmed.split(',').collect() }
}

/// Validates a topic's name. Other resource names need no check.
fn check_name(resource: &NamedResource) -> Result<(), Refusal> {
    let NamedResource::Topic(name) = resource else { return Ok(()) };
    if name.is_empty() {
        return Err(Refusal::new(ErrorCode::InvalidRequest, "Default topic resources are not allowed."));
    }
    check_topic_name(name).map_err(|text| Refusal::new(ErrorCode::InvalidTopicException, text))
}

/// Rejects duplicate keys and keys that lack a required value. Each item is a key and whether it lacks one.
fn check_keys<'a>(keys: impl Iterator<Item = (&'a str, bool)>) -> Result<(), Refusal> {
    check_changed_keys(keys).map_err(|text| Refusal::new(ErrorCode::InvalidRequest, text))
}
