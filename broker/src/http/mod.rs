//! The broker's HTTP endpoints: readiness, state, events, configuration and metrics.

mod gauges;
mod handler;
mod state;
mod watch;

pub(crate) use gauges::Gauges;
pub(crate) use handler::BrokerHttp;
pub(crate) use state::StateReader;
