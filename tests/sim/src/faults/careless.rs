//! An operator who starts any subset of the brokers on wrong directories, and then corrects them one at a time.
//!
//! The operator stops a broker whenever `safe-to-stop` agrees. No replica may give up a committed record, and no
//! partition may be left waiting. These are the exceptions, because a restored backup looks the same to every node:
//!
//! - All brokers have stopped, and a replica starts on a copy from within its last broker epoch.
//! - The brokers have registered before the cluster was finalized. All have stopped, and each replica that has the
//!   records is on another directory. Either at most one of those is empty, or one is an outdated copy, which waits
//!   only briefly.
//!
//! Even then the records must be set aside. The operator may also give up the right directories for good.

use std::collections::BTreeMap;
use std::path::Path;

use minikafka_model::{BrokerId, Mono, TopicPartition};
use minikafka_replication::{Release, ReleaseScope};
use minikafka_storage::SimDisk;

use super::{Action, Injector, POLL_INTERVAL, copy_files};
use crate::checker::allows_unclean_elections;
use crate::client::Client;
use crate::context::{Checked, Input, Timer};
use crate::coverage::{Event, Fault};
use crate::message::Node;
use crate::setup::{SESSION, ms};

/// What a broker starts on by mistake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Slip {
    /// Its volume is not mounted.
    Empty,
    /// The disk that it had before its present one.
    Former,
    /// A copy of its directory from before its last restart.
    Outdated,
    /// A copy that was made since then.
    SameEpoch,
    /// A copy of the running broker, with the files of a clean stop copied over it. The broker then stays on it.
    TwoPasses,
}

/// A broker with two disks.
struct Mistake {
    slip: Slip,
    /// The one that is not mounted.
    spare: SimDisk,
}

type Mistakes = BTreeMap<BrokerId, Mistake>;

/// For each partition that may still be waiting: the replicas whose right directories have every committed record.
type Holders = BTreeMap<TopicPartition, Vec<BrokerId>>;

impl Injector {
    pub(super) fn start_on_wrong_directories(&mut self, fault: Fault) -> Checked<bool> {
        let stops_all = fault == Fault::WrongDirectoriesAfterFullStop;
        let mut mistakes = self.prepare_mistakes(stops_all)?;
        self.become_careless();
        if self.cx.chance(40) {
            self.set_writes(0)?;
        }

        let mut holders = Holders::new();
        if stops_all {
            holders = self.stop_all_brokers(&mistakes)?;
            for (id, mistake) in &mut mistakes {
                self.swap_disk(*id, mistake)?;
            }
            mistakes.retain(|_, mistake| mistake.slip != Slip::TwoPasses);
            self.excuse_losses(&mut holders, &mistakes);
            for id in self.cluster.broker_ids.clone() {
                self.after(self.cx.millis(0..1500), Action::Start(Node::Broker(id)));
            }
            self.wait(self.cx.millis(1500..self.cx.pick(&[2000, 9000])))?;
            self.interrupt_an_empty_broker(&mistakes)?;
        } else {
            for id in self.cx.shuffled(mistakes.keys().copied()) {
                self.stop_when_safe(&[id])?;
                self.swap_disk(id, mistakes.get_mut(&id).expect("it is listed"))?;
                self.start_again(id)?;
            }
            mistakes.retain(|_, mistake| mistake.slip != Slip::TwoPasses);
        }

        // The history of transactions cannot account for lost records.
        let may_give_up = stops_all && !self.cx.workload.has_transactions;
        let empty_count = mistakes.values().filter(|mistake| mistake.slip == Slip::Empty).count();
        if may_give_up && self.cx.chance(if empty_count >= 2 { 50 } else { 20 }) {
            self.give_up_directories()?;
        } else {
            self.correct_mistakes(mistakes, holders)?;
        }

        self.set_writes(u32::MAX)?;
        self.settle()?;
        self.cluster.check_survivors()?;
        self.cluster.checker.renew_budget();
        self.is_careless = false;
        Ok(true)
    }

    /// From here on, any broker may lack its logs. That excuses no loss.
    pub(crate) fn become_careless(&mut self) {
        self.cluster.checker.suspend_budget(true);
        self.is_careless = true;
    }

    /// Has each leader release what waits for directories, and returns the outcomes.
    pub(crate) fn release(&mut self, scope: ReleaseScope) -> Vec<Release> {
        let brokers = self.cluster.broker_ids.iter().filter_map(|id| self.cluster.broker(*id));
        let outcomes = Vec::from_iter(brokers.flat_map(|it| it.rt.logs.release(&it.rt, scope, |_| true)));
        for (at, _) in outcomes.iter().filter(|(_, release)| *release == Release::Released) {
            self.cx.count(Event::PartitionReleased);
            self.cluster.checker.excuse_loss(*at);
        }
        outcomes.into_iter().map(|(_, release)| release).collect()
    }

