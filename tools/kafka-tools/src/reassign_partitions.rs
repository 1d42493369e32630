//! `kafka-reassign-partitions.sh`: proposes, starts, verifies, cancels and lists moves of partition replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};

use minikafka_client::{Admin, BrokerError, Error, FactorChange, Reassignment};
use minikafka_command::reassignment::{
    Assignment, Partition, Plan, PlanEntry, clear_throttles, current_assignment, join, live_brokers, name,
    set_throttles, topics,
};
use minikafka_control::{Candidate, SeededRng, place};
use minikafka_model::BrokerId;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::connect::{NO_KAFKA_CONTROLLER, Settings, block_on, read_file};
use crate::java::{Exception, hash_order};
use crate::options::{Opt, ParsedOptions, flag, numbers, value};
use crate::tool::{Stop, err, finish, help_or_version, out, out_lines, require};

const OPTIONS: &[Opt] = &[
    flag("additional", "Execute although other reassignments are in progress, or change their throttle."),
    value("bootstrap-controller", "String: controller", "Not supported."),
    value("bootstrap-server", "String: host:port", "REQUIRED: brokers to connect to."),
    value("broker-list", "String: brokerlist", "With --generate: the target brokers, such as 1,2,3."),
    flag("cancel", "Cancel the reassignments in the file."),
    value("command-config", "String: config file", "Client configuration file."),
    flag("disable-rack-aware", "With --generate: ignore racks."),
    flag("disallow-replication-factor-change", "With --execute: keep each replication factor."),
    flag("execute", "Start the reassignments in the file."),
    flag("generate", "Propose a reassignment without starting it."),
    flag("list", "List the reassignments in progress."),
    flag("preserve-throttles", "With --verify or --cancel: keep the throttles."),
    value(PLAN, "String: file", "The partitions and their new replicas."),
    value("replica-alter-log-dirs-throttle", "Long: bytes/s", "No effect: a broker has one log directory."),
    value("throttle", "Long: bytes/s", "With --execute: limit the replication rate of each broker."),
    value("timeout", "Long: ms", "No effect: a broker has one log directory."),
    value(TOPICS, "String: file", "With --generate: the topics to move."),
    flag("verify", "Check the reassignments in the file, and remove the throttles once they are complete."),
];

/// Each action with its required and its optional options.
const ACTIONS: [(&str, &[&str], &[&str]); 5] = [
    ("generate", &[TOPICS, "broker-list"], &["disable-rack-aware"]),
    (
        "execute",
        &[PLAN],
        &[
            "additional",
            "disallow-replication-factor-change",
            "replica-alter-log-dirs-throttle",
            "throttle",
            "timeout",
        ],
    ),
    ("verify", &[PLAN], &["preserve-throttles"]),
    ("cancel", &[PLAN], &["preserve-throttles", "timeout"]),
    ("list", &[], &[]),
];

const ABOUT: &str = "This tool helps to move topic partitions between replicas.";
const PLAN: &str = "reassignment-json-file";
const TOPICS: &str = "topics-to-move-json-file";
const ANY_DIRECTORY: &str = "any";

/// Runs the tool and returns its exit code. Failures other than usage errors go to standard output.
pub(crate) fn main(arguments: &[String]) -> u8 {
    let args = match ParsedOptions::read(OPTIONS, arguments) {
        Ok(args) => args,
        Err(exception) => {
            err(format_args!("Exception in thread \"main\" {exception}"));
            return 1;
        }
    };
    match block_on(run(&args)) {
        Err(Stop::Terse(text)) => out_lines(text),
        Err(Stop::Thrown(it)) => out_lines(format_args!("Error: {}\n{it}\n", it.message())),
        Err(Stop::Caused(it, cause)) => {
            out_lines(format_args!("Error: {}\n{it}\nCaused by: {cause}\n", it.message()));
        }
        result => return finish(&args, result),
    }
    1
}

async fn run(args: &ParsedOptions) -> Result<(), Stop> {
    help_or_version(args, ABOUT)?;
    let action = action(args)?;
    let client = Settings::admin(args, "reassign-partitions-tool")?.admin_client()?;
    let tool = Tool { args, admin: client.admin() };
    match action {
        "generate" => tool.generate().await,
        "execute" => tool.execute().await,
        "verify" => tool.verify().await,
        "cancel" => tool.cancel().await,
        _ => tool.list().await,
    }
}

