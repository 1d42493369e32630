//! The disk operations that hang, and the replicas that they stop. The disk watchdog finds them, and
//! heartbeats and diagnostics report them.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_model::{ControllerTime, TopicPartition};
use minikafka_node::IoOperation;

use crate::settings::BrokerSettings;

const MIN_IO_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a disk operation may take before it counts as hung. This is the session timeout, after which a
/// silent broker would be fenced too, but at least [`MIN_IO_TIMEOUT`].
pub(crate) fn io_timeout(settings: &BrokerSettings) -> Duration {
    settings.session_timeout.max(MIN_IO_TIMEOUT)
}

/// The findings of one check by the disk watchdog.
#[derive(Debug, Default)]
pub(crate) struct Hangs {
    /// The oldest operation that has timed out.
    pub(crate) oldest: Option<IoOperation>,
    /// Whether the entire disk hangs, and not just some files: even a write to a new file has timed out.
    pub(crate) is_whole_disk: bool,
    /// The replicas that cannot work, each with the operation that it waits for.
    pub(crate) replicas: BTreeMap<TopicPartition, IoOperation>,
    /// While any replica hangs, the controller requests test writes (*probes*), each with a timestamp from
    /// its own clock. This is the last timestamp that had arrived when the check began, so the controller
    /// knows that the findings are at least that recent.
    pub(crate) seen_after: Option<ControllerTime>,
    /// The last controller timestamp that had arrived when the latest probe began. `None` if that probe has
    /// not succeeded, or if the disk has been slow lately.
    pub(crate) probed_after: Option<ControllerTime>,
}
