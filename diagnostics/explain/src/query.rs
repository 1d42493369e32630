//! What to explain: a write, a consumer group or the cluster.

use std::collections::BTreeMap;

use minikafka_report::PartitionQuery;

/// The subject of an explanation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Query {
    /// A write to one partition.
    Write(PartitionQuery),
    /// A write to the worst partition of a topic.
    Topic(PartitionQuery),
    /// The consumer group with this id.
    Group(String),
    /// The nodes and the controller quorum.
    Cluster,
    /// Like `Cluster`, but without the findings, which require a look at every partition and group.
    Health,
}

impl Query {
    /// Parses the parameters of `/v1/explain`: `group=ID`, `cluster`, or those of a [`PartitionQuery`].
    ///
    /// # Errors
    /// Returns a message that names the invalid parameter.
    pub fn parse(params: &BTreeMap<String, String>) -> Result<Query, String> {
        let (key, query) = match params.get("group") {
            Some(id) => ("group", Query::Group(id.clone())),
            None if params.get("cluster").is_some_and(|value| value == "health") => {
                ("cluster", Query::Health)
            }
            None if params.contains_key("cluster") => ("cluster", Query::Cluster),
            // `producer_id` also selects a single partition, because sequence numbers are per partition.
            None if params.contains_key("partition") || params.contains_key("producer_id") => {
                return PartitionQuery::from_words(params).map(Query::Write);
            }
            None => return PartitionQuery::from_words(params).map(Query::Topic),
        };
        match params.keys().find(|other| *other != key) {
            Some(other) => Err(format!("parameter '{other}' cannot be combined with '{key}'")),
            None => Ok(query),
        }
    }
}
