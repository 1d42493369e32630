//! Builds a client from `--bootstrap-server` and `--command-config`, with the Java client's error messages.

use std::future::Future;
use std::net::ToSocketAddrs;
use std::time::Duration;

use minikafka_client::{Client, ConfigError, ProducerOptions};
use minikafka_command::{Brokers, ClientKind, bare_address, read_commented, read_text};
use minikafka_model::encoding::Comments;
use minikafka_model::properties::parse;

use crate::cause;
use crate::java::Exception;
use crate::options::ParsedOptions;
use crate::tool::{Stop, err};

const CONFIG_EXCEPTION: &str = "org.apache.kafka.common.config.ConfigException";

pub(crate) const JAVA_PRODUCER: ProducerOptions =
    ProducerOptions { waits_in_line: false, waits_for_leader: true, min_batch_records: 0 };

/// The error for `--bootstrap-controller`: minikafka's controllers serve only gRPC.
pub(crate) const NO_KAFKA_CONTROLLER: &str =
    "minikafka's controllers do not serve the Kafka protocol; connect to a broker with --bootstrap-server";

/// Why no client can be built. Java throws a `ConfigException` for each cause, but wraps only some in another
/// exception.
#[derive(Debug)]
pub(crate) enum SettingsError {
    /// A value has the wrong type, or is not among the allowed ones.
    InvalidValue { key: String, value: String, problem: String },
    /// `bootstrap.servers` has an empty element.
    EmptyServer,
    /// The addresses are missing or unusable, or the client refuses the settings for another reason.
    Unusable(String),
}

impl From<SettingsError> for Exception {
    fn from(error: SettingsError) -> Exception {
        let message = match error {
            SettingsError::InvalidValue { key, value, problem } => {
                format!("Invalid value {value} for configuration {key}: {problem}")
            }
            SettingsError::EmptyServer => {
                "Configuration 'bootstrap.servers' values must not be empty.".to_owned()
            }
            SettingsError::Unusable(message) => message,
        };
        Exception::new(CONFIG_EXCEPTION, message)
    }
}

impl From<SettingsError> for Stop {
    fn from(error: SettingsError) -> Stop {
        Stop::Thrown(error.into())
    }
}

/// Runs a future on a new runtime.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("failed to create the runtime");
    let result = runtime.block_on(work);
    // A thread blocked on standard input must not delay the exit.
    runtime.shutdown_background();
    result
}

/// Reads a text file. The error has Kafka's message, followed by the cause unless the file is simply missing.
pub(crate) fn read_file(path: &str) -> Result<String, Exception> {
    read_text(path).map_err(|error| {
        let cause =
            if error.kind() == std::io::ErrorKind::NotFound { String::new() } else { format!(": {error}") };
        Exception::new("java.io.IOException", format!("Unable to read file {path}{cause}"))
    })
}

/// Reads a `.properties` file.
pub(crate) fn properties(path: &str) -> Result<Vec<(String, String)>, Exception> {
    let text = read_commented(path, Comments::Properties).map_err(|error| {
        let class = match error.kind() {
            std::io::ErrorKind::IsADirectory => "java.io.IOException",
            std::io::ErrorKind::NotFound => "java.nio.file.NoSuchFileException",
            std::io::ErrorKind::PermissionDenied => "java.nio.file.AccessDeniedException",
            _ => return Exception::new("java.io.IOException", format!("{path}: {error}")),
        };
        Exception::new(class, path)
    })?;
    Ok(parse(&text).into_iter().map(|(_, key, value)| (key, value)).collect())
}

/// Validates addresses as the Java client does, and returns those that resolve. Fails if none resolves.
pub(crate) fn check_addresses(servers: &str) -> Result<Vec<String>, SettingsError> {
    let all: Vec<&str> = servers.split(',').map(str::trim).collect();
    if servers.is_empty() {
        return Err(unusable("You must set either bootstrap.servers or bootstrap.controllers"));
    }
    if all.iter().any(|server| server.is_empty()) {
        return Err(SettingsError::EmptyServer);
    }

    let mut resolvable = Vec::new();
    for server in all {
        if host_and_port(server)?.to_socket_addrs().is_ok_and(|mut addresses| addresses.next().is_some()) {
            // Keep a scheme such as `SSL://`, so that the client can check it against `security.protocol`.
            let has_secure_scheme = server.contains("SSL://") || server.starts_with("SASL_");
            let address = if has_secure_scheme { server } else { bare_address(server) };
            resolvable.push(address.to_owned());
        }
    }
    if resolvable.is_empty() {
        return Err(unusable("No resolvable bootstrap urls given in bootstrap.servers"));
    }
    Ok(resolvable)
}

fn host_and_port(server: &str) -> Result<(&str, u16), SettingsError> {
    let invalid = |what: &str| unusable(&format!("Invalid {what} in bootstrap.servers: {server}"));
    let (host, port) = bare_address(server).rsplit_once(':').ok_or_else(|| invalid("url"))?;
    if port.is_empty() || port.bytes().any(|byte| !byte.is_ascii_digit()) {
        return Err(invalid("url"));
    }

    let port = port.parse().map_err(|_| invalid("port"))?;
    let host = if host.is_empty() { "localhost" } else { host.trim_matches(['[', ']']) };
    Ok((host, port))
}

fn unusable(message: &str) -> SettingsError {
    SettingsError::Unusable(message.to_owned())
}

/// The default `client.id` of each tool.
pub const CLIENT_IDS: [&str; 11] = [
    "GetOffsetShell",
    "admin-1",
    "adminclient-1",
    "console-consumer",
    "console-producer",
    "console-share-consumer",
    "log-dirs-tool",
    "perf-consumer-client",
    "perf-producer-client",
    "producer-1",
    "reassign-partitions-tool",
];

