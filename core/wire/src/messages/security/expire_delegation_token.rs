//! ExpireDelegationToken (40): changes when a delegation token expires, or expires it at once.

use bytes::Bytes;

wire_structs! {
    /// The token, and the period after which it expires.
    pub struct ExpireDelegationTokenRequest {
        /// The token's HMAC, which serves as its password.
        hmac: Bytes = Hmac(0+),
        expiry_time_period_ms: i64 = ExpiryTimePeriodMs(0+),
    }

    /// The new expiry time.
    pub struct ExpireDelegationTokenResponse {
        error_code: i16 = ErrorCode(0+),
        expiry_timestamp_ms: i64 = ExpiryTimestampMs(0+),
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
    }
}