/// Returns the one action on the command line, after checking that the other options fit it.
fn action(args: &ParsedOptions) -> Result<&'static str, Stop> {
    let chosen: Vec<_> = ACTIONS.into_iter().filter(|(action, ..)| args.has(action)).collect();
    let [(action, required, optional)] = chosen[..] else {
        let all = ACTIONS.map(|(action, ..)| format!("--{action}")).join(", ");
        return Err(Stop::Usage(format!("Command must include exactly one action: {all}")));
    };
    if args.has("bootstrap-controller") {
        return Err(Stop::Terse(NO_KAFKA_CONTROLLER.to_owned()));
    }
    require(args, &["bootstrap-server"])?;
    require(args, required)?;
    let allowed = [&[action, "bootstrap-server", "command-config"], required, optional].concat();
    match OPTIONS.iter().map(|it| it.name).find(|it| args.has(it) && !allowed.contains(it)) {
        Some(it) => Err(Stop::Usage(format!("Option \"[{it}]\" can't be used with action \"[{action}]\""))),
        None => Ok(action),
    }
}

fn failed(message: impl std::fmt::Display) -> Stop {
    Exception::new("org.apache.kafka.tools.AdminCommandFailedException", message.to_string()).into()
}

fn call_failed(call: &'static str) -> impl Fn(Error) -> Stop {
    move |error| Exception::of_call(call, &error).in_a_future().into()
}

fn not_found(message: String) -> Stop {
    Exception::kafka("UnknownTopicOrPartitionException", message).in_a_future().into()
}

#[derive(Deserialize)]
struct TopicList {
    topics: Vec<TopicEntry>,
}

#[derive(Deserialize)]
struct TopicEntry {
    topic: String,
}

/// The log directory of each replica on a live broker.
type Directories = BTreeMap<(BrokerId, Partition), String>;

struct Tool<'a> {
    args: &'a ParsedOptions,
    admin: Admin,
}

