//! The steps that copy, empty and restore directories.

use std::path::Path;

use minikafka_model::BrokerId;
use minikafka_replication::{Release, ReleaseScope};
use minikafka_storage::{CLEAN_SHUTDOWN_FILE, CleanShutdown, REPLICATION_CHECKPOINT, SimDisk};

use super::{ControllerBackup, Run, StepResult};
use crate::admin::ARCHIVE;
use crate::faults::{Removed, Replacement, copy_files};
use crate::message::Node;
use crate::setup::DATA_DIR;

/// A broker's directory at one moment.
pub struct Backup(SimDisk);

impl Run {
    /// Copies the directory of a running or stopped broker.
    #[track_caller]
    pub fn back_up(&mut self, broker: i32) -> Backup {
        self.begin(format_args!("back up {broker}"));
        Backup(self.disk(broker).copy())
    }

    /// Runs `rm -r DIR/*; cp -a BACKUP/* DIR` on a stopped broker, which leaves its hidden files as they are.
    #[track_caller]
    pub fn restore(&mut self, broker: i32, backup: &Backup) -> StepResult {
        self.begin(format_args!("restore {broker}"));
        let replacement = Replacement { removed: Removed::VisibleFiles, copy: Some(backup.0.clone()) };
        self.injector.replace_files(BrokerId(broker), &replacement)
    }

    /// Runs `cp -a DIR/. FIRST_PASS` on a stopped broker, and gives it the result as its directory.
    #[track_caller]
    pub fn copy_again(&mut self, broker: i32, first_pass: &Backup) -> StepResult {
        self.begin(format_args!("copy the directory of {broker} again"));
        self.injector.finish_copy(Node::Broker(BrokerId(broker)), &first_pass.0)
    }

    /// Runs `cp -a BACKUP/. DIR` on a stopped broker, which leaves the files that the backup lacks.
    #[track_caller]
    pub fn copy_over(&mut self, broker: i32, backup: &Backup) -> StepResult {
        self.begin(format_args!("copy a backup over the directory of {broker}"));
        let merged = self.disk(broker).copy();
        copy_files(&backup.0, &merged);
        let replacement = Replacement { removed: Removed::Everything, copy: Some(merged) };
        self.injector.replace_files(BrokerId(broker), &replacement)
    }

    /// Gives a stopped broker another disk, or an empty one, and returns the one that it had.
    #[track_caller]
    pub fn swap_disk(&mut self, broker: i32, disk: Option<Backup>) -> Result<Backup, String> {
        let previous = self.back_up(broker);
        self.begin(format_args!("swap the disk of {broker}"));
        let replacement = Replacement { removed: Removed::Everything, copy: disk.map(|disk| disk.0) };
        self.injector.replace_files(BrokerId(broker), &replacement)?;
        Ok(previous)
    }

    /// Declares that several brokers will start on wrong directories. No committed record may be lost, and the operator
    /// accepts no loss after the last step.
    #[track_caller]
    pub fn be_careless(&mut self) {
        self.begin("be careless");
        self.injector.become_careless();
        for id in self.injector.cluster.broker_ids.clone() {
            self.injector.cluster.checker.expect_wipe(id);
        }
    }

    /// Gives up the previous directories, as `leader elect` does. Returns whether the partition was released.
    #[track_caller]
    pub fn release(&mut self, scope: ReleaseScope) -> bool {
        self.begin(format_args!("release {scope:?}"));
        self.injector.release(scope).contains(&Release::Released)
    }

    /// Runs `rm -r DIR/*` on a stopped broker.
    #[track_caller]
    pub fn empty(&mut self, broker: i32) -> StepResult {
        self.begin(format_args!("empty {broker}"));
        self.injector
            .replace_files(BrokerId(broker), &Replacement { removed: Removed::VisibleFiles, copy: None })
    }

    /// Runs `rm -r DIR/*-*` on a stopped broker, which leaves `meta.properties`.
    #[track_caller]
    pub fn empty_but_keep_id(&mut self, broker: i32) -> StepResult {
        self.begin(format_args!("remove the logs and checkpoints of {broker}"));
        let replacement = Replacement { removed: Removed::LogsAndCheckpoints, copy: None };
        self.injector.replace_files(BrokerId(broker), &replacement)
    }

    /// Runs `rm -r DIR/*/` on a stopped broker, which leaves the checkpoints.
    #[track_caller]
    pub fn remove_logs(&mut self, broker: i32) -> StepResult {
        self.begin(format_args!("remove the logs of {broker}"));
        self.injector.replace_files(BrokerId(broker), &Replacement { removed: Removed::Logs, copy: None })
    }

    /// Rewrites the clean shutdown marker of a stopped broker as Kafka and release 0.2.0 write it.
    #[track_caller]
    pub fn remove_marker_checksum(&mut self, broker: i32) -> StepResult {
        self.begin(format_args!("remove the checksum from the marker of {broker}"));
        let path = Path::new(DATA_DIR).join(CLEAN_SHUTDOWN_FILE);
        let bytes =
            self.disk(broker).content(&path).map_err(|error| format!("there is no marker: {error}"))?;
        let marker =
            CleanShutdown::from_text(&path, &String::from_utf8_lossy(&bytes)).map_err(|it| it.to_string())?;
        self.disk(broker).put(&path, marker.to_text().as_bytes());
        Ok(())
    }

    /// Changes the checkpoint of a stopped broker, as if it had committed records that an unclean election dropped.
    #[track_caller]
    pub fn checkpoint_high_watermark(&mut self, broker: i32, offset: i64) {
        self.begin(format_args!("checkpoint the high watermark {offset} on {broker}"));
        let path = Path::new(DATA_DIR).join(REPLICATION_CHECKPOINT);
        self.disk(broker).put(&path, format!("0\n1\n{ARCHIVE} 0 {offset}\n").as_bytes());
    }

    /// Copies the directories of all controllers, which must have committed everything.
    #[track_caller]
    pub fn back_up_controllers(&mut self) -> Result<ControllerBackup, String> {
        self.begin("back up the controllers");
        self.injector.cluster.copy_controllers()
    }

    /// Puts them back while all nodes are down. After the last step, the operator accepts the loss on each
    /// broker that exits because of it.
    #[track_caller]
    pub fn restore_controllers(&mut self, backup: ControllerBackup) -> StepResult {
        self.begin("restore the controllers");
        self.injector.cluster.restore_controllers(backup)
    }

    /// Lets the controllers found a second cluster on empty disks, and gives them their own back one at a time.
    #[track_caller]
    pub fn found_second_cluster(&mut self) -> StepResult {
        self.begin("found a second cluster");
        ensure!(self.injector.start_controllers_without_disks()?, "a broker is impaired");
        Ok(())
    }

    /// Starts a broker under restored controllers, waits for it to exit, and accepts the loss.
    #[track_caller]
    pub fn start_and_accept_loss(&mut self, broker: i32) -> StepResult {
        self.start(broker)?;
        self.begin(format_args!("accept the loss on {broker}"));
        let node = Node::Broker(BrokerId(broker));
        self.wait_for(|it| !it.cluster.is_running(node))?;
        self.injector.accept_metadata_loss();
        self.wait_for(|it| it.cluster.is_running(node))
    }

    fn disk(&mut self, broker: i32) -> &SimDisk {
        &self.injector.cluster.machine(Node::Broker(BrokerId(broker))).disk
    }
}
