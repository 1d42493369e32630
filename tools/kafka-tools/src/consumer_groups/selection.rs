//! Resolves `--group`, `--all-groups` and `--topic`.

use std::collections::BTreeSet;

use minikafka_client::{Admin, BrokerError, Error, GroupDescription, GroupListing, TopicPartition};

use super::output::failed;
use crate::cause;
use crate::java::Exception;
use crate::options::{ParsedOptions, numbers};

/// Lists all consumer groups. An error without a Kafka code means that no broker responded, and counts as a
/// timeout.
pub(super) async fn all_groups(admin: &Admin) -> Result<Vec<GroupListing>, Exception> {
    let groups = admin.list_groups().await.map_err(|error| {
        if error.kafka_code().is_none() {
            cause::record_timeout();
        }
        let cause = match error.kafka_code() {
            Some(_) => Exception::of_call("listGroups", &error),
            None => Exception::new(
                "org.apache.kafka.common.KafkaException",
                "Failed to find brokers to send ListGroups",
            ),
        };
        Exception::new("java.lang.RuntimeException", cause.in_a_future().to_string())
    })?;
    Ok(groups.into_iter().filter(GroupListing::is_consumer_group).collect())
}

/// Returns the group ids that `--all-groups` or `--group` selects.
pub(super) async fn groups(admin: &Admin, args: &ParsedOptions) -> Result<BTreeSet<String>, Exception> {
    if args.has("all-groups") {
        return Ok(all_groups(admin).await?.into_iter().map(|group| group.id).collect());
    }
    Ok(args.values("group").into_iter().map(str::to_owned).collect())
}

/// Converts the result of describing a group. A share group is an error, as in Kafka's consumer group tool.
pub(super) fn consumer_group(
    described: Result<GroupDescription, Error>,
) -> Result<GroupDescription, Exception> {
    let group = described.map_err(failed("describeConsumerGroups"))?;
    if group.is_share_group {
        let text = format!("Group {} is not a consumer group.", group.id);
        return Err(
            Exception::new("org.apache.kafka.common.errors.GroupIdNotFoundException", text).in_a_future()
        );
    }
    Ok(group)
}

/// Expands each `--topic`, which is `name` or `name:0,1`.
pub(super) async fn partitions(
    admin: &Admin,
    args: &ParsedOptions,
) -> Result<BTreeSet<TopicPartition>, Exception> {
    let mut selected = BTreeSet::new();
    for text in args.values("topic") {
        if let Some((name, indexes)) = text.split_once(':') {
            selected.extend(numbers(indexes, ',')?.into_iter().map(|index| (name.to_owned(), index)));
            continue;
        }
        for topic in admin.describe_topics([text]).await.map_err(failed("describeTopics"))? {
            if let Some(code) = topic.error {
                return Err(Exception::of_broker(&BrokerError::new(code, None)).in_a_future());
            }
            selected.extend(topic.partitions.keys().map(|index| (text.to_owned(), index.0)));
        }
    }
    Ok(selected)
}
