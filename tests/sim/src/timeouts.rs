//! The timeouts that detect a failure. Most runs shorten them, so that a few seconds hold many failovers.

use std::time::Duration;

use minikafka_raft::Timers;
use minikafka_replication::LifecycleConfig;

use crate::context::Context;
use crate::setup::{SESSION, ms};

pub(crate) struct Timeouts {
    pub(crate) quorum: Timers,
    pub(crate) lifecycle: LifecycleConfig,
    /// How long a broker waits for a controller's response.
    pub(crate) call: Duration,
    /// How long a command may wait in a controller's queue, and for its commit.
    pub(crate) command: Duration,
    /// How long a broker's metadata stream may be silent.
    pub(crate) feed: Duration,
}

impl Timeouts {
    pub(crate) fn of(cx: &Context) -> Timeouts {
        let lifecycle = LifecycleConfig { registration_timeout: ms(3_600_000), ..LifecycleConfig::default() };
        if cx.workload.has_deployed_timers {
            let quorum = cx.setup.deployed_quorum_timers;
            let call = lifecycle.session_timeout / 2;
            return Timeouts { quorum, lifecycle, call, command: ms(5000), feed: ms(5000) };
        }

        let lifecycle = LifecycleConfig {
            heartbeat_interval: ms(300),
            session_timeout: SESSION,
            shutdown_timeout: ms(2000),
            ..lifecycle
        };
        Timeouts { quorum: Timers::SHORT, lifecycle, call: ms(400), command: ms(500), feed: ms(1200) }
    }
}
