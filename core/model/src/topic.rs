//! Topic names with a meaning of their own.

/// Whether this is one of Kafka's internal topics, which clients may not produce to. Any other name, even one
/// that begins with two underscores, is a user's.
pub fn is_internal(name: &str) -> bool {
    matches!(name, "__consumer_offsets" | "__transaction_state" | "__share_group_state")
}
