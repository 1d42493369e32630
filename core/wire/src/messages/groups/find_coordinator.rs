//! FindCoordinator (10): finds the broker that coordinates a group or a transaction.

wire_structs! {
    /// The keys to look up. The key type is 0 for groups, 1 for transactions and 2 for share partitions.
    pub struct FindCoordinatorRequest {
        key: String = Key(0-3),
        key_type: i8 = KeyType(1+) default(0),
        coordinator_keys: Vec<String> = CoordinatorKeys(4+),
    }

    /// One coordinator up to version 3, and one for each key from version 4.
    pub struct FindCoordinatorResponse {
        throttle_time_ms: i32 = ThrottleTimeMs(1+),
        error_code: i16 = ErrorCode(0-3),
        error_message: Option<String> = ErrorMessage(1-3) null(1-3),
        node_id: i32 = NodeId(0-3),
        host: String = Host(0-3),
        port: i32 = Port(0-3),
        coordinators: Vec<Coordinator> = Coordinators(4+),
    }

    /// The coordinator of one key.
    pub struct Coordinator {
        key: String = Key(4+),
        node_id: i32 = NodeId(4+),
        host: String = Host(4+),
        port: i32 = Port(4+),
        error_code: i16 = ErrorCode(4+),
        error_message: Option<String> = ErrorMessage(4+) null(4+),
    }
}
