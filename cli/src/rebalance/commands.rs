//! The entry points of `cluster drain`, `balance` and `remove`. They make the checks before and after the
//! moves, and [`Mover`] carries out the moves themselves.

use std::collections::BTreeSet;

use minikafka_client::{Admin, ElectionType};
use minikafka_command::reassignment::{join, live_brokers, name};
use minikafka_command::{Failure, Kind, Outcome, connect, errln, run};
use minikafka_model::{BrokerId, ErrorCode};

use super::mover::{Mover, PARTITIONS_PER_REQUEST};
use super::planner::Goal;
use super::report::{Done, Event};
use super::snapshot::Snapshot;
use crate::args::{ClusterBalance, ClusterDrain, ClusterRemove};

/// `minikafka cluster drain`: cordons brokers (see `cordon.rs`), and moves all their replicas away.
pub(crate) fn drain(ClusterDrain { brokers, options }: &ClusterDrain) -> Outcome {
    run(Box::pin(async {
        let client = connect(&options.connection, &[]).await?;
        let admin = &client.admin();
        let ids = BTreeSet::from_iter(brokers.iter().copied().map(BrokerId));
        let goal = &Goal::Drain(ids.clone());
        let snapshot = Snapshot::read(admin, goal).await?;
        if let Some(id) = ids.iter().find(|id| !snapshot.knows(**id)) {
            let failure = Failure::of(Kind::NotFound, format!("there is no broker {id}"));
            return Err(failure.hint(format!("the brokers are {}", join(snapshot.brokers.keys()))));
        }
        let mover = Mover::new(admin, goal, options);
        if options.dry_run {
            return mover.dry_run(&snapshot).await;
        }

        // Refuse an impossible drain before any broker is cordoned.
        snapshot.plan(goal)?;
        let drained = async {
            let new_replicas = mover.run().await?;
            for id in live_brokers(admin).await?.into_keys().filter(|id| ids.contains(id)) {
                check_no_hidden_replicas(admin, id).await?;
            }
            Ok(new_replicas)
        };
        let new_replicas = mover.with_cordons(&snapshot, Box::pin(drained)).await?;
        let message = format!("Drained broker {}: no replicas are left, and none will be added.", join(ids));
        Done { new_replicas, message }.print(options.connection.output)
    }))
}

/// Fails if a drained broker still has a replica that the plan could not see. Metadata omits the topics that
/// the user may not describe, but the broker's log directory lists them.
async fn check_no_hidden_replicas(admin: &Admin, id: BrokerId) -> Outcome {
    let visible = BTreeSet::from_iter(admin.list_topics().await?);
    // The broker may have just died, which must not fail its drain.
    let directories = admin.describe_log_dirs(id).await.unwrap_or_default();
    let hidden = directories.iter().flat_map(|it| &it.replicas).find(|it| !visible.contains(&it.topic));
    let Some(replica) = hidden else { return Ok(()) };
    let text =
        format!("broker {id} still has a replica of {}, which the cluster does not list", replica.topic);
    Err(Failure::of(Kind::Refused, text).hint("repeat the command as a user who may describe all topics"))
}

/// `minikafka cluster balance`: evens out the replicas, and then elects the preferred leaders.
pub(crate) fn balance(ClusterBalance { replication_factor, options }: &ClusterBalance) -> Outcome {
    run(Box::pin(async {
        let client = connect(&options.connection, &[]).await?;
        let admin = &client.admin();
        let goal = &Goal::Balance { min_replicas: replication_factor.map_or(1, usize::from) };
        let snapshot = Snapshot::read(admin, goal).await?;
        for (id, _) in snapshot.brokers.iter().filter(|(_, it)| !it.accepts_replicas) {
            let state = if snapshot.running.contains(id) { "cordoned" } else { "down" };
            errln!("warning: broker {id} is {state}, and gets no replicas");
        }
        let mover = Mover::new(admin, goal, options);
        if options.dry_run {
            return mover.dry_run(&snapshot).await;
        }
        let new_replicas = mover.run().await?;
        let elected = elect_preferred_leaders(admin, &Snapshot::read(admin, goal).await?).await?;
        let message = format!("Balanced: copied {new_replicas} replica(s) and elected {elected} leader(s).");
        Done { new_replicas, message }.print(options.connection.output)
    }))
}

/// Elects the preferred leader wherever another replica leads, and returns the number of new leaders. A
/// reassignment alone does not change the leader, as long as the leader remains a replica.
async fn elect_preferred_leaders(admin: &Admin, snapshot: &Snapshot) -> Outcome<usize> {
    let displaced = snapshot.assignment.iter().filter(|(key, ids)| snapshot.leaders.get(key) != ids.first());
    let displaced = Vec::from_iter(displaced.map(|(key, _)| key.clone()));
    let mut elected = 0;
    for partitions in displaced.chunks(PARTITIONS_PER_REQUEST) {
        for (key, result) in admin.elect_leaders(ElectionType::Preferred, Some(partitions)).await? {
            match result {
                Ok(()) => elected += 1,
                Err(error) if error.code == ErrorCode::ElectionNotNeeded => {}
                Err(error) => errln!("warning: {} keeps its leader: {error}", name(&key)),
            }
        }
    }
    Ok(elected)
}

/// `minikafka cluster remove`: replaces the replicas of a stopped broker, and unregisters it.
pub(crate) fn remove(ClusterRemove { broker, options }: &ClusterRemove) -> Outcome {
    run(Box::pin(async {
        let client = connect(&options.connection, &[]).await?;
        let admin = &client.admin();
        let id = BrokerId(*broker);
        let goal = &Goal::Drain(BTreeSet::from([id]));
        let snapshot = Snapshot::read(admin, goal).await?;
        // Check the plan first, so that the user is not told to stop a broker that the cluster needs.
        snapshot.plan(goal)?;
        check_stopped(admin, id).await?;
        if admin.describe_quorum().await?.voters.iter().any(|it| it.id == id) {
            errln!(
                "warning: node {id} stays a voter; if its controller is gone too, run `minikafka quorum remove \
                 {id}`"
            );
        }
        let mover = Mover::new(admin, goal, options);
        if options.dry_run {
            return mover.dry_run(&snapshot).await;
        }

        let drained = async {
            let new_replicas = mover.run().await?;
            check_stopped(admin, id).await?;
            Ok(new_replicas)
        };
        let new_replicas = mover.with_cordons(&snapshot, Box::pin(drained)).await?;
        let message = match admin.unregister_broker(id).await {
            Ok(()) => format!("Removed broker {id}."),
            Err(error) if error.kafka_code() == Some(ErrorCode::BrokerIdNotRegistered) => {
                format!("Broker {id} is not registered and has no replicas.")
            }
            Err(error) => return Err(error.into()),
        };
        Done { new_replicas, message }.print(options.connection.output)
    }))
}

/// Fails if the broker is running. If it were unregistered, it would keep its clients, and register again at
/// its next start.
async fn check_stopped(admin: &Admin, id: BrokerId) -> Outcome {
    if !live_brokers(admin).await?.contains_key(&id) {
        return Ok(());
    }
    Err(Failure::of(Kind::Refused, format!("broker {id} is still running")).hint(format!(
        "run `minikafka cluster drain {id}`, stop the broker, and repeat this command; a broker that has just \
         died counts as running until it is fenced"
    )))
}
