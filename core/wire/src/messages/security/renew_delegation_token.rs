//! RenewDelegationToken (39): extends the life of a delegation token.

use bytes::Bytes;

wire_structs! {
    /// The token, and how long it should stay valid from now.
    pub struct RenewDelegationTokenRequest {
        /// The token's HMAC, which serves as its password.
        hmac: Bytes = Hmac(0+),
        renew_period_ms: i64 = RenewPeriodMs(0+),
    }

    /// The new expiry time.
    pub struct RenewDelegationTokenResponse {
        error_code: i16 = ErrorCode(0+),
        expiry_timestamp_ms: i64 = ExpiryTimestampMs(0+),
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
    }
}
