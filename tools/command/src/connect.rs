//! Builds a connected client from the connection flags.

use std::future::Future;
use std::sync::Once;
use std::time::Duration;

use minikafka_client::{
    Admin, BrokerError, Client, ClientBuilder, ConfigError, Error, TopicView, canonical_key,
};
use minikafka_model::{ErrorCode, properties};

use crate::client_file::ClientKind;
use crate::diagnostics::Brokers;
use crate::failure::{Failure, Kind, Outcome};
use crate::flags::{BOOTSTRAP, Connection, duration};
use crate::input::read_text;

/// The default of `--timeout` for requests.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// The default of `--timeout` for record delivery.
const DEFAULT_DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The client's default of `linger.ms`.
const DEFAULT_LINGER: Duration = Duration::from_millis(5);

/// Runs a command on a new runtime until it completes or Ctrl-C interrupts it.
pub fn run<T>(work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::error)?;
    let outcome = runtime.block_on(async {
        tokio::select! {
            outcome = work => outcome,
            _ = tokio::signal::ctrl_c() => Err(Failure::of(Kind::Interrupted, "interrupted")),
        }
    });
    // A thread blocked on standard input must not delay the exit.
    runtime.shutdown_background();
    outcome
}

fn bad_config(error: ConfigError) -> Failure {
    Failure::usage(error)
}

/// Applies the defaults, then the configuration file, then the command line.
pub(crate) fn builder(
    flags: &Connection,
    kind: ClientKind,
    extra: &[(&str, &str)],
) -> Outcome<ClientBuilder> {
    let flags = &*flags.resolved();
    let millis = |time: Duration| time.as_millis().to_string();
    let timeout = flags.timeout.unwrap_or(DEFAULT_TIMEOUT);
    let mut file = Vec::new();
    if let Some(path) = &flags.command_config {
        let text = read_text(path)
            .map_err(|it| Failure::usage(format!("{} cannot be read: {it}", path.display())))?;
        file = properties::parse(&text);
        if file.is_empty() && path.is_file() {
            // A command builds a second client to explain a failure.
            static WARNING: Once = Once::new();
            WARNING.call_once(|| { crate::errln!(
                "warning: {} has no settings; a secured cluster needs security.protocol and credentials there",
                path.display()
            ); });
        }
    }
    let mut arguments: Vec<(&str, &str)> = extra.to_vec();
    arguments.extend(flags.set.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    if flags.bootstrap != BOOTSTRAP {
        arguments.insert(0, ("bootstrap.servers", &flags.bootstrap));
    }
    // A key that this client does not use is still checked for its spelling.
    let is_misspelled =
        |key: &str| matches!(Client::builder().set(key, ""), Err(ConfigError::UnknownKey { .. }));
    // `metadata.broker.list` is reported instead: a script must not move to another cluster.
    let replaces =
        |name: &str, key: &str| name != "metadata.broker.list" && canonical_key(name) == canonical_key(key);
    file.retain(|(_, key, _)| {
        (kind.uses(key) || is_misspelled(key)) && !arguments.iter().any(|(name, _)| replaces(name, key))
    });
    let given =
        file.iter().map(|(_, key, value)| (key.as_str(), value.as_str())).chain(arguments.iter().copied());
    let time = |key: &str| {
        let (_, value) = given
            .clone()
            .rfind(|(name, _)| *name == key || (flags.timeout.is_none() && replaces(name, key)))?;
        value.trim().parse().map(Duration::from_millis).ok().or_else(|| duration(value).ok())
    };
    // The default makes way for longer timeouts of the user's. `--timeout` instead shortens a request.
    let (linger, request) = (time("linger.ms").unwrap_or(DEFAULT_LINGER), time("request.timeout.ms"));
    let needed = linger.saturating_add(request.unwrap_or(DEFAULT_TIMEOUT));
    let delivery = flags.timeout.unwrap_or(DEFAULT_DELIVERY_TIMEOUT.max(needed));
    let drops_request_timeout = delivery < needed && time("delivery.timeout.ms").is_none();
    let ours = [
        ("bootstrap.servers", BOOTSTRAP.to_owned()),
        ("client.id", "minikafka-cli".to_owned()),
        ("default.api.timeout.ms", millis(timeout)),
        ("max.block.ms", millis(timeout)),
        ("delivery.timeout.ms", millis(delivery)),
        ("socket.connection.setup.timeout.ms", millis(timeout.min(DEFAULT_TIMEOUT))),
    ];
    let is_kept = |key: &str| !drops_request_timeout || key != "request.timeout.ms";
    let mut builder = Client::builder();
    // The default would have precedence over `message.timeout.ms`. Only `--timeout` should.
    let has_own_delivery = flags.timeout.is_none() && time("delivery.timeout.ms").is_some();
    for (key, value) in ours.iter().filter(|(key, _)| !has_own_delivery || *key != "delivery.timeout.ms") {
        builder = builder.set(key, value).map_err(bad_config)?;
    }
    let path = flags.command_config.clone().unwrap_or_default();
    for (line, key, value) in file.iter().filter(|(_, key, _)| is_kept(key)) {
        builder = builder
            .set(key, value)
            .map_err(|it| Failure::usage(format!("{}:{line}: {it}", path.display())))?;
    }
    for (key, value) in arguments.iter().filter(|(key, _)| is_kept(key)) {
        builder = builder.set(key, value).map_err(bad_config)?;
    }
    Ok(builder)
}

/// Builds an admin client and connects, so that an unreachable cluster is reported immediately.
pub async fn connect(flags: &Connection, extra: &[(&str, &str)]) -> Outcome<Client> {
    connect_as(flags, ClientKind::Admin, extra).await
}

/// Like [`connect`], for any kind of client.
pub async fn connect_as(flags: &Connection, kind: ClientKind, extra: &[(&str, &str)]) -> Outcome<Client> {
    let client = builder(flags, kind, extra)?.build().map_err(bad_config)?;
    client.connect().await?;
    Ok(client)
}

/// Like [`connect`], and also returns the same servers for queries. A pipe with the settings is read only once.
pub async fn connect_with_brokers(flags: &Connection) -> Outcome<(Client, Brokers)> {
    let builder = builder(flags, ClientKind::Admin, &[])?;
    let connector = builder.connector().map_err(bad_config)?;
    let client = builder.build().map_err(bad_config)?;
    client.connect().await?;
    Ok((client, Brokers::new(&flags.servers(), connector)))
}

/// Describes topics that the user named. Fails if one may not be described, which would look as if it had no
/// partitions.
pub async fn describe_permitted(admin: &Admin, names: &[String]) -> Result<Vec<TopicView>, Error> {
    let topics = admin.describe_topics(names).await?;
    let code = ErrorCode::TopicAuthorizationFailed;
    match topics.iter().find(|topic| topic.error == Some(code)) {
        Some(topic) => Err(Error::Broker {
            subject: format!("topic {}", topic.name),
            error: BrokerError { code, number: code.code(), message: None },
        }),
        None => Ok(topics),
    }
}