impl Tool<'_> {
    /// Parses the JSON file that `option` names.
    fn read<T: DeserializeOwned>(&self, option: &str) -> Result<T, Exception> {
        let path = self.args.value(option)?.unwrap_or_default();
        let text = read_file(path)?;
        serde_json::from_str(&text).map_err(|error| {
            Exception::new("org.apache.kafka.tools.AdminOperationException", format!("{path}: {error}"))
        })
    }

    /// Returns all reassignments in progress in the cluster.
    async fn ongoing(&self) -> Result<BTreeMap<Partition, Reassignment>, Stop> {
        self.admin.list_reassignments(None).await.map_err(call_failed("listPartitionReassignments"))
    }

    /// Returns the current replicas of these topics, which must all exist.
    async fn current(&self, names: &[String]) -> Result<Assignment, Stop> {
        let current = current_assignment(&self.admin, names).await.map_err(call_failed("describeTopics"))?;
        let found = topics(&current);
        match names.iter().find(|name| found.binary_search(name).is_err()) {
            Some(name) => Err(not_found(format!("Topic {name} not found."))),
            None => Ok(current),
        }
    }

    /// Returns the live brokers and their racks. Fails if any broker in `required` is not live.
    async fn brokers(
        &self,
        mut required: impl Iterator<Item = &BrokerId>,
    ) -> Result<BTreeMap<BrokerId, Option<String>>, Stop> {
        let live = live_brokers(&self.admin).await.map_err(call_failed("listNodes"))?;
        match required.find(|id| !live.contains_key(id)) {
            Some(id) => Err(failed(format!("Unknown broker id {id}"))),
            None => Ok(live),
        }
    }

    /// Returns the directory of each replica on these brokers. Fails if the plan names a directory other
    /// than the broker's only one, because moves between log directories are not supported.
    async fn directories(
        &self,
        brokers: impl Iterator<Item = &BrokerId>,
        plan: &[PlanEntry],
    ) -> Result<Directories, Stop> {
        let mut found = Directories::new();
        for id in brokers {
            for dir in self.admin.describe_log_dirs(*id).await.map_err(call_failed("describeLogDirs"))? {
                let mut wanted = plan.iter().flat_map(|entry| entry.replicas.iter().zip(&entry.log_dirs));
                if wanted.any(|(broker, path)| broker == id && path != ANY_DIRECTORY && *path != dir.path) {
                    let advice = "Moves between log directories are not supported; use \"any\" in log_dirs";
                    return Err(failed(format!("{advice} for broker {id}")));
                }
                found.extend(
                    dir.replicas.into_iter().map(|it| ((*id, (it.topic, it.partition)), dir.path.clone())),
                );
            }
        }
        Ok(found)
    }

    async fn list(&self) -> Result<(), Stop> {
        let ongoing = self.ongoing().await?;
        out(if ongoing.is_empty() {
            "No partition reassignments found."
        } else {
            "Current partition reassignments:"
        });
        for (key, Reassignment { replicas, adding, removing, .. }) in ongoing {
            let lists = [("replicas", replicas), ("adding", adding), ("removing", removing)].into_iter();
            let lists = lists.filter(|(_, ids)| !ids.is_empty());
            let lists: Vec<_> = lists.map(|(label, ids)| format!("{label}: {}.", join(ids))).collect();
            out(format_args!("{}: {}", name(&key), lists.join(" ")));
        }
        Ok(())
    }

    /// Prints the current assignment of the listed topics, and proposes a new one on `--broker-list`.
    async fn generate(&self) -> Result<(), Stop> {
        let names: Vec<_> = self.read::<TopicList>(TOPICS)?.topics.into_iter().map(|it| it.topic).collect();
        let ids = numbers(self.args.value("broker-list")?.unwrap_or_default(), ',')?;
        let ids: BTreeSet<_> = ids.into_iter().map(BrokerId).collect();
        let current = if names.is_empty() { Assignment::new() } else { self.current(&names).await? };
        let brokers = self.brokers(ids.iter()).await?;

        let rack = |id| if self.args.has("disable-rack-aware") { None } else { brokers[&id].clone() };
        let candidates: Vec<_> =
            ids.into_iter().map(|broker| Candidate { broker, rack: rack(broker), fenced: false }).collect();
        if candidates.iter().any(|it| it.rack.is_some() != candidates[0].rack.is_some()) {
            return Err(failed(
                "Not all brokers have rack information. Add --disable-rack-aware to ignore racks.",
            ));
        }

        // Each topic keeps the replication factor of its first partition.
        let mut rng = SeededRng::new(RandomState::new().hash_one(()).into());
        let mut proposed = Assignment::new();
        for partitions in current.iter().collect::<Vec<_>>().chunk_by(|(a, _), (b, _)| a.0 == b.0) {
            let (_, first_replicas) = partitions[0];
            let placed = place(&candidates, partitions.len(), first_replicas.len(), &mut rng)
                .map_err(|error| Exception::kafka("InvalidReplicationFactorException", error.to_string()))?;
            proposed.extend(partitions.iter().map(|(key, _)| (*key).clone()).zip(placed));
        }

        let directories = self.directories(brokers.keys(), &[]).await?;
        out_lines(format_args!("Current partition replica assignment\n{}\n", json(current, &directories)));
        out_lines(format_args!(
            "Proposed partition reassignment configuration\n{}",
            json(proposed, &Directories::new())
        ));
        Ok(())
    }

    /// Prints the current assignment for a rollback, sets any throttle, and starts the moves in the plan.
    async fn execute(&self) -> Result<(), Stop> {
        let throttle = self.args.number::<i64>("throttle")?.and_then(|rate| u64::try_from(rate).ok());
        let plan: Plan = self.read(PLAN)?;
        let targets = plan.targets().map_err(failed)?;
        if !self.args.has("additional") && !self.ongoing().await?.is_empty() {
            let text = "Cannot execute because there is an existing partition assignment. Use --additional to \
                        start this one too, or to change the throttle.";
            return Err(Stop::Terse(text.to_owned()));
        }

        let brokers = self.brokers(targets.values().flatten()).await?;
        let mut current = self.current(&topics(&targets)).await?;
        if let Some(key) = targets.keys().find(|key| !current.contains_key(key)) {
            return Err(not_found(format!("Unable to find partition: {}", name(key))));
        }
        current.retain(|key, _| targets.contains_key(key));
        let directories = self.directories(brokers.keys(), &plan.partitions).await?;
        out_lines(format_args!("Current partition replica assignment\n\n{}\n", json(current, &directories)));
        out("Save this to use as the --reassignment-json-file option during rollback");

        if let Some(rate) = throttle {
            out(
                "Warning: You must run --verify periodically, until the reassignment completes, to ensure the \
                 throttle is removed.",
            );
            set_throttles(&self.admin, &targets, rate)
                .await
                .map_err(call_failed("incrementalAlterConfigs"))?;
            out(format_args!("The inter-broker throttle limit was set to {rate} B/s"));
        }

        let moves: Vec<_> = targets.iter().map(|(key, ids)| (key.clone(), Some(ids.clone()))).collect();
        let keeps_factor = self.args.has("disallow-replication-factor-change");
        let factor = if keeps_factor { FactorChange::Refuse } else { FactorChange::Allow };
        let results = self.admin.alter_reassignments(&moves, factor).await;
        check("Error reassigning partition(s):", results)?;

        let s = plural(moves.len());
        let names = join(targets.keys().map(name));
        out(format_args!("Successfully started partition reassignment{s} for {names}"));
        Ok(())
    }

    /// Prints the state of each move in the plan. Removes the throttles once no move at all is in progress.
    async fn verify(&self) -> Result<(), Stop> {
        let targets = self.read::<Plan>(PLAN)?.targets().map_err(failed)?;
        let ongoing = self.ongoing().await?;
        let current = current_assignment(&self.admin, &topics(&targets)).await;
        let current = current.map_err(call_failed("describeTopics"))?;
        out("Status of partition reassignment:");
        for (key, target) in &targets {
            let name = name(key);
            out(if ongoing.contains_key(key) {
                format!("Reassignment of partition {name} is still in progress.")
            } else if current.get(key) == Some(target) {
                format!("Reassignment of partition {name} is completed.")
            } else {
                let found = join(current.get(key).into_iter().flatten());
                let target = join(target);
                format!(
                    "There is no active reassignment of partition {name}, but replica set is {found} rather \
                     than {target}."
                )
            });
        }
        out("");
        if ongoing.is_empty() {
            self.clear_throttles(&targets).await?.into_iter().for_each(out_lines);
        }
        Ok(())
    }

    async fn cancel(&self) -> Result<(), Stop> {
        let targets = self.read::<Plan>(PLAN)?.targets().map_err(failed)?;
        let active = self.ongoing().await?.into_keys().filter(|key| targets.contains_key(key));
        // A target of `None` cancels the partition's reassignment.
        let active: Vec<_> = active.map(|key| (key, None)).collect();
        if active.is_empty() {
            out("None of the specified partition reassignments are active.");
        } else {
            let s = plural(active.len());
            let names = join(active.iter().map(|(key, _)| name(key)));
            let results = self.admin.alter_reassignments(&active, FactorChange::Allow).await;
            check(&format!("Error cancelling partition reassignment{s}:"), results)?;
            out(format_args!("Successfully cancelled partition reassignment{s} for: {names}"));
        }
        let cleared = self.clear_throttles(&targets).await?.unwrap_or_default();
        out_lines(format_args!("None of the specified partition moves are active.{cleared}"));
        Ok(())
    }

    /// Removes the throttles and returns the text to print. Does nothing with `--preserve-throttles`.
    async fn clear_throttles(&self, targets: &Assignment) -> Result<Option<String>, Stop> {
        if self.args.has("preserve-throttles") {
            return Ok(None);
        }
        let mut topics = topics(targets);
        hash_order(&mut topics, String::as_str);
        let brokers =
            clear_throttles(&self.admin, &topics).await.map_err(call_failed("incrementalAlterConfigs"))?;
        Ok(Some(format!(
            "Clearing broker-level throttles on broker{} {}\nClearing topic-level throttles on topic{} {}",
            plural(brokers.len()),
            join(&brokers),
            plural(topics.len()),
            join(&topics)
        )))
    }
}

