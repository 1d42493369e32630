//! Finds the cluster that `minikafka up` runs in a data directory.

use std::borrow::Cow;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use minikafka_cluster::{bootstrap_file, supervisor_pid};

use crate::errln;
use crate::flags::{BOOTSTRAP, Connection};
use crate::input::read_text;

/// The default data directory of `minikafka up`.
const DATA_DIR: &str = "minikafka-data";
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// How to connect to the cluster of a data directory.
#[derive(Debug, Clone)]
pub struct LocalCluster {
    bootstrap: String,
    command_config: Option<PathBuf>,
}

impl LocalCluster {
    /// The cluster that has been started in `directory`, whether or not it runs now.
    pub fn in_directory(directory: &Path) -> Option<Self> {
        Some(Self {
            bootstrap: read_text(bootstrap_file(directory)).ok()?.trim().to_owned(),
            command_config: Some(directory.join("security/client.properties")).filter(|it| it.is_file()),
        })
    }

    /// The cluster that runs in the default data directory.
    pub fn running_here() -> Option<Self> {
        let directory = Path::new(DATA_DIR);
        supervisor_pid(directory).ok().flatten().and_then(|_| Self::in_directory(directory))
    }

    /// Returns the flags with this cluster's addresses and credentials.
    pub fn apply(&self, flags: &Connection) -> Connection {
        Connection {
            bootstrap: self.bootstrap.clone(),
            command_config: self.command_config.clone(),
            ..flags.clone()
        }
    }
}

/// Whether this process may fall back to the cluster of its directory.
static MAY_FALL_BACK: AtomicBool = AtomicBool::new(false);

/// Allows the fallback. The caller knows that the user gave no address, not even the default one, which
/// [`Connection`] cannot tell from none.
pub fn allow_local_cluster() {
    MAY_FALL_BACK.store(true, Ordering::Relaxed);
}

impl Connection {
    /// Whether these flags select a cluster other than the default one.
    pub fn names_cluster(&self) -> bool {
        self.bootstrap != BOOTSTRAP
            || self.command_config.is_some()
            || self.set.iter().any(|(key, _)| key == "bootstrap.servers")
    }

    /// Falls back to the cluster of this directory if none is named and nothing listens at the default addresses.
    pub(crate) fn resolved(&self) -> Cow<'_, Connection> {
        // It is decided once, so that all connections of a command go to the same cluster.
        static FALLBACK: LazyLock<Option<LocalCluster>> = LazyLock::new(|| {
            let cluster = LocalCluster::running_here().filter(|_| !default_broker_listens())?;
            errln!("note: using the cluster in ./{DATA_DIR}");
            Some(cluster)
        });
        let is_allowed = MAY_FALL_BACK.load(Ordering::Relaxed) && !self.names_cluster();
        match is_allowed.then(|| FALLBACK.as_ref()).flatten() {
            Some(cluster) => Cow::Owned(cluster.apply(self)),
            None => Cow::Borrowed(self),
        }
    }
}

fn default_broker_listens() -> bool {
    let mut addresses = BOOTSTRAP.split(',').filter_map(|address| address.parse::<SocketAddr>().ok());
    addresses.any(|address| TcpStream::connect_timeout(&address, PROBE_TIMEOUT).is_ok())
}
