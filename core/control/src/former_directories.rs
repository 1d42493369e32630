//! Keeps a replaced host from taking its broker id back. Without this rule, the following could happen:
//!
//! 1. Host A dies, and host B takes over broker 3 with an empty directory.
//! 2. A is repaired and boots. It is refused as a duplicate, and keeps trying.
//! 3. B restarts, and A wins the id. The records that only B has are no longer served.
//!
//! So the metadata lists the *former directories* of each broker id, and a broker with such a directory
//! cannot register again. The registration that has replaced it is its *successor*.
//!
//! There is one exception. If a host once starts without its disk mounted, it registers with a new, empty
//! directory, and the directory on the disk becomes a former one. When the disk is mounted again, the broker
//! must be able to return without an operator. This case is recognised by two things: the broker has the same
//! address as its successor, and the two have never run at the same time.
//!
//! A directory that returns has outdated logs, because it missed what its successor stored. The broker learns
//! this by finding its own directory in the list. So the directory stays listed until the broker is unfenced:
//! if the start is interrupted before that, the next start finds it again.

use jiff::Timestamp;
use minikafka_metadata::{BrokerRegistration, FormerDirectory, Listener, Record};
use minikafka_model::config::keys;
use minikafka_model::{BrokerId, DirectoryId, ErrorCode, WallMs};

use crate::command::RegisterBroker;
use crate::draft::Draft;
use crate::duplicates::addresses;
use crate::response::Refusal;
use crate::session::Sessions;

/// The most former directories for one broker id. A broker without a persistent disk adds one at each start.
const MAX_FORMER_DIRECTORIES: usize = 64;

impl Draft<'_> {
    /// Refuses a registration with a former directory, unless it is a disk that was mounted again, or the
    /// operator forces it.
    ///
    /// The refusal never expires, however long the successor has been down, because the successor may hold
    /// acknowledged records that no other replica has.
    pub(crate) fn check_not_superseded(
        &self,
        sessions: &Sessions,
        request: &RegisterBroker,
    ) -> Result<(), Refusal> {
        let Some(successor) = self.image.broker(request.broker) else { return Ok(()) };
        let Some(former) = self.former_directory(request) else { return Ok(()) };

        // The current registration already has this directory: an earlier start was admitted, and was
        // interrupted before the broker was unfenced.
        let was_admitted_earlier = successor.log_dirs.contains(&former.id);
        let is_mounted_again = !former.was_duplicate && is_same_address(&request.listeners, successor);
        // The operator forces a registration either unconditionally, or by naming the successor's directory.
        let names_successor = successor.log_dirs.iter().any(|id| request.forced_over.contains(id));
        let is_forced = request.is_forced || names_successor;
        if was_admitted_earlier || is_mounted_again || is_forced {
            return Ok(());
        }

        let text = describe_conflict(request, successor, &last_run(sessions, successor));
        Err(Refusal::new(ErrorCode::DuplicateBrokerRegistration, text))
    }

    /// The first former directory of the broker id that this registration lists, if any.
    pub(crate) fn former_directory(&self, request: &RegisterBroker) -> Option<FormerDirectory> {
        let directories = self.image.former_directories(request.broker);
        directories.iter().copied().find(|former| request.log_dirs.contains(&former.id))
    }

    /// Adds the broker's registered directories to its former ones, except for those in `new_directories`,
    /// with which it is about to register. `new_directories` is empty if the broker is being unregistered.
    pub(crate) fn supersede_directories(&mut self, broker: BrokerId, new_directories: &[DirectoryId]) {
        let mut former = self.image.former_directories(broker).to_vec();
        let registered = self.image.broker(broker).into_iter().flat_map(|known| &known.log_dirs);
        // A registered directory may be listed already, if it has returned but its broker was never unfenced.
        // It has not served since then, so it keeps its place in the list.
        for id in registered.filter(|id| !new_directories.contains(id)) {
            if !former.iter().any(|directory| directory.id == *id) {
                former.push(FormerDirectory { id: *id, was_duplicate: false });
            }
        }
        if self.image.broker(broker).is_none() {
            // The broker was unregistered, and no other directory has taken its id since. If it comes back
            // with the directory that it had last, that directory has missed no successor's records, so it
            // leaves the list.
            former.pop_if(|newest| new_directories.contains(&newest.id));
        }

        // Over the limit, the oldest directories are forgotten, but never one with which the broker is
        // registering.
        while former.len() > MAX_FORMER_DIRECTORIES
            && let Some(oldest) = former.iter().position(|directory| !new_directories.contains(&directory.id))
        {
            former.remove(oldest);
        }
        self.set_former_directories(broker, former);
    }

    /// Removes the directories of an unfenced broker from the list of former directories. By now, the broker
    /// has read the list, and has marked the logs in any listed directory as outdated.
    pub(crate) fn unlist_current_directories(&mut self, registered: &BrokerRegistration) {
        let mut former = self.image.former_directories(registered.id).to_vec();
        former.retain(|directory| !registered.log_dirs.contains(&directory.id));
        self.set_former_directories(registered.id, former);
    }

    /// Marks the former directories that have tried to register while the registered process ran. They must
    /// be on another host, so they no longer qualify as a disk that was mounted again.
    pub(crate) fn mark_duplicates(&mut self, broker: BrokerId, duplicates: &[DirectoryId]) {
        let mut former = self.image.former_directories(broker).to_vec();
        for directory in &mut former {
            if duplicates.contains(&directory.id) {
                directory.was_duplicate = true;
            }
        }
        self.set_former_directories(broker, former);
    }

    /// Writes the list if it has changed.
    fn set_former_directories(&mut self, broker: BrokerId, directories: Vec<FormerDirectory>) {
        if self.image.former_directories(broker) != directories {
            self.put(Record::FormerDirectories { broker, directories });
        }
    }
}

