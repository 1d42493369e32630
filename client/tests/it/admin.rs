//! The admin client against a running cluster.

use minikafka_client::{
    BrokerId, ConfigChange, ConfigResource, ConfigSource, ElectionType, FeatureChange, FeatureUpdate,
    MorePartitions, NewTopic, Offset, OffsetSpec, PartitionIndex, Record,
};
use minikafka_testing::ApiKey;

use crate::harness::long_timers;

const TOPIC: &str = "orders";

#[tokio::test]
async fn the_admin_client_describes_and_changes_a_cluster() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = long_timers().nodes(1).start().await?;
    let client = cluster.client().build()?;
    let admin = client.admin();

    let validated = NewTopic::new("unused").assign(0, [1]);
    assert!(admin.create_topics(&[validated], true).await?[0].1.is_ok());
    let topic = NewTopic::new(TOPIC).partitions(1).replication_factor(1).config("retention.ms", "-1");
    let created = admin.create_topics(&[topic], false).await?.remove(0).1?;
    assert_eq!((created.partitions, created.replication_factor), (Some(1), Some(1)));
    assert!(created.id.is_some());
    client.producer().send_and_wait(Record::to(TOPIC).value("v")).await?;

    let names = [TOPIC.to_owned()];
    assert_eq!(admin.list_topics().await?, names);
    assert!(admin.describe_all_topics().await?.topics.contains_key(TOPIC));
    let topics = admin.describe_topics(&names).await?;
    assert_eq!(topics[0].partitions[&PartitionIndex(0)].replicas, [BrokerId(1)]);
    let described = admin.describe_topic_partitions(&names, 10).await?;
    assert_eq!(described[0].view.name, TOPIC);
    let cluster = admin.describe_cluster().await?;
    assert_eq!(cluster.nodes[&BrokerId(1)].broker.id, BrokerId(1));
    let quorum = admin.describe_quorum().await?;
    assert_eq!(quorum.voters[0].id, BrokerId(1));
    let dirs = admin.describe_log_dirs(BrokerId(1)).await?;
    assert!(dirs[0].replicas.iter().any(|replica| replica.topic == TOPIC));
    assert!(admin.api_versions().await?.remove(0).1?.of(ApiKey::Fetch).is_some());
    let end = admin.list_offsets(&[(TOPIC.to_owned(), 0, OffsetSpec::Latest)]).await.remove(0).1?;
    assert_eq!(end.offset, Some(Offset(1)));

    let resource = ConfigResource::Topic(TOPIC.to_owned());
    let entries = admin.describe_configs(&resource, Some(&["retention.ms".to_owned()])).await?;
    assert_eq!((entries[0].value.as_deref(), &entries[0].source), (Some("-1"), &ConfigSource::Topic));
    for change in [ConfigChange::Set("1000".to_owned()), ConfigChange::Unset] {
        admin.alter_configs(&resource, &[("retention.ms".to_owned(), change)], true).await?;
    }
    let more = MorePartitions { topic: TOPIC.to_owned(), total: 2, assignment: None };
    assert!(admin.create_partitions(&[more], true).await?[0].1.is_ok());
    assert!(admin.elect_leaders(ElectionType::Preferred, None).await?.is_empty());
    let update = FeatureUpdate { name: "unknown".to_owned(), level: 1, change: FeatureChange::Upgrade };
    let error = admin.update_features(&[update], true).await.expect_err("unknown feature");
    assert!(!error.is_retriable());
    assert!(admin.delete_topics(&names).await?[0].1.is_ok());
    Ok(())
}
