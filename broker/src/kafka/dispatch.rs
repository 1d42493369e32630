//! Routes each request to its handler, like Kafka's class `KafkaApis`.
//!
//! A connection calls [`RequestHandler::begin`] with each frame. That parses the header, looks up the
//! client's permissions and quotas, and goes on to [`KafkaApis::route`], which has one arm for each API.

use std::cell::LazyCell;
use std::future::ready;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::FutureExt;
use minikafka_group::Caller;
use minikafka_metadata::quota::QuotaType;
use minikafka_model::ErrorCode;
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
use super::handlers::produce::HandlerOutput;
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
use crate::diagnostics::explain::Explainer;
use crate::event::NodeEvent;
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
    /// The listeners' TLS stores, to check that a config change leaves them loadable.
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
        if self.interceptor.is_active() { Some(&self.interceptor) } else { None }
    }

    fn begin(&self, client: &mut Client, frame: Bytes) -> Result<HandlerOutput, CloseReason> {
        let size = frame.len();
        let frame = match RequestFrame::parse(frame) {
            Ok(frame) => frame,
            // A client that is newer than the broker learns which versions of ApiVersions it may use
            // (KIP-511).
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
        let Some(throttler) = client.throttler.clone().filter(|throttler| throttler.has_any_quota()) else {
            return self.route(frame, access.as_ref(), client);
        };
        metered(throttler, frame.key, size, client.offload.clone(), || {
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
    /// Sets `client.throttler` for this request. No quota applies before the handshakes have settled the
    /// user.
    fn resolve_quotas(&self, client: &mut Client, frame: &RequestFrame) {
        let previous = client.throttler.take();
        if self.metadata.has_client_quotas() && client.handshakes_done {
            let image = self.metadata.load();
            client.throttler = Some(Throttler::resolve(
                previous,
                &self.quotas,
                image.client_quotas(),
                client.user(),
                frame.client_id.as_deref().unwrap_or_default(),
                &client.activity,
            ));
        }
    }

    /// Returns the forwarder for a request that counts towards `controller_mutation_rate`.
    fn mutation_forwarder(&self, frame: &RequestFrame, client: &Client) -> Option<Forwarder> {
        // The first version that the controller may refuse with THROTTLING_QUOTA_EXCEEDED (KIP-599).
        let strict_since = match frame.key {
            ApiKey::CreateTopics => 6,
            ApiKey::DeleteTopics => 5,
            ApiKey::CreatePartitions => 3,
            // Metadata may create topics, but rarely does. Building a forwarder is only worth it for a client
            // that has this quota.
            ApiKey::Metadata if client.throttler.as_ref()?.quota(QuotaType::ControllerMutation).is_some() => {
                0
            }
            _ => return None,
        };

        Some(self.forwarder.on_behalf_of(QuotaClient {
            user: client.user().to_owned(),
            client_id: frame.client_id.clone().unwrap_or_default(),
            strict: frame.version >= strict_since,
        }))
    }

    /// Notes for the diagnostics which topics the client reads, and at which offsets.
    fn record_fetch(&self, request: &FetchRequest, client: &Client) {
        let view = ClusterView { image: &self.metadata.load(), listener: &client.listener };
        let topics = request.topics.iter().map(|topic| view.topic_name(&topic.topic, topic.topic_id));
        client.activity.fetches(topics, request.isolation_level == fetch::READ_COMMITTED);

        client.activity.fetches_at(request.topics.iter().flat_map(|topic| {
            let name = view.topic_name(&topic.topic, topic.topic_id);
            topic.partitions.iter().map(move |wanted| (name, wanted.partition, wanted.fetch_offset))
        }));
    }

    /// Decodes and authorizes a request, and runs its handler.
    ///
    /// Each arm decodes with `read`, or with `read_limited` if the number of items needs a limit. The next
    /// method authorizes the request, and says what the handler returns:
    ///
    /// - `now`: the response.
    /// - `when_ready`: a future, which is polled at once.
    /// - `later`: a future, which is polled when all earlier responses are ready.
    /// - `deferred`: a future that must complete before the next request starts. It yields a second future,
    ///   which is treated as with `later`.
    /// - `reply`: a reply that it has encoded itself.
    ///
    /// Clippy refuses a wildcard that matches an API, so an API without a handler fails the lints.
    #[deny(clippy::wildcard_enum_match_arm)]
    fn route(
        &self,
        mut frame: RequestFrame,
        access: Option<&Access>,
        client: &mut Client,
    ) -> Result<HandlerOutput, CloseReason> {
        let KafkaApis { settings, replicas, groups, transactions, .. } = self;
        let mutation_forwarder = self.mutation_forwarder(&frame, client);
        let forwarder = mutation_forwarder.as_ref().unwrap_or(&self.forwarder);
        let RequestFrame { key, version, .. } = frame;
        // The queries of minikafka's own tools travel inside ApiVersions requests.
        let is_query = diagnostics::is_query(&frame);
        let client_id = frame.client_id.take();
        let address = client.address.ip();

        // These are lazy, because Produce and Fetch use none of them.
        let image = LazyCell::new(|| self.metadata.image());
        let view = || ClusterView { image: &image, listener: &client.listener };
        let caller = || Caller {
            client_id: client_id.unwrap_or_default(),
            address,
            version,
            requester: access.map(|access| access.requester.clone()),
        };

        let call = Call::new(frame, access);
        let reply = match key {
            // Records.
            ApiKey::Produce => {
                return call.read_limited()?.reply(|request, responder| {
                    Ok(produce::handle(request, responder, client, access, &self.produce))
                });
            }
            ApiKey::Fetch => call.read_limited()?.reply(|request, responder| {
                self.record_fetch(&request, client);
                fetch::handle(request, responder, client, access, &self.fetch)
            }),
            ApiKey::ShareFetch => call.read_limited()?.when_ready(|request: ShareFetchRequest| {
                let view = ClusterView { image: &self.metadata.load(), listener: &client.listener };
                let topics = request.topics.iter().map(|topic| view.topic_name("", topic.topic_id));
                client.activity.share_fetches(topics);
                share_fetch::fetch(request, client, access, &self.shares, &self.fetch)
            }),
            ApiKey::ShareAcknowledge => call.read_limited()?.when_ready(|request| {
                share_fetch::acknowledge(&request, client, access, &self.shares, &self.fetch)
            }),

            // Handshakes and discovery. `client_image` names this broker as a partition's leader only once
            // the local replica has become the leader.
            ApiKey::ApiVersions if is_query => {
                call.read()?.later(|request| diagnostics::handle(request, self.explainer.clone()))
            }
            ApiKey::ApiVersions => call
                .read()?
                .now(|request| api_versions::handle(request, version, client, settings.id, &image)),
            ApiKey::SaslHandshake => call.read()?.now(sasl::handshake),
            ApiKey::SaslAuthenticate => call.read()?.now(sasl::authenticate),
            ApiKey::Metadata => {
                let view = ClusterView { image: &self.metadata.client_image(), listener: &client.listener };
                let brokers = view.metadata_brokers()?;
                call.read()?.now(|request: MetadataRequest| {
                    client.activity.looks_up(request.topics.iter().flatten().map(|topic| {
                        view.topic_name(topic.name.as_deref().unwrap_or_default(), topic.topic_id)
                    }));
                    let response = metadata::handle(
                        &request,
                        version,
                        &view,
                        access,
                        settings,
                        (groups, transactions),
                        forwarder,
                    );
                    let unknown = ErrorCode::UnknownTopicOrPartition.code();
                    let missing = response.topics.iter().filter(|topic| topic.error_code == unknown);
                    client.activity.misses(missing.filter_map(|topic| topic.name.as_deref()));
                    MetadataResponse { brokers, ..response }
                })
            }
            ApiKey::FindCoordinator => {
                let view = ClusterView { image: &self.metadata.client_image(), listener: &client.listener };
                call.read_limited()?.now(|request| {
                    find_coordinator::handle(request, version, &view, groups, transactions, forwarder)
                })
            }

            // The offsets of local replicas.
            ApiKey::ListOffsets => call.read_limited()?.deferred(|request| {
                let client = client.clone();
                list_offsets::handle(request, version, client, Arc::clone(&image), Arc::clone(replicas))
                    .map(ready)
            }),
            ApiKey::DeleteRecords => {
                call.read_limited()?.later(|request| delete_records::handle(request, &view(), replicas))
            }
            ApiKey::OffsetForLeaderEpoch => call
                .read_limited()?
                .now(|request| offset_for_leader_epoch::handle(request, &view(), &replicas.partitions)),

            // Administration that this broker serves by itself.
            ApiKey::DescribeConfigs => {
                call.read_limited()?.now(|request| describe_configs::handle(request, &image, settings))
            }
            ApiKey::DescribeCluster => {
                call.read()?.now(|request| describe_cluster::handle(&request, &view()))
            }
            ApiKey::DescribeTopicPartitions => {
                let page_limit = settings.config.get(keys::MAX_REQUEST_PARTITION_SIZE_LIMIT);
                call.read()?
                    .now(|request| describe_topic_partitions::handle(&request, &view(), access, page_limit))
            }
            ApiKey::ListConfigResources => {
                call.read()?.now(|request| list_config_resources::handle(&request, version, &image))
            }
            ApiKey::DescribeLogDirs => call.read_limited()?.now(|request| {
                describe_log_dirs::handle(
                    request,
                    &settings.log_dir,
                    image.is_cordoned(settings.id),
                    &self.logs,
                    &replicas.partitions,
                )
            }),
            ApiKey::AlterReplicaLogDirs => call.read_limited()?.now(|request| {
                alter_replica_log_dirs::handle(
                    &request,
                    &view(),
                    &settings.log_dir,
                    image.is_cordoned(settings.id),
                    &self.logs,
                    &replicas.partitions,
                )
            }),
            ApiKey::DescribeClientQuotas => {
                call.read()?.now(|request| client_quotas::describe(&request, &image))
            }
            ApiKey::CreateDelegationToken => {
                call.read()?.now(|request| delegation_tokens::create(request, client, access))
            }
            ApiKey::RenewDelegationToken => {
                call.read()?.now(|request| delegation_tokens::renew(request, client))
            }
            ApiKey::ExpireDelegationToken => {
                call.read()?.now(|request| delegation_tokens::expire(request, client))
            }
            ApiKey::DescribeDelegationToken => {
                call.read()?.now(|request| delegation_tokens::describe(request, client))
            }
            ApiKey::DescribeAcls => {
                call.read()?.now(|request| acls::describe(request, access.is_some(), &image))
            }
            ApiKey::DescribeUserScramCredentials => {
                call.read_limited()?.now(|request| scram_credentials::describe(request, &image))
            }

            // Producer ids and transactions.
            ApiKey::InitProducerId => call.read()?.when_ready(|request| {
                init_producer_id::handle(request, version, &self.producer_ids, transactions)
            }),
            ApiKey::AddPartitionsToTxn => call
                .read_limited()?
                .when_ready(|request| transaction::add_partitions(request, version, &view(), transactions)),
            ApiKey::AddOffsetsToTxn => call.read()?.when_ready(|request| {
                groups.ensure_topic(&image, forwarder);
                transaction::add_offsets(request, version, groups, transactions)
            }),
            ApiKey::EndTxn => {
                call.read()?.when_ready(|request| transaction::end(request, version, transactions))
            }
            ApiKey::WriteTxnMarkers => call
                .read_limited()?
                .when_ready(|request| transaction_admin::write_markers(request, &view(), transactions)),
            ApiKey::DescribeProducers => call
                .read_limited()?
                .now(|request| describe_producers::handle(request, &view(), &replicas.partitions)),
            ApiKey::DescribeTransactions => {
                call.read_limited()?.now(|request| transaction_admin::describe(request, transactions))
            }
            ApiKey::ListTransactions => call
                .read()?
                .now(|request| transaction_admin::list(request, self.produce.clock.now().wall, transactions)),

            // The group coordinator: membership.
            ApiKey::JoinGroup => call.read()?.when_ready(|request: JoinGroupRequest| {
                client.activity.uses_group(&request.group_id);
                group_membership::join(request, caller(), groups)
            }),
            ApiKey::SyncGroup => {
                call.read_limited()?.when_ready(|request| group_membership::sync(request, caller(), groups))
            }
            ApiKey::Heartbeat => call.read()?.when_ready(|request: HeartbeatRequest| {
                client.activity.uses_group(&request.group_id);
                group_membership::heartbeat(request, caller(), groups)
            }),
            ApiKey::LeaveGroup => {
                call.read_limited()?.when_ready(|request| group_membership::leave(request, caller(), groups))
            }
            ApiKey::ConsumerGroupHeartbeat => {
                call.read_limited()?.when_ready(|request: ConsumerGroupHeartbeatRequest| {
                    client.activity.uses_group(&request.group_id);
                    group_membership::consumer_heartbeat(request, caller(), groups)
                })
            }

            // The group coordinator: offsets and administration.
            ApiKey::OffsetCommit => call.read_limited()?.later(|request: OffsetCommitRequest| {
                let is_member = request.generation_id_or_member_epoch >= 0;
                client.activity.commits(&request.group_id, is_member);
                group_offsets::commit(request, caller(), &view(), groups)
            }),
            ApiKey::TxnOffsetCommit => call.read_limited()?.deferred(|request| {
                txn_offset_commit::handle(request, caller(), &view(), groups, transactions)
            }),
            ApiKey::OffsetFetch => {
                call.read_limited()?.when_ready(|request| group_offsets::fetch(request, &caller(), groups))
            }
            ApiKey::OffsetDelete => {
                call.read_limited()?.when_ready(|request| group_offsets::delete(request, caller(), groups))
            }
            ApiKey::ListGroups => call.read()?.now(|request| group_admin::list(&request, groups)),
            ApiKey::DescribeGroups => {
                call.read_limited()?.now(|request| group_admin::describe_classic(request, version, groups))
            }
            ApiKey::ConsumerGroupDescribe => {
                call.read_limited()?.now(|request| group_admin::describe_consumer(request, groups))
            }
            ApiKey::DeleteGroups => {
                call.read_limited()?.when_ready(|request| group_admin::delete(request, &caller(), groups))
            }

            // The group coordinator: share groups.
            ApiKey::ShareGroupHeartbeat => {
                call.read_limited()?.when_ready(|request: ShareGroupHeartbeatRequest| {
                    client.activity.uses_group(&request.group_id);
                    group_membership::share_heartbeat(request, caller(), groups)
                })
            }
            ApiKey::ShareGroupDescribe => {
                call.read_limited()?.now(|request| group_admin::describe_share(request, groups))
            }
            ApiKey::DescribeShareGroupOffsets => call.read_limited()?.later(|request| {
                let image = Arc::clone(&image);
                share_offsets::describe(request, image, Arc::clone(groups), Arc::clone(&self.shares))
            }),
            ApiKey::AlterShareGroupOffsets => {
                call.read_limited()?.when_ready(|request| share_offsets::alter(request, &image, groups))
            }
            ApiKey::DeleteShareGroupOffsets => {
                call.read_limited()?.when_ready(|request| share_offsets::delete(request, &image, groups))
            }

            // Forwarded to the active controller: topics and configs.
            ApiKey::CreateTopics => {
                call.read_limited()?.later(|request| create_topics::handle(request, forwarder.clone()))
            }
            ApiKey::DeleteTopics => call
                .read_limited()?
                .later(|request| delete_topics::handle(request, Arc::clone(&image), forwarder.clone())),
            ApiKey::CreatePartitions => call
                .read_limited()?
                .later(|request| create_partitions::handle(request, Arc::clone(&image), forwarder.clone())),
            ApiKey::ElectLeaders => call.read_limited()?.later(|request| {
                elect_leaders::handle(request, Arc::clone(&image), forwarder.clone(), self.explainer.clone())
            }),
            ApiKey::AlterPartitionReassignments => {
                call.read_limited()?.later(|request| reassignments::alter(request, forwarder.clone()))
            }
            ApiKey::ListPartitionReassignments => {
                call.read_limited()?.later(|request| reassignments::list(request, forwarder.clone()))
            }
            ApiKey::IncrementalAlterConfigs => call.read_limited()?.later(|request| {
                let stores = Arc::clone(&self.stores);
                let image = Arc::clone(&image);
                alter_configs::incremental(request, image, Arc::clone(settings), stores, forwarder.clone())
            }),
            ApiKey::AlterConfigs => call.read_limited()?.later(|request| {
                let stores = Arc::clone(&self.stores);
                let image = Arc::clone(&image);
                alter_configs::replace(request, image, Arc::clone(settings), stores, forwarder.clone())
            }),

            // Forwarded to the active controller: nodes and features.
            ApiKey::UnregisterBroker => {
                call.read()?.later(|request| unregister_broker::handle(request, forwarder.clone()))
            }
            ApiKey::AddRaftVoter => {
                call.read()?.later(|request| raft_voters::add(request, Arc::clone(&image), forwarder.clone()))
            }
            ApiKey::RemoveRaftVoter => call
                .read()?
                .later(|request| raft_voters::remove(request, Arc::clone(&image), forwarder.clone())),
            ApiKey::UpdateFeatures => call
                .read_limited()?
                .later(|request| update_features::handle(request, version, forwarder.clone())),
            ApiKey::DescribeQuorum => {
                let names = settings.config.controller_listeners();
                let listener = names.into_iter().next().unwrap_or_default();
                call.read_limited()?.later(|request| {
                    let voters_may_change = image.voter_changes_enabled();
                    describe_quorum::handle(request, voters_may_change, listener, forwarder.clone())
                })
            }

            // Forwarded to the active controller: ACLs, quotas and credentials.
            ApiKey::CreateAcls => call
                .read_limited()?
                .later(|request| acls::create(request, access.is_some(), forwarder.clone())),
            ApiKey::DeleteAcls => call
                .read_limited()?
                .later(|request| acls::delete(request, access.is_some(), forwarder.clone())),
            ApiKey::AlterClientQuotas => {
                call.read_limited()?.later(|request| client_quotas::alter(request, forwarder.clone()))
            }
            ApiKey::AlterUserScramCredentials => {
                call.read_limited()?.later(|request| scram_credentials::alter(request, forwarder.clone()))
            }
            _ => Err(CloseReason::NotServed(format!("{key} has no handler"))),
        };
        reply.map(HandlerOutput::Reply)
    }
}