type Results = Vec<(Partition, Result<(), BrokerError>)>;

/// Fails if the call or any partition has failed. The partitions' errors are listed under `heading`.
fn check(heading: &str, results: Result<Results, Error>) -> Result<(), Stop> {
    let results = results.map_err(call_failed("alterPartitionReassignments"))?.into_iter();
    let errors = results.filter_map(|(key, result)| Some((name(&key), Exception::of_broker(&result.err()?))));
    let lines: Vec<_> = errors.map(|(name, error)| format!("{name}: {}", error.message())).collect();
    if lines.is_empty() { Ok(()) } else { Err(Stop::Terse(format!("{heading}\n{}", lines.join("\n")))) }
}

fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

/// Formats an assignment as a reassignment file. A replica that is not in `directories` gets `any`.
fn json(assignment: Assignment, directories: &Directories) -> String {
    let entries = assignment.into_iter().map(|(key, replicas)| {
        let paths = replicas.iter().map(|id| directories.get(&(*id, key.clone())));
        let log_dirs = paths.map(|path| path.map_or(ANY_DIRECTORY, String::as_str).to_owned()).collect();
        PlanEntry { topic: key.0, partition: key.1, replicas, log_dirs }
    });
    let plan = Plan { version: Some(1), partitions: entries.collect() };
    serde_json::to_string(&plan).expect("a plan has only strings and numbers")
}
