//! Fills disks for good, so that only the operator's steps can free them.

use minikafka_metadata::ConfigResource;
use minikafka_model::{Offset, TopicPartition};

use super::Injector;
use crate::admin::{self, EVENTS};
use crate::context::Checked;
use crate::message::Node;
use crate::setup::ms;

impl Injector {
    /// Settings must still change, and DeleteRecords must remove segments on every replica, also without a
    /// quorum.
    pub(super) fn fill_and_free_disks(&mut self) -> Checked<bool> {
        self.settle()?;
        let Some((at, ..)) = self.roles(EVENTS) else { return Ok(false) };
        if !self.all_may_become_unreliable() {
            return Ok(false);
        }
        let percent = self.cx.pick(&[40, 100]);
        let full: Vec<_> = self.nodes().into_iter().filter(|_| self.cx.chance(percent)).collect();
        for node in &full {
            self.cluster.machine(*node).fill_disk(self.cx.range(0..1500));
        }
        self.wait(self.cx.millis(500..2500))?;

        let value = self.cx.next_id() as i64 + 3_600_000;
        self.within("a setting changes", |it| {
            it.cluster.submit(admin::set_config(EVENTS, "segment.ms", value))?;
            let set = it.cluster.image().config(ConfigResource::Topic(at.topic), "segment.ms");
            Ok(set == Some(&value.to_string()))
        })?;
        if !self.cx.workload.is_combined && self.cx.chance(40) {
            self.wait(ms(300))?;
            self.within("the replicas learn who leads", |it| Ok(it.cluster.replicas_know(at)))?;
            for id in self.cluster.controller_ids.clone() {
                self.pause(Node::Controller(id), ms(8000));
            }
            self.wait(ms(2200))?;
        }
        let mut first = None;
        self.within("DeleteRecords frees the disks", |it| {
            // A leader that hands over may take the new log start with it, so an unfinished deletion is repeated.
            if first.is_none_or(|below| it.leader_starts_below(at, below)) {
                first = it.delete_records_of(at, |_| None)?;
            }
            Ok(first.is_some_and(|below| it.is_deleted(at, below)))
        })?;
        for node in full {
            self.cluster.machine(node).free_disk();
        }
        Ok(true)
    }

    fn leader_starts_below(&self, at: TopicPartition, offset: Offset) -> bool {
        let leader = self.cluster.image().partition(at).and_then(|state| self.cluster.broker(state.leader?));
        let bounds = leader.and_then(|it| it.rt.get(at)).and_then(|it| it.replica.borrow().bounds());
        bounds.is_none_or(|it| it.log_start < offset)
    }

    pub(crate) fn is_deleted(&self, at: TopicPartition, below: Offset) -> bool {
        let brokers = self.cluster.broker_ids.iter().filter_map(|id| self.cluster.broker(*id));
        brokers.filter_map(|broker| broker.rt.get(at)).all(|hosted| {
            let replica = hosted.replica.borrow();
            replica.log().is_some_and(|log| log.start_offset() >= below && !log.has_segments_below_start())
        })
    }

    /// Repeats an attempt until it succeeds.
    fn within(&mut self, what: &str, mut attempt: impl FnMut(&mut Injector) -> Checked<bool>) -> Checked {
        let deadline = self.cx.now().after(ms(5000));
        while !attempt(self)? {
            ensure!(self.cx.now() < deadline, "on full disks, not within 5 s: {what}");
            self.wait(ms(700))?;
        }
        Ok(())
    }
}
