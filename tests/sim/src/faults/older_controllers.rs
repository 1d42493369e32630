//! Stops the cluster, and starts it with older copies of all controllers. The operator then follows "Older
//! metadata" in `docs/operating/lost-quorum.md`, and nothing else fails until the cluster has recovered.
//!
//! All nodes stop cleanly or crash at once, and start together. No committed record may be lost, provided
//! that a replica with all of them was already assigned in the copy.
//!
//! A broker must notice if topics or their settings went back, and changes no log before the loss is
//! accepted. No leader epoch is used twice, and no node deletes the last copy of a record.

use std::path::Path;

use minikafka_log_manager::METADATA_CHECKPOINT;
use minikafka_metadata::{ConfigResource, Image};

use super::{Action, Injector};
use crate::context::Checked;
use crate::coverage::Event;
use crate::setup::{DATA_DIR, ms};

/// Whether a topic is missing from one of the images, or has other settings there.
fn topics_differ(a: &Image, b: &Image) -> bool {
    let mut topics = a.topics().keys().chain(b.topics().keys()).map(|id| ConfigResource::Topic(*id));
    topics.any(|topic| a.configs(topic) != b.configs(topic))
}

impl Injector {
    pub(super) fn restore_older_controllers(&mut self) -> Checked<bool> {
        self.settle()?;
        let backup = self.cluster.copy_controllers()?;
        let restored = self.cluster.image().clone();
        self.work_after_backup()?;
        self.recover()?;

        // Brokers that stop one by one leave logs of different lengths. One that crashed before the others
        // could not know of the loss, and would have to start last.
        let crashes = self.cx.chance(40);
        for node in self.processes() {
            if crashes {
                self.cluster.kill(node);
            } else {
                self.stop(node)?;
                self.wait(self.cx.millis(0..300))?;
            }
        }
        let must_be_found = topics_differ(self.cluster.image(), &restored);
        self.cx.log(format_args!("--- the controllers are restored to offset {:?}", restored.offset()));
        self.cluster.restore_controllers(backup)?;

        for node in self.processes() {
            self.after(self.cx.millis(0..500), Action::Start(node));
        }
        self.recover()?;
        let is_found = self.cluster.lost_metadata.take().is_some_and(|it| it.is_found);
        ensure!(is_found || !must_be_found, "no broker noticed that topics or their settings went back");
        self.cluster.check_survivors()?;
        self.cluster.checker.renew_budget();
        Ok(true)
    }

    /// Deletes the checkpoint of each broker that has exited, and starts it.
    pub(crate) fn accept_metadata_loss(&mut self) {
        let Some(lost) = &mut self.cluster.lost_metadata else { return };
        for node in std::mem::take(&mut lost.exited) {
            self.cx.count(Event::MetadataLossAccepted);
            self.cx.log(format_args!("--- the operator accepts the loss of metadata on {node:?}"));
            let checkpoint = Path::new(DATA_DIR).join(METADATA_CHECKPOINT);
            self.cluster
                .machine(node)
                .disk
                .lose_file(&checkpoint)
                .expect("a broker exits only with this file");
            self.after(ms(50), Action::Start(node));
        }
    }
}
