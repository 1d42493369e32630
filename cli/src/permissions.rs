//! The permissions that each command needs. They are shown as a hint when authorization fails.

use minikafka_bench::Bench;
use minikafka_command::Permission;
use minikafka_model::acl::Operation::{
    self, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};

use crate::args::{Cluster, Command, ConfigEntity, Configs, Group, Leader, Partition, Quorum, Topic};

/// Stands for the topics of a command that gets them from the cluster, and not from its arguments.
const UNKNOWN_TOPICS: [&str; 0] = [];

/// Returns what the command needs. The list is empty for commands whose needs vary or that need nothing.
pub(crate) fn needed_by(command: &Command) -> Vec<Permission> {
    match command {
        Command::Topic(command) => topic(command),
        Command::Group(command) => group(command),
        Command::Partition(command) => partition(command),
        Command::Produce(args) => vec![Permission::topics(Write, [args.topic.name()])],
        Command::Consume(args) => {
            vec![Permission::topics(Read, [args.topic.name()]), Permission::groups(Read, &args.group)]
        }
        Command::Leader(Leader::Elect(args)) => {
            vec![Permission::cluster(Alter), Permission::topics(Describe, args.topics.names())]
        }
        Command::Leader(Leader::History(args)) => vec![Permission::topics(Describe, [args.topic.name()])],
        Command::Configs(Configs::Describe(args)) => {
            configs(DescribeConfigs, &args.entity, args.positional.as_ref())
        }
        Command::Configs(Configs::Set(args)) => configs(AlterConfigs, &args.entity, args.values.first()),
        Command::Configs(Configs::Unset(args)) => configs(AlterConfigs, &args.entity, args.keys.first()),
        Command::Offsets(args) => vec![Permission::topics(Describe, args.topics.names())],
        Command::LogDirs(args) => {
            vec![Permission::cluster(Describe), Permission::topics(Describe, args.topics.names())]
        }
        Command::Bench(Bench::Produce(args)) => {
            [Create, Write].map(|it| Permission::topics(it, [args.topic()])).to_vec()
        }
        Command::Bench(Bench::Consume(args)) => vec![Permission::topics(Read, [args.topic()])],
        Command::Quorum(Quorum::Add(_) | Quorum::Remove(_)) => vec![Permission::cluster(Alter)],
        Command::Quorum(_) => vec![Permission::cluster(Describe)],
        Command::Cluster(Cluster::Balance(_) | Cluster::Drain(_) | Cluster::Remove(_)) => vec![
            Permission::cluster(Alter),
            Permission::cluster(AlterConfigs),
            Permission::topics(Describe, UNKNOWN_TOPICS),
            Permission::topics(AlterConfigs, UNKNOWN_TOPICS),
        ],
        Command::Features(_) => vec![Permission::cluster(Alter)],
        _ => Vec::new(),
    }
}

fn topic(command: &Topic) -> Vec<Permission> {
    match command {
        Topic::Create(args) => vec![Permission::topics(Create, [args.topic.name()])],
        Topic::List(_) => Vec::new(),
        Topic::Describe(args) => {
            [Describe, DescribeConfigs].map(|it| Permission::topics(it, args.topics.names())).to_vec()
        }
        Topic::Watch(args) => vec![Permission::topics(Describe, args.topics.names())],
        Topic::Alter(args) => vec![Permission::topics(Alter, [args.topic.name()])],
        Topic::Delete(args) => vec![Permission::topics(Delete, args.topics.names())],
    }
}

fn group(command: &Group) -> Vec<Permission> {
    match command {
        Group::List(_) => Vec::new(),
        Group::Describe(args) => {
            vec![Permission::groups(Describe, [&args.group]), Permission::topics(Describe, UNKNOWN_TOPICS)]
        }
        Group::Reset(args) => {
            vec![Permission::groups(Read, [&args.group]), Permission::topics(Read, &args.topic)]
        }
        Group::Delete(args) => {
            vec![Permission::groups(Delete, &args.groups), Permission::topics(Read, &args.topic)]
        }
    }
}

fn partition(command: &Partition) -> Vec<Permission> {
    let Partition::Reassign(args) = command else { return vec![Permission::cluster(Describe)] };
    let on_topic = |operation| Permission::topics(operation, args.name.iter().chain(&args.topic));
    let mut needed = vec![Permission::cluster(Alter), on_topic(Describe)];
    if args.throttle.is_some() {
        needed.extend([Permission::cluster(AlterConfigs), on_topic(AlterConfigs)]);
    }
    needed
}

/// Returns the permission for a `configs` command. Without a flag that selects the resource, the `first`
/// argument is a topic.
fn configs(operation: Operation, entity: &ConfigEntity, first: Option<&String>) -> Vec<Permission> {
    if entity.broker.is_some() || entity.all_brokers {
        return vec![Permission::cluster(operation)];
    }
    vec![Permission::topics(operation, entity.topic.as_ref().or(first))]
}
