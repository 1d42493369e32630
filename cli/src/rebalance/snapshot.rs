//! Reads the state of the cluster from which a drain or a balance is planned, and refuses a goal that cannot
//! be reached from that state.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_client::{Admin, ConfigResource, Error, Reassignment};
use minikafka_command::reassignment::{Assignment, Partition, name};
use minikafka_command::{Failure, Kind, Outcome, call_each, describe_permitted};
use minikafka_model::BrokerId;
use minikafka_model::config::keys;

use super::planner::{Broker, Goal, TooFewBrokers, plan};

/// The most partitions that an error message lists by name.
const NAMED_PARTITIONS: usize = 5;

#[derive(Default)]
pub(super) struct Snapshot {
    /// The registered brokers.
    pub(super) brokers: BTreeMap<BrokerId, Broker>,
    pub(super) running: BTreeSet<BrokerId>,
    /// The replicas that each partition will have once the moves in progress are complete.
    pub(super) assignment: Assignment,
    pub(super) leaders: BTreeMap<Partition, BrokerId>,
    ongoing: BTreeMap<Partition, Reassignment>,
}

impl Snapshot {
    pub(super) async fn read(admin: &Admin, goal: &Goal) -> Outcome<Snapshot> {
        let mut snapshot = Snapshot::default();
        for (id, node) in admin.describe_cluster().await?.nodes {
            snapshot.brokers.insert(id, Broker { rack: node.broker.rack, accepts_replicas: false });
            if node.fenced != Some(true) {
                snapshot.running.insert(id);
            }
        }

        let staying = snapshot.running.iter().copied().filter(|id| !goal.drains(*id));
        for (id, cordoned) in staying.clone().zip(call_each(staying, |id| is_cordoned(admin, id)).await) {
            snapshot.brokers.entry(id).or_default().accepts_replicas = !cordoned?;
        }

        // Metadata lists the old and new replicas of a moving partition together, so its target comes from
        // the reassignment. A move may start or end while the topics are read, so list the moves before and
        // after.
        snapshot.ongoing = admin.list_reassignments(None).await?;
        let topics = describe_permitted(admin, &admin.list_topics().await?).await?;
        snapshot.ongoing.extend(admin.list_reassignments(None).await?);
        for topic in topics {
            for (index, partition) in topic.partitions {
                let key = (topic.name.clone(), index);
                let replicas = snapshot.ongoing.get(&key).map_or(partition.replicas, target_replicas);
                snapshot.leaders.extend(partition.leader.map(|id| (key.clone(), id)));
                snapshot.assignment.insert(key, replicas);
            }
        }
        Ok(snapshot)
    }

    /// Returns each partition with the brokers that have a replica of it now. During a move, that includes
    /// both the old and the new replicas.
    fn current_replicas(&self) -> impl Iterator<Item = (&Partition, &Vec<BrokerId>)> {
        self.assignment.iter().map(|(key, ids)| (key, self.ongoing.get(key).map_or(ids, |it| &it.replicas)))
    }

    /// Whether a broker is registered or has a replica.
    pub(super) fn knows(&self, id: BrokerId) -> bool {
        self.brokers.contains_key(&id) || self.current_replicas().any(|(_, ids)| ids.contains(&id))
    }

    /// Returns the reassignments in progress that must finish before a new plan starts, with their target
    /// replicas.
    ///
    /// A move to a broker that is both drained and down is left out. It would never finish, so the new plan
    /// replaces it.
    pub(super) fn moves_to_await(&self, goal: &Goal) -> Assignment {
        let is_gone = |id: &BrokerId| goal.drains(*id) && !self.running.contains(id);
        let concerned = self.ongoing.iter().filter(|(_, ongoing)| goal.concerns(&ongoing.replicas));
        let awaited = concerned.filter(|(_, ongoing)| !ongoing.adding.iter().any(is_gone));
        awaited.map(|(key, ongoing)| (key.clone(), target_replicas(ongoing))).collect()
    }

    /// Returns the new replicas of the partitions that must change.
    pub(super) fn plan(&self, goal: &Goal) -> Outcome<Assignment> {
        self.check_leaders_exist(goal)?;
        self.check_other_brokers(goal)?;
        plan(&self.brokers, &self.assignment, goal).map_err(
            |TooFewBrokers { partition, needed, available }| {
                let text = format!(
                    "{} needs {needed} broker(s) for its replicas, but only {available} would be available",
                    name(&partition)
                );
                Failure::of(Kind::Refused, text).hint(
                "add, start or uncordon a broker, or lower the replication factor with `minikafka partition \
                 reassign`",
            )
            },
        )
    }

    /// Fails if a partition that may have to move has no leader, from which a new replica could copy.
    fn check_leaders_exist(&self, goal: &Goal) -> Outcome {
        let replicas = self.current_replicas();
        let offline = replicas.filter(|(key, ids)| goal.concerns(ids) && !self.leaders.contains_key(key));
        let offline: Vec<_> = offline.map(|(key, _)| name(key)).collect();
        let names = match offline.len() {
            0 => return Ok(()),
            1..=NAMED_PARTITIONS => offline.join(", "),
            all => format!("{} and {} more", offline[..NAMED_PARTITIONS].join(", "), all - NAMED_PARTITIONS),
        };
        Err(Failure::of(Kind::Refused, format!("there is no leader to copy the records of {names} from"))
            .hint(
                "start the broker that has them; if it is lost, elect an unclean leader or delete the topic",
            ))
    }

    /// Fails if a partition that may have to move has a replica on an unusable broker.
    ///
    /// - A drain fails for a broker that is neither registered nor drained, because the controller rejects
    ///   any reassignment whose target includes it.
    /// - A balance fails for a broker that is down, because the result would have to be undone when that
    ///   broker returns.
    fn check_other_brokers(&self, goal: &Goal) -> Outcome {
        let concerned = self.assignment.iter().filter(|(_, ids)| goal.concerns(ids));
        for (key, id) in concerned.flat_map(|(key, ids)| ids.iter().map(move |id| (key, id))) {
            let (state, hint) = match goal {
                Goal::Drain(drained) if !drained.contains(id) && !self.brokers.contains_key(id) => {
                    ("not registered", "start it, or name both brokers in `minikafka cluster drain`")
                }
                Goal::Balance { .. } if !self.running.contains(id) => {
                    ("down", "start it, or remove it with `minikafka cluster remove`")
                }
                _ => continue,
            };
            let text = format!("broker {id} is {state} and has a replica of {}", name(key));
            return Err(Failure::of(Kind::Refused, text).hint(hint));
        }
        Ok(())
    }
}

/// Returns the replicas that a partition will have when its reassignment is complete.
fn target_replicas(ongoing: &Reassignment) -> Vec<BrokerId> {
    ongoing.replicas.iter().copied().filter(|id| !ongoing.removing.contains(id)).collect()
}

/// Asks a running broker whether its `cordoned.log.dirs` names any directory.
pub(super) async fn is_cordoned(admin: &Admin, id: BrokerId) -> Result<bool, Error> {
    let key = [keys::CORDONED_LOG_DIRS.name().to_owned()];
    let entries = admin.describe_configs(&ConfigResource::Broker(id), Some(&key)).await?;
    Ok(entries.into_iter().filter_map(|it| it.value).any(|dirs| !dirs.trim().is_empty()))
}
