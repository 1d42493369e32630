//! IncrementalAlterConfigs (44): changes individual configs of a resource, and keeps the rest.

wire_structs! {
    /// Changes configs.
    pub struct IncrementalAlterConfigsRequest {
        resources: Vec<ConfigResource> = Resources(0+),
        /// Whether to validate the request without applying it.
        validate_only: bool = ValidateOnly(0+),
    }

    /// A resource whose configs change.
    pub struct ConfigResource {
        /// 2: topic; 4: broker; 8: broker logger; 32: group.
        resource_type: i8 = ResourceType(0+),
        /// The topic name, broker id or group id. An empty broker id stands for all brokers.
        resource_name: String = ResourceName(0+),
        configs: Vec<ConfigChange> = Configs(0+),
    }

    /// One change of one config key.
    pub struct ConfigChange {
        name: String = Name(0+),
        /// 0: set; 1: delete; 2: append; 3: subtract.
        config_operation: i8 = ConfigOperation(0+),
        value: Option<String> = Value(0+) null(0+),
    }

    /// The result for each resource.
    pub struct IncrementalAlterConfigsResponse {
        /// How long the client must wait for a quota, in milliseconds.
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
        responses: Vec<ResourceResponse> = Responses(0+),
    }

    /// The result for one resource.
    pub struct ResourceResponse {
        /// The error code, or 0 on success.
        error_code: i16 = ErrorCode(0+),
        error_message: Option<String> = ErrorMessage(0+) null(0+),
        /// 2: topic; 4: broker; 8: broker logger; 32: group.
        resource_type: i8 = ResourceType(0+),
        /// The topic name, broker id or group id. An empty broker id stands for all brokers.
        resource_name: String = ResourceName(0+),
    }
}
