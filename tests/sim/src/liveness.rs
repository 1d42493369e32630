//! The states that a cluster without faults must reach. Each check says what is still missing.
//!
//! After the last fault, the cluster has 20 simulated seconds to become healthy (80 beyond the budget), and
//! 20 more to converge:
//!
//! - Every voter is admitted, and every ISR is full.
//! - Repairs and reassignments are complete, settings are applied, and deleted directories are gone.
//! - Each partition acknowledges another write, and consumers reach the end.
//!
//! All replicas must then be identical and pass the history checker.

use std::path::Path;

use minikafka_model::{BrokerId, TopicPartition};
use minikafka_storage::{Disk, EntryKind};

use crate::admin::{has_plain_records, plain_topics};
use crate::broker::Broker;
use crate::checker::topic_number;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::context::Checked;
use crate::message::Node;
use crate::records;
use crate::setup::DATA_DIR;

impl Cluster {
    /// Every controller runs, is admitted if it is a voter, and has exactly the committed log.
    pub(crate) fn quorum_is_healthy(&self) -> Checked {
        ensure!(self.active_controller().is_some(), "no controller is active");
        for id in &self.controller_ids {
            let engine = &self.controller(*id).ok_or_else(|| format!("controller {id} is down"))?.engine;
            let (raft, end) = (engine.raft(), self.checker.quorum.end());
            let admitted = raft.committed_voters().and_then(|it| it.voters.directory(*id));
            let is_observer = self.cx.workload.changes_voters && admitted.is_none();
            ensure!(is_observer || admitted == Some(engine.directory_id()), "controller {id} is not a voter");
            ensure!(
                raft.committed() == end && raft.log_end() == end,
                "controller {id} is not at offset {end}"
            );
        }
        Ok(())
    }

    /// Whether this incarnation of the broker is registered and unfenced.
    pub(crate) fn is_active(&self, broker: &Broker) -> bool {
        let registered = self.image().broker(broker.id).filter(|it| it.is_active()).map(|it| it.epoch);
        registered.is_some() && registered == broker.lifecycle.broker_epoch()
    }

    /// Every broker is active and has the current metadata, every ISR is full, and nothing is under repair.
    pub(crate) fn is_healthy(&self) -> Checked {
        self.quorum_is_healthy()?;
        ensure!(self.replaced.is_none(), "a replaced broker has not exited");
        let image = self.image();
        for id in &self.broker_ids {
            let broker = self.broker(*id).ok_or_else(|| format!("broker {id} is down"))?;
            ensure!(self.is_active(broker), "broker {id} is not active");
            ensure!(broker.image.offset() == image.offset(), "broker {id} has stale metadata");
            ensure!(!broker.has_unapplied_metadata(), "the replicas of broker {id} have stale metadata");
            ensure!(broker.rt.logs.repairs_in_progress() == 0, "broker {id} has an unrepaired replica");
        }
        for (at, state) in image.partitions() {
            let complete = state.leader.is_some() && state.isr.len() == state.replicas.len();
            ensure!(complete && !state.is_reassigning(), "{} is in state {state:?}", self.name(at));
        }
        Ok(())
    }

    /// The cluster is healthy, all writes are replicated and read, and nothing obsolete is left on disk.
    pub(crate) fn has_converged(&self) -> Checked {
        self.is_healthy()?;
        ensure!(plain_topics(&self.cx).all(|it| self.image().topic_id(it).is_some()), "a topic is missing");
        self.image().partitions().try_for_each(|(at, _)| self.partition_has_converged(at))?;
        self.broker_ids.iter().try_for_each(|id| self.directory_is_tidy(*id))
    }

    pub(crate) fn name(&self, at: TopicPartition) -> String {
        format!("{}-{}", self.image().topics()[&at.topic].name, at.partition)
    }

