//! How far the brokers have applied the metadata, which `wait healthy` compares with the offset at its start.

use std::collections::BTreeMap;

use minikafka_model::{BrokerId, MetadataOffset};
use serde::{Deserialize, Serialize};

use crate::node::NodeReport;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetadataProgress {
    /// The last offset that the active controller has committed.
    pub committed: Option<MetadataOffset>,
    /// For each broker that has responded, the last offset that it has applied and has created the logs of.
    pub applied: BTreeMap<BrokerId, Option<MetadataOffset>>,
}

impl MetadataProgress {
    pub fn of(reports: &[NodeReport]) -> MetadataProgress {
        let nodes = reports.iter().filter_map(|report| report.response.as_ref().ok());
        let active = nodes.clone().filter_map(|node| node.controller.as_ref()).filter(|it| it.active);
        let applied = nodes.filter_map(|node| node.broker.as_ref()).map(|broker| {
            // A broker of 0.8.0 creates all logs of a change while it applies that.
            let received = if broker.is_applying_metadata { None } else { broker.metadata_offset };
            (broker.id, broker.applied_offset.or(received))
        });
        MetadataProgress {
            committed: active.filter_map(|it| it.metadata_offset).max(),
            applied: applied.collect(),
        }
    }

    /// The first broker that has not applied `offset`.
    pub fn behind(&self, offset: MetadataOffset) -> Option<BrokerId> {
        self.applied.iter().find(|(_, applied)| **applied < Some(offset)).map(|(broker, _)| *broker)
    }
}
