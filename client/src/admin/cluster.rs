//! Describes the cluster's brokers and their API versions, and unregisters brokers.

use std::collections::BTreeMap;

use futures::future::join_all;
use minikafka_model::BrokerId;
use minikafka_wire::ApiKey;
use minikafka_wire::describe_cluster::DescribeClusterRequest;
use minikafka_wire::unregister_broker::UnregisterBrokerRequest;

use super::handle::{Admin, RetryPolicy};
use crate::connection::{Lane, OfferedVersions};
use crate::deadline::{one_call, within};
use crate::error::{BrokerError, Error};
use crate::metadata::{Broker, ClusterView, broker_from_wire, node};

/// One broker.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterNode {
    /// The broker's id, address and rack.
    pub broker: Broker,
    /// Whether the broker is fenced, or `None` if the cluster is too old to report it.
    pub fenced: Option<bool>,
}

/// The metadata of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterDescription {
    /// The cluster id.
    pub cluster_id: Option<String>,
    /// The broker that handles admin requests.
    pub controller: Option<BrokerId>,
    /// The brokers, including fenced ones if the cluster reports them.
    pub nodes: BTreeMap<BrokerId, ClusterNode>,
}

/// The first DescribeCluster version that includes fenced brokers.
const FIRST_WITH_FENCED: i16 = 2;
/// The `endpoint_type` that requests the brokers, as opposed to the controllers (KIP-919).
const BROKER_ENDPOINTS: i8 = 1;

impl Admin {
    /// Returns the cluster's id, controller and brokers. It falls back to a Metadata request if the broker
    /// does not support DescribeCluster.
    ///
    /// # Errors
    /// No broker is reachable, or the request times out.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, Error> {
        let metadata_cache = self.shared.metadata_cache.clone();
        self.any_broker("describing the cluster", RetryPolicy::ReadOnly, |connection, left| {
            let metadata_cache = metadata_cache.clone();
            async move {
                let Some(version) = connection.offered().common(ApiKey::DescribeCluster, i16::MAX) else {
                    let response = metadata_cache.metadata(Some(Vec::new()), false).await?;
                    return Ok(ClusterDescription::from_view(ClusterView::from_wire(&response)));
                };

                let request = DescribeClusterRequest {
                    endpoint_type: BROKER_ENDPOINTS,
                    include_fenced_brokers: true,
                    ..DescribeClusterRequest::default()
                };
                let response = connection.exchange(version, &request, left).await?;
                BrokerError::check(response.error_code, response.error_message)
                    .map_err(|error| Error::broker("the cluster", error))?;

                let reports_fenced = version >= FIRST_WITH_FENCED;
                let nodes = response.brokers.iter().filter_map(|found| {
                    let broker =
                        broker_from_wire(found.broker_id, &found.host, found.port, found.rack.as_deref())?;
                    let fenced = reports_fenced.then_some(found.is_fenced);
                    Some((broker.id, ClusterNode { broker, fenced }))
                });
                Ok(ClusterDescription {
                    cluster_id: Some(response.cluster_id.clone()),
                    controller: node(response.controller_id),
                    nodes: nodes.collect(),
                })
            }
        })
        .await
    }

    /// Removes the registration of a decommissioned broker. It registers again if it is restarted.
    ///
    /// # Errors
    /// The request fails or is rejected, with `BROKER_ID_NOT_REGISTERED` for an unknown broker.
    pub async fn unregister_broker(&self, id: BrokerId) -> Result<(), Error> {
        self.any_broker("unregistering a broker", RetryPolicy::Mutating, |connection, left| async move {
            let response = connection.call(&UnregisterBrokerRequest { broker_id: id.0 }, left).await?;
            BrokerError::check(response.error_code, response.error_message)
                .map_err(|error| Error::broker(format!("broker {id}"), error))
        })
        .await
    }

    /// Returns the API versions of each broker, or the error from contacting it.
    ///
    /// # Errors
    /// The list of brokers cannot be fetched.
    pub async fn api_versions(&self) -> Result<Vec<(Broker, Result<OfferedVersions, Error>)>, Error> {
        one_call(async {
            let metadata_cache = self.shared.metadata_cache.clone();
            let view = self
                .any_broker("fetching metadata", RetryPolicy::ReadOnly, |_, _| {
                    let metadata_cache = metadata_cache.clone();
                    async move {
                        let response = metadata_cache.metadata(Some(Vec::new()), false).await?;
                        Ok(ClusterView::from_wire(&response))
                    }
                })
                .await?;
            let offers = view.brokers.into_values().map(|broker| async move {
                let connecting = self.shared.pool.broker(broker.id, &broker.address, Lane::Control);
                let connected =
                    within("connecting", self.shared.config.default_api_timeout, connecting).await;
                let offered = connected.and_then(|connection| Ok(connection?.offered().clone()));
                (broker, offered)
            });
            Ok(join_all(offers).await)
        })
        .await
    }
}

impl ClusterDescription {
    fn from_view(view: ClusterView) -> ClusterDescription {
        let nodes = view.brokers.into_iter().map(|(id, broker)| (id, ClusterNode { broker, fenced: None }));
        ClusterDescription {
            cluster_id: view.cluster_id,
            controller: view.controller,
            nodes: nodes.collect(),
        }
    }
}
