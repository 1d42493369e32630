//! Builds a connected client from the connection flags.

use std::future::Future;
use std::time::Duration;

use minikafka_client::{Client, ClientBuilder, ConfigError};

use crate::failure::{Failure, Kind, Outcome};
use crate::flags::{BOOTSTRAP, Connection};

/// The default of `--timeout` for requests.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// The default of `--timeout` for record delivery.
const DEFAULT_DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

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
pub(crate) fn builder(flags: &Connection, extra: &[(&str, &str)]) -> Outcome<ClientBuilder> {
    let flags = &*flags.resolved();
    let millis = |time: Duration| time.as_millis().to_string();
    let timeout = flags.timeout.unwrap_or(DEFAULT_TIMEOUT);
    let delivery = flags.timeout.unwrap_or(DEFAULT_DELIVERY_TIMEOUT);
    let ours = [
        ("bootstrap.servers", BOOTSTRAP.to_owned()),
        ("client.id", "minikafka-cli".to_owned()),
        ("default.api.timeout.ms", millis(timeout)),
        ("max.block.ms", millis(timeout)),
        ("delivery.timeout.ms", millis(delivery)),
        ("socket.connection.setup.timeout.ms", millis(timeout.min(DEFAULT_TIMEOUT))),
    ];
    let mut builder = Client::builder();
    for (key, value) in &ours {
        builder = builder.set(key, value).map_err(bad_config)?;
    }
    if let Some(file) = &flags.command_config {
        builder = builder.from_properties(file).map_err(bad_config)?;
    }
    if flags.bootstrap != BOOTSTRAP {
        builder = builder.set("bootstrap.servers", &flags.bootstrap).map_err(bad_config)?;
    }
    for (key, value) in extra {
        builder = builder.set(key, value).map_err(bad_config)?;
    }
    for (key, value) in &flags.set {
        builder = builder.set(key, value).map_err(bad_config)?;
    }
    Ok(builder)
}

/// Builds a client and connects, so that an unreachable cluster is reported immediately.
pub async fn connect(flags: &Connection, extra: &[(&str, &str)]) -> Outcome<Client> {
    let client = builder(flags, extra)?.build().map_err(bad_config)?;
    client.connect().await?;
    Ok(client)
}