    fn partition_has_converged(&self, at: TopicPartition) -> Checked {
        let (name, image) = (self.name(at), self.image());
        let Some(state) = image.partition(at) else { return Ok(()) };
        let mut end = None;
        for id in &state.replicas {
            let hosted = self
                .broker(*id)
                .and_then(|it| it.rt.get(at))
                .ok_or_else(|| format!("broker {id} lacks {name}"))?;
            let replica = hosted.replica.borrow();
            let (log, bounds) = replica
                .writable_log()
                .zip(replica.bounds())
                .ok_or_else(|| format!("{name} is offline on broker {id}"))?;
            ensure!(
                replica.leads() == (state.leader == Some(*id)),
                "broker {id} has the wrong role for {name}"
            );
            let end = *end.get_or_insert(bounds.log_end);
            ensure!(
                bounds.log_end == end && bounds.high_watermark == end,
                "{name} on broker {id} is not at {end}: {bounds:?}"
            );
            for (key, value) in [
                ("retention.ms", log.config().retention_ms.unwrap_or(-1)),
                ("internal.segment.bytes", log.config().segment_bytes.into()),
                ("min.insync.replicas", hosted.settings.borrow().replica.min_insync_replicas as i64),
            ] {
                ensure!(
                    topic_number(image, at.topic, key) == Some(value),
                    "{name} on broker {id} still has {key}={value}"
                );
            }
        }
        for (_, client) in self.clients.iter().filter(|(partition, _)| *partition == at) {
            match client {
                Client::Producer(it) => ensure!(it.is_finished(), "a write to {name} is not acknowledged"),
                Client::Group(it) => {
                    let balanced = it.member.as_ref().is_none_or(|member| member.owned.len() == 1);
                    ensure!(it.settled && balanced, "group {} has not settled", it.group);
                }
                Client::Transactional(it) => ensure!(it.finished, "a transactional producer cannot commit"),
                Client::Share(_) => {
                    let start = self.broker_ids.iter().find_map(|id| self.broker(*id)?.share_start_offset());
                    ensure!(start == end, "the share group is stuck at {start:?} of {name}");
                }
                Client::Committed(_) | Client::Stopped => {}
                Client::Consumer(it) => {
                    ensure!(Some(it.position) == end, "the consumer of {name} is stuck at {}", it.position);
                }
            }
        }
        Ok(())
    }

    fn directory_is_tidy(&self, id: BrokerId) -> Checked {
        let assigned = self.image().partitions().filter(|(_, state)| state.replicas.contains(&id));
        let assigned: Vec<_> = assigned.map(|(at, _)| self.name(at)).collect();
        let entries =
            self.machines[&Node::Broker(id)].disk.list(Path::new(DATA_DIR)).map_err(|it| it.to_string())?;
        for entry in entries.iter().filter(|it| it.kind == EntryKind::Directory) {
            let name = &entry.name;
            ensure!(
                assigned.contains(name) || name.ends_with("-stray"),
                "broker {id} has not removed {name}"
            );
        }
        Ok(())
    }

    /// Compares everything that a converged cluster stores with the history.
    pub(crate) fn check_final_state(&mut self) -> Checked {
        let image = self.image().clone();
        for (at, state) in
            image.partitions().filter(|(at, _)| has_plain_records(&image.topics()[&at.topic].name))
        {
            let mut logs = Vec::new();
            for broker in state.replicas.iter().filter_map(|id| self.broker(*id)) {
                self.checker.quorum.check_image(&broker.image)?;
                let hosted = broker.rt.get(at).expect("the cluster has converged");
                let replica = hosted.replica.borrow();
                let log = replica.log().expect("the cluster has converged");
                let records = records::read(log, log.start_offset(), log.end_offset());
                let records =
                    records.map_err(|error| format!("broker {} has unnoticed damage: {error}", broker.id))?;
                logs.push((broker.id, log.start_offset(), records));
            }
            logs.sort_by_key(|(id, ..)| Some(*id) != state.leader);
            if self.clients.iter().any(|(of, client)| *of == at && matches!(client, Client::Share(_))) {
                // Replicas compact independently, so an earlier leader may have removed what this one still has.
                let mut due = logs[0].2.clone();
                due.retain(|record| logs.iter().all(|(_, _, records)| records.contains(record)));
                self.checker.check_share_group(&due)?;
            }
            self.checker.final_logs(at, &logs)?;
        }
        self.checker.check_histories()
    }
}
