//! Admin calls for topics, configs, offsets, groups and brokers. Batch calls return one result per item.

mod acls;
mod cluster;
mod configs;
mod features;
mod group_offsets;
mod groups;
mod handle;
mod log_dirs;
mod offsets;
mod partitions;
mod producers;
mod quorum;
mod reassignments;
mod records;
mod scram;
mod topics;
mod transactions;

pub use cluster::{ClusterDescription, ClusterNode};
pub(crate) use configs::min_insync_replicas;
pub use configs::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource, ConfigSynonym};
pub use features::{FeatureChange, FeatureUpdate};
pub use group_offsets::{PartitionLag, ResetTo};
pub use groups::{GroupDescription, GroupListing, GroupMember};
pub use handle::Admin;
pub(crate) use handle::millis;
pub use log_dirs::{LogDir, LogDirReplica};
pub use offsets::{EpochEnd, FoundOffset, OffsetSpec};
pub(crate) use offsets::{request_epoch_ends, request_offsets};
pub use partitions::{ElectionType, EligibleLeaders, MorePartitions, TopicDescription};
pub use producers::ActiveProducer;
pub use quorum::{QuorumDescription, QuorumReplica, VoterEndpoint};
pub use reassignments::Reassignment;
pub use scram::ScramCredentialInfo;
pub use topics::{CreatedTopic, NewTopic};
pub use transactions::{TransactionDescription, TransactionFilter, TransactionListing};
