//! A second listener on each broker, for clients that cannot reach this machine's loopback address.
//!
//! The loopback listener stays, because a name such as `host.docker.internal` resolves only in containers.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use minikafka_node::net::host_port;

pub(crate) const LISTENER_NAME: &str = "EXTERNAL";

/// The name or address by which containers or other machines know this one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExternalHost {
    /// Brokers listen on this address only.
    Address(IpAddr),
    /// Brokers listen on all interfaces.
    Name(String),
}

#[derive(Debug, thiserror::Error)]
#[error("expected the name or address that clients connect to, without a port, such as host.docker.internal")]
pub struct InvalidHost;

impl ExternalHost {
    /// The address in `listeners`. For a name it has no host, which binds all interfaces.
    pub(crate) fn bound(&self, port: u16) -> String {
        match self {
            Self::Address(_) => self.advertised(port),
            Self::Name(_) => format!(":{port}"),
        }
    }

    /// The address in `advertised.listeners`.
    pub(crate) fn advertised(&self, port: u16) -> String {
        host_port(&self.to_string(), port)
    }
}

impl FromStr for ExternalHost {
    type Err = InvalidHost;

    fn from_str(text: &str) -> Result<Self, InvalidHost> {
        let is_label = |label: &str| {
            !label.is_empty() && label.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it))
        };
        // A name needs a letter. Otherwise a mistyped address such as `172.17.0` would open all interfaces.
        let is_name = text.split('.').all(is_label) && text.contains(char::is_alphabetic);
        match text.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) if !address.is_unspecified() => Ok(Self::Address(address)),
            Err(_) if is_name => Ok(Self::Name(text.to_owned())),
            _ => Err(InvalidHost),
        }
    }
}

impl fmt::Display for ExternalHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_binds_all_interfaces() {
        let bound = |text: &str| text.parse::<ExternalHost>().ok().map(|it| it.bound(1));
        assert_eq!(bound("host.docker.internal").as_deref(), Some(":1"));
        assert_eq!(bound("172.17.0.1").as_deref(), Some("172.17.0.1:1"));
        assert_eq!(bound("[::1]").as_deref(), Some("[::1]:1"));
        for text in ["", "0.0.0.0", "172.17.0", "host:9092", "a,b", "http://host"] {
            assert_eq!(bound(text), None, "{text}");
        }
    }
}