    /// Draws the slips, and makes their disks. The cluster is healthy afterwards.
    fn prepare_mistakes(&mut self, stops_all: bool) -> Checked<Mistakes> {
        let slips: &[Slip] = match (self.cx.workload.has_transactions, stops_all) {
            (true, true) => &[Slip::Empty],
            // A copy that no node notices may have missed a marker that compaction has removed since.
            (true, false) => &[Slip::Empty, Slip::Former, Slip::Outdated, Slip::TwoPasses],
            (false, _) => {
                &[Slip::Empty, Slip::Empty, Slip::Former, Slip::Outdated, Slip::SameEpoch, Slip::TwoPasses]
            }
        };
        // A wrong template gives all brokers the same fault.
        let common = match self.cx.range(0..5) {
            0 => Some(Slip::Empty),
            1 => Some(self.cx.pick(slips)),
            _ => None,
        };
        let count = self.cx.range(1..self.cluster.broker_ids.len() as u64 + 2) as usize;

        let mut mistakes = Mistakes::new();
        for id in self.cx.shuffled(self.cluster.broker_ids.clone()).into_iter().take(count) {
            let slip = common.unwrap_or_else(|| self.cx.pick(slips));
            let spare = match slip {
                Slip::Empty | Slip::SameEpoch => SimDisk::new(),
                Slip::Former | Slip::Outdated => self.copy_directory(id)?,
                Slip::TwoPasses => self.cluster.machine(Node::Broker(id)).disk.copy(),
            };
            match slip {
                Slip::Former => self.run_on_empty_directory(id)?,
                Slip::Outdated => {
                    self.settle()?;
                    self.stop(Node::Broker(id))?;
                    self.start_again(id)?;
                }
                Slip::Empty | Slip::SameEpoch | Slip::TwoPasses => {}
            }
            mistakes.insert(id, Mistake { slip, spare });
        }

        if self.cx.chance(50) {
            self.work_after_backup()?;
        }
        self.await_upgrade()?;
        self.settle()?;
        for (id, mistake) in mistakes.iter_mut().filter(|(_, it)| it.slip == Slip::SameEpoch) {
            mistake.spare = self.cluster.machine(Node::Broker(*id)).disk.copy();
        }
        self.wait(self.cx.millis(0..1500))?;
        Ok(mistakes)
    }

    /// Kills all at once, or stops them one by one under load.
    fn stop_all_brokers(&mut self, mistakes: &Mistakes) -> Checked<Holders> {
        let order = self.cx.shuffled(self.cluster.broker_ids.clone());
        let needs_clean_stop = |id: &BrokerId| mistakes.get(id).is_some_and(|it| it.slip == Slip::TwoPasses);
        let is_at_once = self.cx.chance(40) && !order.iter().any(needs_clean_stop);
        let holders = self.cluster.image().partitions().map(|(at, state)| {
            let replicas = order.iter().rev().copied().filter(|id| state.replicas.contains(id));
            // The last replica cannot commit alone.
            (at, replicas.take(if is_at_once { usize::MAX } else { 2 }).collect())
        });
        let holders = holders.collect();

        for id in order {
            let node = Node::Broker(id);
            if is_at_once || (self.cx.chance(50) && !needs_clean_stop(&id)) {
                self.cluster.kill(node);
            } else {
                self.stop(node)?;
            }
            if !is_at_once {
                self.wait(self.cx.millis(0..self.cx.pick(&[300, 2500])))?;
            }
        }
        self.wait(self.cx.millis(0..2 * SESSION.as_millis() as u64))?;
        Ok(holders)
    }

    /// After a second start, only the marks on its disk show that the logs are new.
    fn interrupt_an_empty_broker(&mut self, mistakes: &Mistakes) -> Checked {
        let has_brief_wait = mistakes.values().any(|it| it.slip == Slip::Outdated);
        let empty = mistakes.iter().filter(|(_, it)| it.slip == Slip::Empty).map(|(id, _)| *id);
        for id in self.cx.shuffled(empty) {
            if !has_brief_wait && self.cx.chance(30) {
                self.cluster.kill(Node::Broker(id));
                self.start_again(id)?;
            }
        }
        Ok(())
    }

    fn correct_mistakes(&mut self, mut mistakes: Mistakes, mut holders: Holders) -> Checked {
        while !mistakes.is_empty() {
            let id = self.stop_when_safe(&self.cx.shuffled(mistakes.keys().copied()))?;
            let mut mistake = mistakes.remove(&id).expect("it is listed");
            if mistake.slip == Slip::Empty && self.cx.chance(40) {
                self.copy_into_new_directory(id, &mut mistake);
            }
            self.swap_disk(id, &mut mistake)?;
            self.excuse_losses(&mut holders, &mistakes);
            self.start_again(id)?;
        }
        Ok(())
    }

