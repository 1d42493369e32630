//! Finds the cluster that `minikafka up` runs in a data directory.
//!
//! A command that names no cluster normally connects to the default addresses, [`BOOTSTRAP`]. If a cluster is
//! running in `./minikafka-data`, the command uses that cluster's addresses and admin credentials instead,
//! unless a different cluster listens at the default addresses.

use std::borrow::Cow;
use std::io::{self, IsTerminal, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{LazyLock, Once};
use std::time::Duration;

use minikafka_cluster::{bootstrap_file, supervisor_pid};

use crate::errln;
use crate::failure::{Failure, Outcome};
use crate::flags::{BOOTSTRAP, Connection};
use crate::input::read_text;

/// The default data directory of `minikafka up`.
pub const DATA_DIR: &str = "minikafka-data";
/// The timeout for checking whether anything listens at a default address.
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

    /// Like [`Self::running_here`], for commands that prefer this cluster to the default addresses. Prints a
    /// note, once, if another cluster listens at one of those.
    pub fn preferred_here() -> Option<Self> {
        static NOTE: Once = Once::new();
        let cluster = Self::running_here()?;
        NOTE.call_once(|| {
            if let Some(address) = cluster.other_at_default_address() {
                errln!("note: using the cluster in ./{DATA_DIR}, not the one at {address}");
            }
        });
        Some(cluster)
    }

    /// The flags that name this cluster.
    fn flags(&self) -> String {
        let mut flags = format!("-b {}", self.bootstrap);
        flags.extend(self.command_config.iter().map(|file| format!(" --command-config {}", file.display())));
        flags
    }

    fn has_address(&self, address: &str) -> bool {
        self.bootstrap.split(',').any(|own| own == address)
    }

    fn has_default_address(&self) -> bool {
        BOOTSTRAP.split(',').any(|address| self.has_address(address))
    }

    /// Returns a default address at which another cluster listens. The addresses are tried in order, up to
    /// the first that belongs to this cluster.
    fn other_at_default_address(&self) -> Option<&'static str> {
        BOOTSTRAP.split(',').take_while(|address| !self.has_address(address)).find(|address| listens(address))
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

/// Whether this process may fall back to the cluster in the default data directory.
static MAY_FALL_BACK: AtomicBool = AtomicBool::new(false);

/// Lets this process fall back to the cluster in the default data directory. Call it only if the user gave no
/// address at all. [`Connection`] cannot tell that from a user who typed the default address.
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

    /// Returns which cluster to use, if the flags name none and a cluster runs in the default data directory.
    fn choice(&self) -> Option<&'static Choice> {
        // It is decided once, so that all connections of a command go to the same cluster.
        static CHOICE: LazyLock<Option<Choice>> = LazyLock::new(|| LocalCluster::running_here().map(choose));
        let is_allowed = MAY_FALL_BACK.load(Ordering::Relaxed) && !self.names_cluster();
        if is_allowed { CHOICE.as_ref() } else { None }
    }

    /// Whether these flags name no cluster, and the cluster in the default data directory was chosen for
    /// them.
    pub fn uses_local_cluster(&self) -> bool {
        matches!(self.choice(), Some(Choice::Local(_)))
    }

    /// Returns the flags in effect. They get the local cluster's addresses and credentials if they name no
    /// cluster, and no other cluster listens at the default addresses.
    pub(crate) fn resolved(&self) -> Cow<'_, Connection> {
        let cluster = match self.choice() {
            Some(Choice::Local(cluster)) => cluster,
            Some(Choice::Other { address, local }) => {
                note_other_cluster(address, local);
                return Cow::Borrowed(self);
            }
            None => return Cow::Borrowed(self),
        };

        // The local cluster's configuration file holds the admin's credentials. If the user sets
        // `security.protocol` with `-X` and the default addresses reach the cluster, the file is left out.
        // With other addresses the file is used, and `-X` overrides its keys.
        let has_own_login = self.set.iter().any(|(key, _)| key == "security.protocol");
        if has_own_login && cluster.has_default_address() {
            return Cow::Borrowed(self);
        }
        Cow::Owned(cluster.apply(self))
    }

    /// Asks before `action` is done to a cluster that the user may not have meant. Fails without a terminal.
    pub fn confirm_cluster(&self, action: &str) -> Outcome {
        let Some(Choice::Other { address, local }) = self.choice() else { return Ok(()) };
        if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
            let message = format!(
                "nothing was changed, because two clusters answer: one at {address}, and the one in \
                 ./{DATA_DIR} at {}",
                local.bootstrap
            );
            return Err(Failure::usage(message).hint(format!("pass -b {address}, or {}", local.flags())));
        }

        note_other_cluster(address, local);
        write!(io::stderr(), "{action} in the cluster at {address}? [y/N] ").map_err(Failure::error)?;
        let mut response = String::new();
        io::stdin().read_line(&mut response).map_err(Failure::error)?;
        match response.trim().to_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(Failure::error("nothing was changed").hint("name the cluster with -b")),
        }
    }
}

/// Which cluster a command uses if it names none, and a cluster runs in the default data directory.
enum Choice {
    /// The cluster in the data directory.
    Local(LocalCluster),
    /// Another cluster, which listens at a default address. A command that only reads uses it.
    Other { address: &'static str, local: LocalCluster },
}

/// Chooses between the local cluster and any other at a default address. Prints a note if it chooses the
/// local one at other than the default addresses.
fn choose(local: LocalCluster) -> Choice {
    if let Some(address) = local.other_at_default_address() {
        return Choice::Other { address, local };
    }
    if !local.has_default_address() {
        errln!("note: using the cluster in ./{DATA_DIR}");
    }
    Choice::Local(local)
}

fn note_other_cluster(address: &str, local: &LocalCluster) {
    static NOTE: Once = Once::new();
    NOTE.call_once(|| {
        errln!("note: using the cluster at {address}; for the one in ./{DATA_DIR}, pass {}", local.flags());
    });
}

fn listens(address: &str) -> bool {
    address.parse().is_ok_and(|address| TcpStream::connect_timeout(&address, PROBE_TIMEOUT).is_ok())
}
