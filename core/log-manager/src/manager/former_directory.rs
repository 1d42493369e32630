//! Handles a start on a *former directory*: a log directory that the broker had used before it ran on another
//! one. This applies only until the cluster is finalized, after which the metadata says which of the logs are
//! displaced (`displaced.rs`). Any of them may lack committed records. Trusting them would lose data:
//!
//! 1. Broker 3 has 100 records. It starts without its disk, catches up, and is the last leader at offset 300.
//! 2. The disk is mounted again, and broker 3 is elected as the last known leader.
//! 3. Both intact followers truncate from 300 to 100.
//!
//! So each log that has other replicas is marked as *superseded*, in a file that survives restarts
//! (`marked_logs.rs`). A leader with such a log takes no writes until *every* other replica has reported
//! where its own log ends. If one of them has more, that replica takes over.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use minikafka_model::{TopicPartition, seeded_bug};

use super::{LogManager, Logs};
use crate::config::SeededBug;
use crate::event::LogEvent;
use crate::marked_logs::MarkedLogs;
use crate::metadata::RegisteredImage;
use crate::runtime::Runtime;
use crate::store::ACCEPT_DATA_LOSS;

impl<H: Clone> LogManager<H> {
    /// Whether the broker may ask to be unfenced. Unfencing makes the controller forget that the directory
    /// was a former one. After that, only the broker's own list of superseded logs records that fact, so that
    /// list must be on disk first.
    pub fn may_unfence(&self) -> bool {
        seeded_bug!(self.config, UnfencedBeforeMarkIsSaved => return true);
        self.has_saved_marks.load(Ordering::Acquire)
    }

    /// Whether this directory is a former one, and its broker has not been unfenced since it returned.
    pub(super) fn is_on_former_directory(&self, image: &RegisteredImage) -> bool {
        let directory = self.store.identity.directory;
        image.former_directories(self.config.broker).iter().any(|former| former.id == directory)
    }

    /// Marks all `replicated` logs as superseded if the broker starts on a former directory, or if the file
    /// that lists the superseded logs is damaged. Logs that are not in `replicated` lose their marks.
    ///
    /// A partition with a single replica has no other log to compare with. Unless its log is absent and
    /// so `awaited`, it goes on, and an event warns that it may have lost records.
    pub(super) fn mark_superseded_logs(
        &self,
        rt: &impl Runtime,
        image: &RegisteredImage,
        replicated: &BTreeSet<TopicPartition>,
        awaited: &BTreeSet<TopicPartition>,
        superseded: &mut MarkedLogs,
    ) {
        let broker = self.config.broker;
        let directory = self.store.identity.directory;
        let is_on_former_directory = self.is_on_former_directory(image) && !self.is_tracked(image);
        seeded_bug!(self.config, FormerDirectoryReportedAsLoss => let is_on_former_directory = self.is_on_former_directory(image));
        seeded_bug!(self.config, FormerDirectoryTrusted => let is_on_former_directory = false);

        if is_on_former_directory || superseded.is_damaged() {
            superseded.extend(replicated);
        }
        superseded.retain(|at| replicated.contains(at));
        if !is_on_former_directory {
            return;
        }

        rt.emit(LogEvent::FormerDirectory { directory: directory.to_string() });
        let sole =
            image.partitions().filter(|(at, state)| state.replicas == [broker] && !awaited.contains(at));
        for (at, _) in sole {
            let Some(topic) = image.topic_name(at.topic) else { continue };
            let reason = "the only replica is served from a former directory, without any records that the broker \
                          has since written to another";
            rt.emit(LogEvent::records_lost(topic, at, reason.to_owned()));
        }
    }

    /// Writes the lists of superseded and new logs if they changed, and updates [`LogManager::may_unfence`].
    pub(super) fn save_marks(&self, rt: &impl Runtime, logs: &mut Logs<H>) {
        seeded_bug!(self.config, SupersededLogsNotSaved => return self.has_saved_marks.store(true, Ordering::Release));
        seeded_bug!(self.config, NewLogsNotSaved => return self.has_saved_marks.store(true, Ordering::Release));

        let mut are_durable = true;
        for marks in [&mut logs.superseded, &mut logs.new_logs, &mut logs.restored] {
            if let Err(error) = marks.save(&*self.store.disk) {
                self.directory_error(rt, &error);
            }
            are_durable &= marks.is_durable();
        }
        self.has_saved_marks.store(are_durable, Ordering::Release);
    }

    /// Returns the message that tells the operator why a superseded log takes no writes, and what to do.
    pub(super) fn superseded_reason(&self, topic: &str, at: TopicPartition) -> String {
        format!(
            "this broker has had a newer version of it in another directory. It takes no writes until the broker \
             is restarted on that one, or the other replicas are known to have every record. To go on without \
             what only that directory or an absent broker has, create {} and restart this broker, or run \
             `minikafka leader elect {topic} --partition {} --type unclean`",
            self.store.path_of(topic, at.partition).join(ACCEPT_DATA_LOSS).display(),
            at.partition
        )
    }
}