    /// Corrects the mistake with `cp -a RIGHT/. NEW`, so that the files of the empty start stay. That is safe only
    /// while the new directory has no records, which would be mixed with the others.
    fn copy_into_new_directory(&mut self, id: BrokerId, mistake: &mut Mistake) {
        let merged = self.cluster.machine(Node::Broker(id)).disk.copy();
        let is_segment = |path: &Path| path.extension().is_some_and(|it| it == "log");
        if merged.files().iter().any(|(path, size)| is_segment(path) && *size > 0) {
            return;
        }
        self.cx.log(format_args!("--- broker {id} gets its files copied into its new directory"));
        copy_files(&mistake.spare, &merged);
        mistake.spare = merged;
    }

    /// Applies the exceptions to the directories that are mounted now. A partition that need not wait any longer
    /// leaves `holders`: from then on its replicas copy from an intact one.
    fn excuse_losses(&mut self, holders: &mut Holders, mistakes: &Mistakes) {
        let image = self.cluster.image().clone();
        holders.retain(|at, holders| {
            let Some(state) = image.partition(*at) else { return false };
            let slips = state.replicas.iter().filter_map(|id| Some(mistakes.get(id)?.slip));
            let count = |slip| slips.clone().filter(|it| *it == slip).count();

            let is_tracked = self.cx.workload.upgraded_at == Mono(0);
            let must_wait = is_tracked || (count(Slip::Empty) >= 2 && count(Slip::Outdated) == 0);
            let has_records = holders.iter().any(|id| !mistakes.contains_key(id));
            let is_excused = allows_unclean_elections(&image, at.topic)
                || count(Slip::SameEpoch) > 0
                || !(must_wait || has_records);
            if is_excused {
                self.cx.count(Event::LossExcused);
                self.cluster.checker.excuse_loss(*at);
            }
            !is_excused && !has_records
        });
    }

    /// `leader elect --all --type empty`, and then `--type unclean` if that has not been enough.
    fn give_up_directories(&mut self) -> Checked {
        let deadline = self.cx.now().after(self.cx.setup.healing);
        let mut scope = ReleaseScope::AllDisplaced;
        while self.cluster.is_healthy().is_err() && self.cx.now() < deadline {
            if self.release(scope).iter().any(|it| matches!(it, Release::OutOfScope(_))) {
                scope = ReleaseScope::Any;
            }
            self.wait(POLL_INTERVAL)?;
        }
        Ok(())
    }

    /// Stops the first of these brokers that `safe-to-stop` approves.
    fn stop_when_safe(&mut self, brokers: &[BrokerId]) -> Checked<BrokerId> {
        let first_safe =
            |it: &Injector| brokers.iter().copied().find(|id| it.cluster.check_safe_to_stop(*id).is_ok());
        self.eventually(|it| {
            first_safe(it).map_or_else(|| it.cluster.check_safe_to_stop(brokers[0]), |_| Ok(()))
        })?;
        let id = first_safe(self).expect("no time has passed");

        let waits = |at| self.cluster.leader_status(at).is_some_and(|it| it.awaited_directories.is_some());
        if self.cluster.image().partitions().any(|(at, _)| waits(at)) {
            self.cx.count(Event::DirectoriesAwaited);
        }
        self.stop(Node::Broker(id))?;
        Ok(id)
    }

    fn swap_disk(&mut self, id: BrokerId, mistake: &mut Mistake) -> Checked {
        if mistake.slip == Slip::TwoPasses {
            return self.finish_copy(Node::Broker(id), &mistake.spare);
        }
        self.cx.log(format_args!("--- broker {id} swaps its disk: {:?}", mistake.slip));
        self.cluster.checker.expect_wipe(id);
        self.destroy(|it| std::mem::swap(&mut it.cluster.machine(Node::Broker(id)).disk, &mut mistake.spare))
    }

    /// The operator may go on at once, without waiting for the broker.
    fn start_again(&mut self, id: BrokerId) -> Checked {
        let downtime = self.cx.millis(10..500);
        self.after(downtime, Action::Start(Node::Broker(id)));
        self.wait(downtime + self.cx.millis(0..self.cx.pick(&[1, 3000])) + ms(1))
    }

    /// Sets how many more records each plain producer writes.
    fn set_writes(&mut self, remaining: u32) -> Checked {
        for client in 0..self.cluster.clients.len() {
            if let (_, Client::Producer(producer)) = &mut self.cluster.clients[client] {
                let was_idle = std::mem::replace(&mut producer.remaining, remaining) == 0;
                if was_idle {
                    self.cluster.step(Node::Client(client as u16), Input::Timer(Timer::Tick))?;
                }
            }
        }
        Ok(())
    }
}
