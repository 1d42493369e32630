//! Routes each request to its handler.

use std::cell::LazyCell;
use std::future::ready;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::FutureExt;
use minikafka_group::Caller;
use minikafka_metadata::quota::QuotaType;
use minikafka_model::config::keys;
use minikafka_proto::cluster::QuotaClient;
use minikafka_security::tls::ListenerTls;
use minikafka_wire::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use minikafka_wire::fetch::FetchRequest;
use minikafka_wire::heartbeat::HeartbeatRequest;
use minikafka_wire::join_group::JoinGroupRequest;
use minikafka_wire::metadata::{MetadataRequest, MetadataResponse};
use minikafka_wire::offset_commit::OffsetCommitRequest;
use minikafka_wire::share_fetch::ShareFetchRequest;
use minikafka_wire::share_group_heartbeat::ShareGroupHeartbeatRequest;
use minikafka_wire::{ApiKey, RequestFrame, RequestRefusal, encode_api_versions_fallback};

use super::authorization::{Access, Authorizer};
use super::call::Call;
use super::client::Client;
use super::cluster_view::ClusterView;
use super::connection::RequestHandler;
use super::handlers::produce::Begun;
use super::handlers::{
    acls, alter_configs, alter_replica_log_dirs, api_versions, client_quotas, create_partitions,
    create_topics, delegation_tokens, delete_records, delete_topics, describe_cluster, describe_configs,
    describe_log_dirs, describe_producers, describe_quorum, describe_topic_partitions, diagnostics,
    elect_leaders, fetch, find_coordinator, group_admin, group_membership, group_offsets, init_producer_id,
    list_config_resources, list_offsets, metadata, offset_for_leader_epoch, produce, raft_voters,
    reassignments, sasl, scram_credentials, share_fetch, share_offsets, transaction, transaction_admin,
    txn_offset_commit, unregister_broker, update_features,
};
use super::intercept::Interceptor;
use super::offload::{Work, Workers};
use super::quota::{QuotaManager, Throttler, metered};
use super::reply::{CloseReason, Reply};
use super::response_budget::ResponseBudget;
use crate::controller_link::{Forwarder, ProducerIds};
use crate::coordinator::{GroupCoordinator, SharePartitionManager, TransactionCoordinator};
use crate::diagnostics::Diagnostics;
use crate::event::NodeEvent;
use crate::explain::Explainer;
use crate::metadata_cache::MetadataCache;
use crate::metrics::Stopwatch;
use crate::partition::Logs;
use crate::replica_manager::ReplicaManager;
use crate::response_gate::ResponseGate;
use crate::settings::BrokerSettings;

/// Holds the handlers' dependencies and passes each handler the ones that it uses.
#[derive(Debug)]
pub(crate) struct KafkaApis {
    pub(crate) settings: Arc<BrokerSettings>,
    pub(crate) stores: Arc<[Arc<ListenerTls>]>,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) logs: Arc<Logs>,
    pub(crate) diagnostics: Arc<Diagnostics>,
    pub(crate) explainer: Explainer,
    pub(crate) authorizer: Option<Authorizer>,
    pub(crate) produce: Arc<produce::ProduceHandler>,
    pub(crate) fetch: Arc<fetch::FetchHandler>,
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) shares: Arc<SharePartitionManager>,
    pub(crate) forwarder: Forwarder,
    pub(crate) producer_ids: Arc<ProducerIds>,
    pub(crate) workers: Arc<Workers>,
    pub(crate) interceptor: Interceptor,
    pub(crate) quotas: Arc<QuotaManager>,
    pub(crate) gate: Arc<ResponseGate>,
}

impl RequestHandler for KafkaApis {
    fn work(&self, frame: &[u8]) -> Option<Work> {
        Work::of(frame, || self.metadata.image())
    }

    fn interceptor(&self) -> Option<&Interceptor> {
        self.interceptor.is_active().then_some(&self.interceptor)
    }

