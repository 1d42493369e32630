//! SaslHandshake (17).

wire_structs! {
    /// Selects a SASL mechanism. After version 0 the tokens follow as bare frames.
    pub struct SaslHandshakeRequest {
        mechanism: String = Mechanism(0+),
    }

    /// The mechanisms that the listener enables.
    pub struct SaslHandshakeResponse {
        error_code: i16 = ErrorCode(0+),
        mechanisms: Vec<String> = Mechanisms(0+),
    }
}
