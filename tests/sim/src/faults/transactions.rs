//! The last phase of a run with transactions: waits for all of them to end, and checks their history.

use minikafka_history::TransactionHistory;
use minikafka_model::{Offset, TopicPartition};

use super::Injector;
use crate::client::Client;
use crate::committed;
use crate::context::Checked;
use crate::setup::{Power, ms};

impl Injector {
    pub(super) fn check_transactions(&mut self) -> Checked {
        if !self.cx.workload.has_transactions || self.cx.setup.power == Power::FailsEverywhere {
            return Ok(());
        }
        self.eventually(|Injector { cluster, .. }| {
            let mut brokers = cluster.broker_ids.iter().filter_map(|id| cluster.broker(*id));
            ensure!(
                brokers.any(|it| it.transactions.is_idle()),
                "the coordinator has an unfinished transaction"
            );
            cluster.has_converged()
        })?;
        // The consumers fetch the final group offsets.
        self.wait(ms(500))?;
        let mut history = self.cx.transactions.take();
        for (at, client) in &self.cluster.clients {
            let Client::Committed(consumer) = client else { continue };
            self.read_replicas(*at, &mut history)?;
            match consumer.stable_offset {
                Some(offset) => history.final_offset(consumer.producer, offset.try_into().ok()),
                None if self.cx.workload.has_groups => history.offsets_unstable(),
                None => {}
            }
        }
        history.check().first().map_or(Ok(()), Err)
    }

    /// Every replica must show the same records.
    fn read_replicas(&self, at: TopicPartition, history: &mut TransactionHistory) -> Checked {
        let mut reads = Vec::new();
        for hosted in self.cluster.broker_ids.iter().filter_map(|id| self.cluster.broker(*id)?.rt.get(at)) {
            let (replica, mut records, mut position) = (hosted.replica.borrow(), Vec::new(), Offset::ZERO);
            while let Some(end) =
                committed::fetch(&replica, position, &mut records).map_err(|it| it.to_string())?
            {
                position = end;
            }
            let bounds = replica.bounds().expect("the cluster has converged");
            history.final_read(at.partition.0, position, bounds.high_watermark, records.iter().copied());
            reads.push(records);
        }
        let agree = reads.iter().all(|it| *it == reads[0]);
        ensure!(
            agree || history.has_conflict(),
            "the replicas of {} show different records",
            self.cluster.name(at)
        );
        Ok(())
    }
}