    fn begin(&self, client: &mut Client, frame: Bytes) -> Result<Begun, CloseReason> {
        let size = frame.len();
        let frame = match RequestFrame::parse(frame) {
            Ok(frame) => frame,
            Err(RequestRefusal::ApiVersionsFallback { correlation_id, .. }) => {
                return Ok(Reply::Now(encode_api_versions_fallback(correlation_id)).into());
            }
            Err(RequestRefusal::Malformed(error)) => return Err(error.into()),
            Err(
                refusal @ (RequestRefusal::UnknownApi { .. } | RequestRefusal::UnsupportedVersion { .. }),
            ) => {
                let reason = refusal.to_string();
                self.diagnostics
                    .emit(NodeEvent::RequestRefused { client: client.to_string(), reason: reason.clone() });
                return Err(CloseReason::NotServed(reason));
            }
        };
        client.count_request(&self.diagnostics.clients, &frame, size);
        client.link.request_arrived(Instant::now);
        let access = self.authorizer.as_ref().map(|authorizer| {
            authorizer.access(&client.principal, client.address.ip(), &frame, self.metadata.image())
        });
        self.resolve_quotas(client, &frame);
        let Some(throttler) = client.throttler.clone().filter(|it| it.has_any_quota()) else {
            return self.route(frame, access.as_ref(), client);
        };
        metered(throttler, (frame.key, size), client.offload.clone(), || {
            self.route(frame, access.as_ref(), client)
        })
    }

    fn watch(&self, frame: &Bytes, arrived: Instant) -> Stopwatch<'_> {
        self.diagnostics.metrics.requests.watch(frame, arrived)
    }

    fn gate(&self) -> &ResponseGate {
        &self.gate
    }

    fn budget(&self) -> &ResponseBudget {
        &self.fetch.budget
    }
}

impl KafkaApis {
    fn resolve_quotas(&self, client: &mut Client, frame: &RequestFrame) {
        let previous = client.throttler.take();
        if self.metadata.has_client_quotas() && client.handshakes_done {
            let (image, names) =
                (self.metadata.load(), (client.user(), frame.client_id.as_deref().unwrap_or_default()));
            client.throttler = Some(Throttler::resolve(
                previous,
                &self.quotas,
                image.client_quotas(),
                names,
                &client.activity,
            ));
        }
    }

    /// Returns the forwarder for a request that counts towards `controller_mutation_rate`.
    fn mutation_forwarder(&self, frame: &RequestFrame, client: &Client) -> Option<Forwarder> {
        let strict_since = match frame.key {
            ApiKey::CreateTopics => 6,
            ApiKey::DeleteTopics => 5,
            ApiKey::CreatePartitions => 3,
            ApiKey::Metadata => client.throttler.as_ref()?.quota(QuotaType::ControllerMutation).map(|_| 0)?,
            _ => return None,
        };
        Some(self.forwarder.on_behalf_of(QuotaClient {
            user: client.user().to_owned(),
            client_id: frame.client_id.clone().unwrap_or_default(),
            strict: frame.version >= strict_since,
        }))
    }