/// The client configuration of a tool.
#[derive(Debug, Clone, Default)]
pub(crate) struct Settings {
    /// Settings that the tool requires. They override the file.
    pub(crate) own: Vec<(String, String)>,
    /// `bootstrap.servers`.
    pub(crate) servers: String,
    /// The settings from `--command-config`, to which some tools add their defaults and command-line
    /// properties. A later entry overrides an earlier one. Unknown keys are ignored, as in Kafka.
    pub(crate) file: Vec<(String, String)>,
}

impl Settings {
    /// Reads `--bootstrap-server` and `--command-config`.
    pub(crate) fn admin(args: &ParsedOptions, client_id: &str) -> Result<Settings, Exception> {
        let servers = args.value("bootstrap-server")?.unwrap_or_default().to_owned();
        let file = args.value("command-config")?.map(properties).transpose()?.unwrap_or_default();
        Ok(Settings { own: vec![("client.id".to_owned(), client_id.to_owned())], servers, file })
    }

    /// Returns the last value of a key in `file`.
    pub(crate) fn last(&self, key: &str) -> Option<&str> {
        self.file.iter().rfind(|(it, _)| it == key).map(|(_, value)| value.as_str())
    }

    /// Sets the timeout of each call, unless the file sets one.
    pub(crate) fn with_timeout(mut self, limit: Duration) -> Settings {
        self.file.insert(0, ("default.api.timeout.ms".to_owned(), limit.as_millis().to_string()));
        self
    }

    /// Builds the client without connecting.
    pub(crate) fn client(&self, kind: ClientKind) -> Result<Client, SettingsError> {
        let mut builder = Client::builder().quiet();
        for (key, value) in self.file.iter().filter(|(key, _)| kind.uses(key)).chain(&self.own) {
            // minikafka's client also accepts two keys of librdkafka, and its aliases of Kafka's keys.
            // Kafka's tools ignore those as unknown, so they are skipped here too.
            if ["partitioner", "enable.auto.offset.store"].contains(&key.as_str())
                || minikafka_client::canonical_key(key) != key
            {
                continue;
            }
            if key == "auto.offset.reset" && value.starts_with("by_duration:") {
                err(format_args!("WARN {key}={value} is not supported; using latest"));
                continue;
            }
            builder = match builder.clone().set(key, value) {
                Ok(builder) => builder,
                Err(ConfigError::UnknownKey { .. }) => builder,
                Err(error) => return Err(bad_value(key, value, &error)),
            };
        }

        let servers = check_addresses(&self.servers)?;
        let config_error = |error: ConfigError| SettingsError::Unusable(error.to_string());
        // Java accepts port 0 and then fails to connect. Such addresses are dropped here. If no other
        // remains, a normally closed port stands in, so that the connection fails in the same way.
        let servers: Vec<&str> = servers.iter().map(String::as_str).filter(|s| !s.ends_with(":0")).collect();
        let servers = if servers.is_empty() { "127.0.0.1:1".to_owned() } else { servers.join(",") };
        cause::set_brokers(Brokers::new(&servers, builder.connector().map_err(config_error)?));
        builder.set("bootstrap.servers", servers).map_err(config_error)?.build().map_err(config_error)
    }

    /// Like [`Settings::client`], but wraps errors as Java's admin client does.
    pub(crate) fn admin_client(&self) -> Result<Client, Stop> {
        self.client(ClientKind::Admin).map_err(|cause| {
            // Java validates the values before it constructs the client.
            if matches!(cause, SettingsError::InvalidValue { .. } | SettingsError::EmptyServer) {
                return Stop::Thrown(cause.into());
            }
            let text = "Failed to create new KafkaAdminClient";
            Stop::Caused(Exception::new("org.apache.kafka.common.KafkaException", text), cause.into())
        })
    }
}

/// The allowed values of enumerated keys, in Kafka's order.
const CHOICES: &[(&str, &str)] = &[
    ("acks", "all, -1, 0, 1"),
    ("compression.type", "none, gzip, snappy, lz4, zstd"),
    ("group.protocol", "CONSUMER, CLASSIC"),
    ("isolation.level", "read_committed, read_uncommitted"),
];

/// Rewords the client's error about a setting as the Java client would report it.
fn bad_value(key: &str, value: &str, error: &ConfigError) -> SettingsError {
    let problem = match CHOICES.iter().find(|(known, _)| *known == key) {
        Some((_, words)) => format!("String must be one of: {words}"),
        None if !matches!(error, ConfigError::BadValue { .. }) => {
            return SettingsError::Unusable(error.to_string());
        }
        None if value.parse::<i64>().is_ok() => "Value must be at least 0".to_owned(),
        None => "Not a number of type INT".to_owned(),
    };
    SettingsError::InvalidValue { key: key.to_owned(), value: value.to_owned(), problem }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(servers: &str, timeout: &str) -> Option<Stop> {
        let own = vec![("request.timeout.ms".to_owned(), timeout.to_owned())];
        Settings { own, servers: servers.to_owned(), file: Vec::new() }.admin_client().err()
    }

    #[test]
    fn the_admin_client_wraps_only_the_errors_of_its_construction() {
        let Some(Stop::Thrown(invalid)) = refusal("", "soon") else { panic!("expected a bare exception") };
        assert_eq!(
            invalid.message(),
            "Invalid value soon for configuration request.timeout.ms: Not a number of type INT"
        );
        assert!(matches!(refusal(",", "1000"), Some(Stop::Thrown(_))));

        let Some(Stop::Caused(_, cause)) = refusal("no-port", "1000") else { panic!("expected a cause") };
        assert_eq!(cause.message(), "Invalid url in bootstrap.servers: no-port");
    }
}
