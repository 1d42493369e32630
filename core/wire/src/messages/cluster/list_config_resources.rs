//! ListConfigResources (74): lists the resources that have a configuration.

wire_structs! {
    /// Requests the resources of the given types.
    pub struct ListConfigResourcesRequest {
        /// The resource types to list, numbered as in DescribeConfigs. An empty list selects all.
        resource_types: Vec<i8> = ResourceTypes(1+),
    }

    /// The resources.
    pub struct ListConfigResourcesResponse {
        /// How long the client must wait for a quota, in milliseconds.
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
        /// The error code, or 0 on success.
        error_code: i16 = ErrorCode(0+),
        config_resources: Vec<ConfigResource> = ConfigResources(0+),
    }

    /// One resource.
    pub struct ConfigResource {
        /// The resource's name, such as a topic name, broker id or group id.
        resource_name: String = ResourceName(0+),
        /// 2: topic; 4: broker; 8: broker logger; 16: client metrics; 32: group.
        resource_type: i8 = ResourceType(1+) default(16),
    }
}
