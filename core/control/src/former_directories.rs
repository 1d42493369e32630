//! Keeps a replaced host from taking its broker id back. Otherwise:
//!
//! 1. Host A dies, and host B takes over broker 3 with an empty directory.
//! 2. A is repaired and boots. It is refused as a duplicate, and keeps trying.
//! 3. B restarts, and A wins the id. The records that only B has are no longer served.
//!
//! A host that once started without its disk also has a former directory, and that one must return unaided. It has
//! the address of its successor, and the two never run together.

use minikafka_metadata::{BrokerRegistration, FormerDirectory, Listener, Record};
use minikafka_model::{BrokerId, DirectoryId, ErrorCode};

use crate::command::RegisterBroker;
use crate::draft::Draft;
use crate::response::Refusal;

/// A broker without a lasting disk adds one at each start.
const MAX_FORMER_DIRECTORIES: usize = 64;

impl Draft<'_> {
    /// Refuses a former directory, unless it is on the host of its successor.
    pub(crate) fn check_not_superseded(&self, it: &RegisterBroker) -> Result<(), Refusal> {
        let Some(successor) = self.image.broker(it.broker) else { return Ok(()) };
        let is_other_address = !is_same_address(&it.listeners, successor);
        let is_superseded = match self.former_directory(it) {
            Some(former) => former.was_duplicate || is_other_address,
            None => is_other_address && self.image.identity_enabled() && was_copied(it, successor),
        };
        if !is_superseded || it.is_forced {
            return Ok(());
        }

        let text = format!(
            "broker {} was replaced: its directory is superseded by that of the host at {}. Stop this node and \
             keep it from starting. To return to this directory, and give up the records that only the other has, stop \
             the other host, create the file force-registration in log.dirs here, and restart (\"Replacing a host\" in \
             docs/operating/deploy.md)",
            it.broker,
            addresses(&successor.listeners)
        );
        Err(Refusal::new(ErrorCode::DuplicateBrokerRegistration, text))
    }

    /// The directory of a registration, if the broker id had it before.
    pub(crate) fn former_directory(&self, it: &RegisterBroker) -> Option<FormerDirectory> {
        self.image
            .former_directories(it.broker)
            .iter()
            .copied()
            .find(|former| it.log_dirs.contains(&former.id))
    }

    /// Records that `next` takes the place of the registered directories. It is empty if the broker is removed.
    pub(crate) fn supersede_directories(&mut self, broker: BrokerId, next: &[DirectoryId]) {
        let registered = self.image.broker(broker).into_iter().flat_map(|known| &known.log_dirs);
        let mut former = self.image.former_directories(broker).to_vec();
        former.extend(registered.map(|id| FormerDirectory { id: *id, was_duplicate: false }));
        former.retain(|it| !next.contains(&it.id));
        former.drain(..former.len().saturating_sub(MAX_FORMER_DIRECTORIES));
        self.set_former_directories(broker, former);
    }

    /// Records that these directories have tried to register while the registered process ran.
    pub(crate) fn mark_duplicates(&mut self, broker: BrokerId, duplicates: &[DirectoryId]) {
        let mut former = self.image.former_directories(broker).to_vec();
        for directory in &mut former {
            directory.was_duplicate |= duplicates.contains(&directory.id);
        }
        self.set_former_directories(broker, former);
    }

    fn set_former_directories(&mut self, broker: BrokerId, directories: Vec<FormerDirectory>) {
        if self.image.identity_enabled() && self.image.former_directories(broker) != directories {
            self.put(Record::FormerDirectories { broker, directories });
        }
    }
}

/// Whether a copy of this directory has registered since it last ran. A directory that has moved remembers the
/// latest registration.
fn was_copied(it: &RegisterBroker, successor: &BrokerRegistration) -> bool {
    it.log_dirs == successor.log_dirs
        && it.incarnation != successor.incarnation
        && it.history.is_some_and(|history| history.used.broker_epoch < successor.epoch)
}

/// Only the listeners that both have are compared, because one may have been added meanwhile.
fn is_same_address(listeners: &[Listener], successor: &BrokerRegistration) -> bool {
    let mut pairs = listeners.iter().filter_map(|own| Some((own, successor.listener(&own.name)?))).peekable();
    pairs.peek().is_some() && pairs.all(|(own, other)| own.host == other.host && own.port == other.port)
}

pub(crate) fn addresses(listeners: &[Listener]) -> String {
    let address = |listener: &Listener| format!("{}:{}", listener.host.escape_debug(), listener.port);
    listeners.iter().map(address).collect::<Vec<_>>().join(",")
}