/// The refusal message for a superseded directory. It names both directories and says how to keep either,
/// because the controller cannot know which has the right records.
fn describe_conflict(request: &RegisterBroker, successor: &BrokerRegistration, last_run: &str) -> String {
    let ids = |directories: &[DirectoryId]| {
        directories.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    };
    let newer = ids(&successor.log_dirs);
    format!(
        "broker {} has two directories. The older, {} at {}, last ran at {}. It is superseded by {newer} at {}, which \
         {last_run}. Only one can be kept, and records that only the other has are not served. To keep the newer, as \
         after replacing a host, stop the older and keep it from starting. To keep the older, as after a mistyped node.id \
         or a start without its volume, stop the newer, and start the older once with {}={newer} (in a container, \
         KAFKA_MINIKAFKA_FORCE_REGISTRATION_OVER), or with a file force-registration in its log.dirs \
         (\"Replacing a host\" in docs/operating/deploy.md)",
        request.broker,
        ids(&request.log_dirs),
        addresses(&request.listeners),
        request.last_ran.map_or_else(
            || "an unknown time".to_owned(),
            |time| format!("{} (the time of its last checkpoint)", utc(time))
        ),
        addresses(&successor.listeners),
        keys::MINIKAFKA_FORCE_REGISTRATION_OVER.name(),
    )
}

/// Describes when the registered process last ran. Heartbeat times are lost when the active controller
/// changes, and then at most the start of the process is known.
fn last_run(sessions: &Sessions, registered: &BrokerRegistration) -> String {
    match (sessions.last_heartbeat(registered.id, registered.epoch), registered.incarnation.started_at()) {
        (Some(time), _) if !registered.fenced => format!("was still running at {}", utc(time)),
        (Some(time), _) => format!("last ran at {}", utc(time)),
        (None, Some(time)) => format!("last ran from {} until an unknown time", utc(time)),
        (None, None) => "last ran before this controller became active".to_owned(),
    }
}

fn utc(time: WallMs) -> String {
    Timestamp::from_millisecond(time.0).unwrap_or_default().strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// Whether `listeners` and the successor share a listener name, and agree on the host and port of each shared
/// listener. Other listeners are ignored, because they may have been added meanwhile.
fn is_same_address(listeners: &[Listener], successor: &BrokerRegistration) -> bool {
    let mut shares_listener = false;
    for own in listeners.iter().filter(|it| it.is_advertised()) {
        let Some(other) = successor.listener(&own.name) else { continue };
        if own.host != other.host || own.port != other.port {
            return false;
        }
        shares_listener = true;
    }
    shares_listener
}