    /// The match has no wildcard, so an API without a handler does not compile.
    #[deny(clippy::wildcard_enum_match_arm)]
    fn route(
        &self,
        mut frame: RequestFrame,
        access: Option<&Access>,
        client: &mut Client,
    ) -> Result<Begun, CloseReason> {
        let KafkaApis { settings, replicas, groups, transactions, .. } = self;
        let mutation_forwarder = self.mutation_forwarder(&frame, client);
        let forwarder = mutation_forwarder.as_ref().unwrap_or(&self.forwarder);
        let (key, version, is_query) = (frame.key, frame.version, diagnostics::is_query(&frame));
        // Produce and Fetch use none of these, and must not pay for them.
        let image = LazyCell::new(|| self.metadata.image());
        let view = || ClusterView { image: &image, listener: &client.listener };
        let (client_id, address) = (frame.client_id.take(), client.address.ip());
        let caller = || Caller {
            client_id: client_id.unwrap_or_default(),
            address,
            version,
            requester: access.map(|access| access.requester.clone()),
        };
        let call = Call::new(frame, access);
        let reply = match key {
            ApiKey::Produce => {
                let handle =
                    |it, responder| Ok(produce::handle(it, responder, client, access, &self.produce));
                return call.read_limited()?.reply(handle);
            }
            ApiKey::Fetch => call.read_limited()?.reply(|it: FetchRequest, responder| {
                let view = ClusterView { image: &self.metadata.load(), listener: &client.listener };
                let topics = it.topics.iter().map(|topic| view.topic_name(&topic.topic, topic.topic_id));
                client.activity.fetches(topics, it.isolation_level == 1);
                client.activity.fetches_at(it.topics.iter().flat_map(|topic| {
                    let name = view.topic_name(&topic.topic, topic.topic_id);
                    topic.partitions.iter().map(move |wanted| (name, wanted.partition, wanted.fetch_offset))
                }));
                fetch::handle(it, responder, client, access, &self.fetch)
            }),
            ApiKey::ShareFetch => call.read_limited()?.when_ready(|it: ShareFetchRequest| {
                let view = ClusterView { image: &self.metadata.load(), listener: &client.listener };
                client
                    .activity
                    .share_fetches(it.topics.iter().map(|topic| view.topic_name("", topic.topic_id)));
                share_fetch::fetch(it, client, access, (&self.shares, &self.fetch))
            }),
            ApiKey::ShareAcknowledge => call
                .read_limited()?
                .when_ready(|it| share_fetch::acknowledge(&it, client, access, (&self.shares, &self.fetch))),
            ApiKey::ApiVersions if is_query => {
                call.read()?.later(|it| diagnostics::handle(it, self.explainer.clone()))
            }
            ApiKey::ApiVersions => {
                call.read()?.now(|it| api_versions::handle(it, version, client, settings.id, &image))
            }
            ApiKey::SaslHandshake => call.read()?.now(sasl::handshake),
            ApiKey::SaslAuthenticate => call.read()?.now(sasl::authenticate),
            ApiKey::Metadata => {
                let view = ClusterView { image: &self.metadata.client_image(), listener: &client.listener };
                let brokers = view.metadata_brokers()?;
                call.read()?.now(|it: MetadataRequest| {
                    let topics = it.topics.iter().flatten();
                    client.activity.looks_up(
                        topics.map(|it| view.topic_name(it.name.as_deref().unwrap_or_default(), it.topic_id)),
                    );
                    let response = metadata::handle(
                        &it,
                        version,
                        &view,
                        access,
                        settings,
                        (groups, transactions),
                        forwarder,
                    );
                    MetadataResponse { brokers, ..response }
                })
            }
            ApiKey::FindCoordinator => {
                let view = ClusterView { image: &self.metadata.client_image(), listener: &client.listener };
                call.read_limited()?
                    .now(|it| find_coordinator::handle(it, version, &view, groups, transactions, forwarder))
            }
            ApiKey::ListOffsets => call.read_limited()?.deferred(|it| {
                list_offsets::handle(it, version, client.clone(), Arc::clone(&image), Arc::clone(replicas))
                    .map(ready)
            }),
            ApiKey::DeleteRecords => {
                call.read_limited()?.later(|it| delete_records::handle(it, &view(), replicas))
            }
            ApiKey::OffsetForLeaderEpoch => call
                .read_limited()?
                .now(|it| offset_for_leader_epoch::handle(it, &view(), &replicas.partitions)),
            ApiKey::DescribeConfigs => {
                call.read_limited()?.now(|it| describe_configs::handle(it, &image, settings))
            }
            ApiKey::DescribeCluster => call.read()?.now(|it| describe_cluster::handle(&it, &view())),
            ApiKey::DescribeTopicPartitions => {
                let page_limit = settings.config.get(keys::MAX_REQUEST_PARTITION_SIZE_LIMIT);
                call.read()?.now(|it| describe_topic_partitions::handle(&it, &view(), access, page_limit))
            }
            ApiKey::ListConfigResources => {
                call.read()?.now(|it| list_config_resources::handle(&it, version, &image))
            }
            ApiKey::DescribeLogDirs => call.read_limited()?.now(|it| {
                describe_log_dirs::handle(
                    it,
                    &settings.log_dir,
                    image.is_cordoned(settings.id),
                    &self.logs,
                    &replicas.partitions,
                )
            }),
            ApiKey::AlterReplicaLogDirs => call.read_limited()?.now(|it| {
                alter_replica_log_dirs::handle(
                    &it,
                    &view(),
                    &settings.log_dir,
                    image.is_cordoned(settings.id),
                    &self.logs,
                    &replicas.partitions,
                )
            }),
            ApiKey::DescribeClientQuotas => call.read()?.now(|it| client_quotas::describe(&it, &image)),
            ApiKey::CreateDelegationToken => {
                call.read()?.now(|it| delegation_tokens::create(it, client, access))
            }
            ApiKey::RenewDelegationToken => call.read()?.now(|it| delegation_tokens::renew(it, client)),
            ApiKey::ExpireDelegationToken => call.read()?.now(|it| delegation_tokens::expire(it, client)),
            ApiKey::DescribeDelegationToken => call.read()?.now(|it| delegation_tokens::describe(it, client)),
            ApiKey::DescribeAcls => call.read()?.now(|it| acls::describe(it, access.is_some(), &image)),
            ApiKey::DescribeUserScramCredentials => {
                call.read_limited()?.now(|it| scram_credentials::describe(it, &image))
            }
            ApiKey::InitProducerId => call
                .read()?
                .when_ready(|it| init_producer_id::handle(it, version, &self.producer_ids, transactions)),
            ApiKey::AddPartitionsToTxn => call
                .read_limited()?
                .when_ready(|it| transaction::add_partitions(it, version, &view(), transactions)),
            ApiKey::AddOffsetsToTxn => call.read()?.when_ready(|it| {
                groups.ensure_topic(&image, forwarder);
                transaction::add_offsets(it, version, groups, transactions)
            }),
            ApiKey::EndTxn => call.read()?.when_ready(|it| transaction::end(it, version, transactions)),
            ApiKey::WriteTxnMarkers => call
                .read_limited()?
                .when_ready(|it| transaction_admin::write_markers(it, &view(), transactions)),
            ApiKey::DescribeProducers => {
                call.read_limited()?.now(|it| describe_producers::handle(it, &view(), &replicas.partitions))
            }
            ApiKey::DescribeTransactions => {
                call.read_limited()?.now(|it| transaction_admin::describe(it, transactions))
            }
            ApiKey::ListTransactions => call
                .read()?
                .now(|it| transaction_admin::list(it, self.produce.clock.now().wall, transactions)),

            // Served by the group coordinator.
            ApiKey::JoinGroup => call.read()?.when_ready(|it: JoinGroupRequest| {
                client.activity.uses_group(&it.group_id);
                group_membership::join(it, caller(), groups)
            }),
            ApiKey::SyncGroup => {
                call.read_limited()?.when_ready(|it| group_membership::sync(it, caller(), groups))
            }
            ApiKey::Heartbeat => call.read()?.when_ready(|it: HeartbeatRequest| {
                client.activity.uses_group(&it.group_id);
                group_membership::heartbeat(it, caller(), groups)
            }),
            ApiKey::LeaveGroup => {
                call.read_limited()?.when_ready(|it| group_membership::leave(it, caller(), groups))
            }
            ApiKey::ConsumerGroupHeartbeat => {
                call.read_limited()?.when_ready(|it: ConsumerGroupHeartbeatRequest| {
                    client.activity.uses_group(&it.group_id);
                    group_membership::consumer_heartbeat(it, caller(), groups)
                })
            }
            ApiKey::OffsetCommit => call.read_limited()?.later(|it: OffsetCommitRequest| {
                client.activity.commits(&it.group_id, it.generation_id_or_member_epoch >= 0);
                group_offsets::commit(it, caller(), &view(), groups)
            }),
            ApiKey::TxnOffsetCommit => call.read_limited()?.deferred(|it| {
                txn_offset_commit::handle(it, caller(), &view(), &self.groups, &self.transactions)
            }),
            ApiKey::OffsetFetch => {
                call.read_limited()?.when_ready(|it| group_offsets::fetch(it, &caller(), groups))
            }
            ApiKey::OffsetDelete => {
                call.read_limited()?.when_ready(|it| group_offsets::delete(it, caller(), groups))
            }
            ApiKey::ListGroups => call.read()?.now(|it| group_admin::list(&it, groups)),
            ApiKey::DescribeGroups => {
                call.read_limited()?.now(|it| group_admin::describe_classic(it, version, groups))
            }
            ApiKey::ConsumerGroupDescribe => {
                call.read_limited()?.now(|it| group_admin::describe_consumer(it, groups))
            }
            ApiKey::DeleteGroups => {
                call.read_limited()?.when_ready(|it| group_admin::delete(it, &caller(), groups))
            }
            ApiKey::ShareGroupHeartbeat => {
                call.read_limited()?.when_ready(|it: ShareGroupHeartbeatRequest| {
                    client.activity.uses_group(&it.group_id);
                    group_membership::share_heartbeat(it, caller(), groups)
                })
            }
            ApiKey::ShareGroupDescribe => {
                call.read_limited()?.now(|it| group_admin::describe_share(it, groups))
            }
            ApiKey::DescribeShareGroupOffsets => call.read_limited()?.later(|it| {
                share_offsets::describe(it, Arc::clone(&image), Arc::clone(groups), Arc::clone(&self.shares))
            }),
            ApiKey::AlterShareGroupOffsets => {
                call.read_limited()?.when_ready(|it| share_offsets::alter(it, &image, groups))
            }
            ApiKey::DeleteShareGroupOffsets => {
                call.read_limited()?.when_ready(|it| share_offsets::delete(it, &image, groups))
            }

            // Forwarded to the active controller.
            ApiKey::CreateTopics => {
                call.read_limited()?.later(|it| create_topics::handle(it, forwarder.clone()))
            }
            ApiKey::DeleteTopics => call
                .read_limited()?
                .later(|it| delete_topics::handle(it, Arc::clone(&image), forwarder.clone())),
            ApiKey::CreatePartitions => call
                .read_limited()?
                .later(|it| create_partitions::handle(it, Arc::clone(&image), forwarder.clone())),
            ApiKey::ElectLeaders => call
                .read_limited()?
                .later(|it| elect_leaders::handle(it, Arc::clone(&image), forwarder.clone())),
            ApiKey::AlterPartitionReassignments => {
                call.read_limited()?.later(|it| reassignments::alter(it, forwarder.clone()))
            }
            ApiKey::ListPartitionReassignments => {
                call.read_limited()?.later(|it| reassignments::list(it, forwarder.clone()))
            }
            ApiKey::IncrementalAlterConfigs => call.read_limited()?.later(|it| {
                let stores = Arc::clone(&self.stores);
                alter_configs::incremental(
                    it,
                    Arc::clone(&image),
                    Arc::clone(settings),
                    stores,
                    forwarder.clone(),
                )
            }),
            ApiKey::AlterConfigs => call.read_limited()?.later(|it| {
                let stores = Arc::clone(&self.stores);
                alter_configs::replace(
                    it,
                    Arc::clone(&image),
                    Arc::clone(settings),
                    stores,
                    forwarder.clone(),
                )
            }),
            ApiKey::UnregisterBroker => {
                call.read()?.later(|it| unregister_broker::handle(it, forwarder.clone()))
            }
            ApiKey::AddRaftVoter => {
                call.read()?.later(|it| raft_voters::add(it, Arc::clone(&image), forwarder.clone()))
            }
            ApiKey::RemoveRaftVoter => {
                call.read()?.later(|it| raft_voters::remove(it, Arc::clone(&image), forwarder.clone()))
            }
            ApiKey::UpdateFeatures => {
                call.read_limited()?.later(|it| update_features::handle(it, version, forwarder.clone()))
            }
            ApiKey::DescribeQuorum => {
                let names = settings.config.controller_listeners();
                let listener = names.into_iter().next().unwrap_or_default();
                call.read_limited()?.later(|it| {
                    describe_quorum::handle(it, image.voter_changes_enabled(), listener, forwarder.clone())
                })
            }
            ApiKey::CreateAcls => {
                call.read_limited()?.later(|it| acls::create(it, access.is_some(), forwarder.clone()))
            }
            ApiKey::DeleteAcls => {
                call.read_limited()?.later(|it| acls::delete(it, access.is_some(), forwarder.clone()))
            }
            ApiKey::AlterClientQuotas => {
                call.read_limited()?.later(|it| client_quotas::alter(it, forwarder.clone()))
            }
            ApiKey::AlterUserScramCredentials => {
                call.read_limited()?.later(|it| scram_credentials::alter(it, forwarder.clone()))
            }
        };
        reply.map(Begun::Reply)
    }
}
