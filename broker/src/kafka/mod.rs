//! The Kafka protocol server: listeners, connections, request routing and one handler per API.
//!
//! Each connection is one task, which reads requests, runs their handlers and writes the responses. Unlike in
//! Kafka, there is no request queue and no pool of handler threads. Read `connection.rs` first.
//!
//! # One Produce request
//!
//! 1. `listener.rs` accepts the connection. On a secured listener, `authentication/` then runs TLS and SASL.
//! 2. `frame_reader.rs` reads the request's bytes, its *frame*.
//! 3. `connection.rs` waits until the request may start: earlier requests or a quota (`quota/`) can delay it.
//! 4. `dispatch.rs` parses the header and chooses the handler. `call.rs` decodes the body, and checks the
//!    permissions that `authorization/` declares for the API.
//! 5. `handlers/produce/` validates each partition's batch (`payload.rs`, `batch_budget.rs`), and has the
//!    replica manager append it.
//! 6. The result is a `Reply` (`reply.rs`). With `acks=all` that is a future, which waits for the followers.
//!    The connection may start the next write meanwhile (`pipeline.rs`).
//! 7. `response_writer.rs` sends the response, after those of all earlier requests.
//!
//! Other APIs differ in steps 5 and 6. `handlers/fetch/mod.rs` follows a Fetch from there.
//!
//! # What keeps one client from harming the others
//!
//! | Resource | Limited in |
//! |---|---|
//! | Connections | `connection_quota.rs` |
//! | Time on a network thread | `offload.rs` |
//! | The memory of a request | `frame_reader.rs`, `item_limit.rs` |
//! | Decompression | `batch_budget.rs` |
//! | The memory of unread responses | `response_budget.rs` |
//! | Fetch sessions | `fetch_sessions.rs` |
//! | Byte and request rates | `quota/` |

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
mod fetch_size;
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
pub(crate) use offload::Workers;
pub(crate) use quota::QuotaManager;
pub(crate) use response_budget::ResponseBudget;
