//! The client: configuration, connections and metadata that producer, consumer and admin share.

use std::path::Path;
use std::sync::Arc;

use crate::admin::Admin;
use crate::config::{ClientConfig, ConfigError, Settings};
use crate::consumer::ConsumerBuilder;
use crate::error::Error;
use crate::metadata::ClusterView;
use crate::producer::Producer;
use crate::shared::Shared;

/// A client of one cluster. Clones share connections and metadata; the last one closes them.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use minikafka_client::{Client, Record};
///
/// let client = Client::builder().bootstrap("127.0.0.1:9092").set("linger.ms", "2")?.build()?;
/// let producer = client.producer();
/// let delivery = producer.send(Record::to("orders").key("k").value("v")).await?;
/// let stored = delivery.await?;
/// println!("stored in {stored}");
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

/// Collects settings by typed methods or by Kafka's names.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct ClientBuilder {
    settings: Settings,
    problem: Option<ConfigError>,
}

impl ClientBuilder {
    /// `bootstrap.servers`: `host:port`, with commas between. A wrong address is told by [`ClientBuilder::build`].
    pub fn bootstrap(self, servers: impl AsRef<str>) -> ClientBuilder {
        self.keep("bootstrap.servers", servers.as_ref())
    }

    /// `client.id`: how this client names itself to brokers.
    pub fn client_id(self, id: impl AsRef<str>) -> ClientBuilder {
        self.keep("client.id", id.as_ref())
    }

    /// Any key by Kafka's name.
    ///
    /// # Errors
    /// A key that is not known (with the nearest one that is), a value that it does not take.
    pub fn set(mut self, key: &str, value: impl AsRef<str>) -> Result<ClientBuilder, ConfigError> {
        self.settings.set(key, value.as_ref())?;
        Ok(self)
    }

    /// Every key of a `.properties` file.
    ///
    /// # Errors
    /// A file that cannot be read; a line that is wrong, with its number.
    pub fn from_properties(mut self, path: impl AsRef<Path>) -> Result<ClientBuilder, ConfigError> {
        self.settings.read(path.as_ref())?;
        Ok(self)
    }

    /// Keys of the environment: with the prefix `KAFKA_`, `KAFKA_LINGER_MS=2` is `linger.ms=2`. Empty variables are left out.
    ///
    /// # Errors
    /// As [`ClientBuilder::set`], naming the variable.
    pub fn from_env(mut self, prefix: &str) -> Result<ClientBuilder, ConfigError> {
        for (name, value) in std::env::vars_os() {
            let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
            if let Some(rest) = name.strip_prefix(prefix)
                && !rest.is_empty()
                && !value.is_empty()
            {
                let key = rest.to_ascii_lowercase().replace('_', ".");
                let named = |error: ConfigError| ConfigError::Conflict(format!("{name}: {error}"));
                self.settings.set(&key, &value).map_err(named)?;
            }
        }
        Ok(self)
    }

    /// The client. Nothing is connected yet: the first call connects. Must be called inside a tokio runtime, which then runs the
    /// client's tasks.
    ///
    /// # Errors
    /// Settings that are missing or do not go together.
    pub fn build(self) -> Result<Client, ConfigError> {
        if let Some(problem) = self.problem {
            return Err(problem);
        }
        let config = Arc::new(self.settings.finish()?);
        Ok(Client { shared: Arc::new(Shared::start(config)) })
    }

    fn keep(mut self, key: &str, value: &str) -> ClientBuilder {
        if let Err(problem) = self.settings.set(key, value) {
            self.problem.get_or_insert(problem);
        }
        self
    }
}

impl Client {
    /// Begins to configure a client.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// The configuration in force.
    pub fn config(&self) -> &ClientConfig {
        &self.shared.config
    }

    /// Tries every bootstrap server once, so that a cluster that is not there is told at once.
    ///
    /// # Errors
    /// [`Error::Unreachable`] with the reason for every address.
    pub async fn connect(&self) -> Result<(), Error> {
        self.shared.keeper.any().await.map(|_| ())
    }

    /// Topics, configs and nodes of the cluster.
    pub fn admin(&self) -> Admin {
        Admin::new(self.shared.clone())
    }

    /// A producer with the configuration of this client.
    pub fn producer(&self) -> Producer {
        Producer::start(self.shared.clone())
    }

    /// Begins to configure a consumer of assigned partitions.
    pub fn consumer(&self) -> ConsumerBuilder {
        ConsumerBuilder::new(self.shared.clone())
    }

    #[cfg(test)]
    pub(crate) fn refresh(&self) {
        self.shared.keeper.refresh();
    }

    /// What this client believes about the cluster now; empty before the first call.
    pub fn view(&self) -> Arc<ClusterView> {
        self.shared.keeper.view()
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client")
            .field("config", &self.shared.config.diff_from_default())
            .finish_non_exhaustive()
    }
}
