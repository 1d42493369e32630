//! DeleteGroups (42): deletes empty groups and their offsets.

wire_structs! {
    /// The groups to delete.
    pub struct DeleteGroupsRequest {
        groups_names: Vec<String> = GroupsNames(0+),
    }

    /// The result for each group.
    pub struct DeleteGroupsResponse {
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
        results: Vec<GroupResult> = Results(0+),
    }

    /// The result of one group.
    pub struct GroupResult {
        group_id: String = GroupId(0+),
        error_code: i16 = ErrorCode(0+),
        error_message: Option<String> = ErrorMessage(3+) null(3+) default(null),
    }
}
