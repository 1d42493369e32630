//! Broker addresses.

use std::fmt;
use std::str::FromStr;

use minikafka_model::config::split_address;

/// A host (name or IP address) and a port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    /// Host name or IP address, without brackets.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl FromStr for Address {
    type Err = String;

    /// Parses `host:port` or `[IPv6]:port`. An empty host is localhost.
    /// A scheme such as `PLAINTEXT://` and a trailing slash are ignored,
    /// but a scheme that requests encryption or authentication is an error.
    fn from_str(text: &str) -> Result<Address, String> {
        let scheme = text.split_once("://").map(|(scheme, _)| scheme.trim().to_ascii_uppercase());
        if let Some(scheme @ ("SSL" | "SASL_SSL" | "SASL_PLAINTEXT")) = scheme.as_deref() {
            return Err(format!("'{text}' uses {scheme}, which must be set as security.protocol"));
        }
        match split_address(text) {
            Some(("", port @ 1..)) => Ok(Address { host: "localhost".to_owned(), port }),
            Some((host, port @ 1..)) => Ok(Address { host: host.to_owned(), port }),
            _ => Err(format!("'{text}' is not host:port")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_and_shown() {
        for text in ["kafka1:9092", "127.0.0.1:1", "[::1]:9092"] {
            assert_eq!(text.parse::<Address>().map(|a| a.to_string()), Ok(text.to_owned()));
        }
        for text in
            ["", "host", "host:", "host:0", "host:99999", "::1", "ssl://h:1", "a://h:1/path", "[::1:9092"]
        {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }

    #[test]
    fn schemes_slashes_and_bare_ipv6_are_accepted() {
        for (text, expected) in [
            (":1", "localhost:1"),
            ("PLAINTEXT://h:1", "h:1"),
            (" my_listener://[::1]:1/ ", "[::1]:1"),
            ("::1:9092", "[::1]:9092"),
        ] {
            assert_eq!(text.parse::<Address>().expect(text).to_string(), expected);
        }
    }
}
