//! The subscriptions and assignments that consumers exchange through JoinGroup and SyncGroup. Encode and
//! decode them with [`embedded`](crate::embedded). No version is flexible.

use bytes::Bytes;

/// The protocol type of groups that use these formats.
pub const PROTOCOL_TYPE: &str = "consumer";

/// The newest version of both formats.
pub const LATEST_VERSION: i16 = 3;

wire_structs! {
    /// A member's protocol metadata.
    pub struct Subscription {
        topics: Vec<String> = Topics(0+),
        user_data: Option<Bytes> = UserData(0+) null(0+),
        owned_partitions: Vec<TopicPartitions> = OwnedPartitions(1+),
        generation_id: i32 = GenerationId(2+) default(-1),
        rack_id: Option<String> = RackId(3+) null(3+),
    }

    /// A member's assignment.
    pub struct Assignment {
        assigned_partitions: Vec<TopicPartitions> = AssignedPartitions(0+),
        user_data: Option<Bytes> = UserData(0+) null(0+),
    }

    /// Partitions of one topic.
    pub struct TopicPartitions {
        topic: String = Topic(0+),
        partitions: Vec<i32> = Partitions(0+),
    }
}
