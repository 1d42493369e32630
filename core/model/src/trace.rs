//! Ids for tracing a request across processes (W3C Trace Context).

use std::fmt;
use std::str::FromStr;

/// A trace id, as a `traceparent` header carries it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TraceId(pub u128);

impl TraceId {
    /// The record header that enables tracing of a write.
    pub const HEADER: &'static str = "traceparent";

    /// Returns the trace id of a `traceparent` value if its `sampled` flag is set. The value has the form
    /// `VERSION-TRACE_ID-SPAN_ID-FLAGS`, with 2, 32, 16 and 2 hexadecimal digits.
    pub fn sampled(parent: &[u8]) -> Option<TraceId> {
        let mut parts = std::str::from_utf8(parent).ok()?.split('-');
        let mut field = |digits: usize| {
            let is_lower_hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
            parts.next().filter(|part| part.len() == digits && part.bytes().all(is_lower_hex))
        };
        let version = field(2)?;
        let id = field(32)?;
        let span = field(16)?;
        let flags = field(2)?;

        // Version ff is forbidden, and only versions after 00 may have more fields.
        let invalid_version = version == "ff" || (version == "00" && parts.next().is_some());
        let sampled = u8::from_str_radix(flags, 16).ok()? & 1 == 1;
        if invalid_version || !sampled || span.bytes().all(|digit| digit == b'0') {
            return None;
        }
        id.parse().ok()
    }

    /// Formats a sampled `traceparent` value with the given span id. The invalid span id 0 becomes 1.
    pub fn parent(self, span: u64) -> String {
        format!("00-{self}-{:016x}-01", span.max(1))
    }
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// A text is not a trace id: it is not 32 hexadecimal digits, or they are all zero.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a trace id: expected 32 hexadecimal digits")]
pub struct ParseTraceIdError(String);

impl FromStr for TraceId {
    type Err = ParseTraceIdError;

    fn from_str(text: &str) -> Result<TraceId, ParseTraceIdError> {
        let is_well_formed = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        match u128::from_str_radix(text, 16) {
            Ok(id) if is_well_formed && id != 0 => Ok(TraceId(id)),
            _ => Err(ParseTraceIdError(text.to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sampled_requests_are_traced() {
        let id = TraceId(0xab);
        let parent = id.parent(7);
        assert_eq!(parent, "00-000000000000000000000000000000ab-0000000000000007-01");
        assert_eq!(TraceId::sampled(parent.as_bytes()), Some(id));
        for other in [
            &parent[..52],
            "",
            "00",
            &parent.replace("-01", "-00"),
            &parent.replace("ab", "00"),
            &parent.replace("ab", "+b"),
            &parent.replace("ab", "AB"),
            &parent.replacen("00", "ff", 1),
            &parent.replace('7', "0"),
            &format!("{parent}-00"),
        ] {
            assert_eq!(TraceId::sampled(other.as_bytes()), None, "{other}");
        }
        assert_eq!(TraceId::sampled(&[0xff; 55]), None);
    }
}
