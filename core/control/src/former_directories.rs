//! Keeps a replaced host from taking its broker id back. Otherwise:
//!
//! 1. Host A dies, and host B takes over broker 3 with an empty directory.
//! 2. A is repaired and boots. It is refused as a duplicate, and keeps trying.
//! 3. B restarts, and A wins the id. The records that only B has are no longer served.
//!
//! So the metadata lists the *former directories* of each broker id, and they cannot register again.
//!
//! There is one exception. A host that once started without its disk also has a former directory, which must
//! return without an operator. It has the address of its successor, and the two never run together.

use minikafka_metadata::{BrokerRegistration, FormerDirectory, Listener, Record};
use minikafka_model::{BrokerId, DirectoryId, ErrorCode};

use crate::command::RegisterBroker;
use crate::draft::Draft;
use crate::response::Refusal;

/// How many are remembered for each broker id. A broker without a persistent disk adds one at each start.
const MAX_FORMER_DIRECTORIES: usize = 64;

impl Draft<'_> {
    /// Refuses a registration from a directory that has been replaced by another, or by a copy on another
    /// host. A former directory passes if it has its successor's address and has never run beside it. The
    /// operator can force any registration through this check.
    pub(crate) fn check_not_superseded(&self, request: &RegisterBroker) -> Result<(), Refusal> {
        let Some(successor) = self.image.broker(request.broker) else { return Ok(()) };
        let is_other_address = !is_same_address(&request.listeners, successor);
        let is_superseded = match self.former_directory(request) {
            Some(former) => former.was_duplicate || is_other_address,
            None => is_other_address && self.image.identity_enabled() && was_copied(request, successor),
        };
        if !is_superseded || request.is_forced {
            return Ok(());
        }

        let text = format!(
            "broker {} was replaced: its directory is superseded by that of the host at {}. Stop this node and \
             keep it from starting. To return to this directory, and give up the records that only the other has, stop \
             the other host, create the file force-registration in log.dirs here, and restart (\"Replacing a host\" in \
             docs/operating/deploy.md)",
            request.broker,
            addresses(&successor.listeners)
        );
        Err(Refusal::new(ErrorCode::DuplicateBrokerRegistration, text))
    }

    /// The first former directory of the broker id that this registration lists, if any.
    pub(crate) fn former_directory(&self, request: &RegisterBroker) -> Option<FormerDirectory> {
        let directories = self.image.former_directories(request.broker);
        directories.iter().copied().find(|former| request.log_dirs.contains(&former.id))
    }

    /// Turns the registered directories into former ones, except for those in `next`, which the broker uses
    /// from here on. `next` is empty if the broker is removed.
    pub(crate) fn supersede_directories(&mut self, broker: BrokerId, next: &[DirectoryId]) {
        let registered = self.image.broker(broker).into_iter().flat_map(|known| &known.log_dirs);
        let mut former = self.image.former_directories(broker).to_vec();
        former.extend(registered.map(|id| FormerDirectory { id: *id, was_duplicate: false }));
        former.retain(|directory| !next.contains(&directory.id));

        // The oldest are forgotten first.
        let excess = former.len().saturating_sub(MAX_FORMER_DIRECTORIES);
        former.drain(..excess);
        self.set_former_directories(broker, former);
    }

    /// Records that these directories have tried to register while the registered process ran.
    pub(crate) fn mark_duplicates(&mut self, broker: BrokerId, duplicates: &[DirectoryId]) {
        let mut former = self.image.former_directories(broker).to_vec();
        for directory in &mut former {
            if duplicates.contains(&directory.id) {
                directory.was_duplicate = true;
            }
        }
        self.set_former_directories(broker, former);
    }

    /// Writes the list if it has changed, and if the level of `minikafka.version` allows this record.
    fn set_former_directories(&mut self, broker: BrokerId, directories: Vec<FormerDirectory>) {
        if self.image.identity_enabled() && self.image.former_directories(broker) != directories {
            self.put(Record::FormerDirectories { broker, directories });
        }
    }
}

/// Whether a copy of the sender's directory has registered since the sender last ran. The sender then
/// remembers an older broker epoch, whereas a directory that was only moved remembers the latest.
fn was_copied(request: &RegisterBroker, successor: &BrokerRegistration) -> bool {
    let missed_registration =
        request.history.is_some_and(|history| history.used.broker_epoch < successor.epoch);
    request.log_dirs == successor.log_dirs
        && request.incarnation != successor.incarnation
        && missed_registration
}

/// Whether the two share a listener name, and agree on the host and port of each shared one. The others are
/// ignored, because a listener may have been added meanwhile.
fn is_same_address(listeners: &[Listener], successor: &BrokerRegistration) -> bool {
    let mut shares_listener = false;
    for own in listeners {
        let Some(other) = successor.listener(&own.name) else { continue };
        if own.host != other.host || own.port != other.port {
            return false;
        }
        shares_listener = true;
    }
    shares_listener
}

/// Formats listeners for a message, as `host:port,host:port`.
pub(crate) fn addresses(listeners: &[Listener]) -> String {
    let address = |listener: &Listener| format!("{}:{}", listener.host.escape_debug(), listener.port);
    listeners.iter().map(address).collect::<Vec<_>>().join(",")
}
