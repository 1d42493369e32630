//! The Kafka protocol server: listeners, connections, request routing and one handler per API.

mod authentication;
mod authorization;
mod batch_budget;
mod call;
mod client;
mod closable;
mod cluster_view;
mod connection;
mod connection_quota;
mod dispatch;
mod fetch_sessions;
mod frame_reader;
mod handlers;
mod intercept;
mod item_limit;
mod listener;
mod offload;
mod payload;
mod pipeline;
mod quota;
mod read_order;
mod reply;
mod response_budget;
mod response_writer;
mod watched_partitions;

pub(crate) use authentication::{ListenerSecurity, SecuredListeners};
pub(crate) use authorization::Authorizer;
pub(crate) use cluster_view::check_topic_name;
pub(crate) use dispatch::KafkaApis;
pub(crate) use fetch_sessions::FetchSessions;
pub(crate) use handlers::fetch::FetchHandler;
pub(crate) use handlers::produce::ProduceHandler;
pub(crate) use intercept::Interceptor;
pub(crate) use listener::{Acceptor, BindError, BoundListener, accept_all};
pub(crate) use quota::QuotaManager;
pub(crate) use response_budget::ResponseBudget;
