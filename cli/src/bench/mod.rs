//! `minikafka bench`: measurements that say how they were made.

mod args;
mod brokers;
mod chart;
mod compare;
mod consume;
mod failover;
mod fetchers;
mod figures;
mod goals;
mod kafka;
mod lab;
mod latency;
mod load;
mod machine;
mod produce;
mod report;
mod topic;
mod warm;

pub(crate) use args::Bench;

use crate::failure::Outcome;

/// `minikafka bench ...`.
pub(crate) fn run(asked: &Bench) -> Outcome {
    match asked {
        Bench::Produce(asked) => produce::produce(asked),
        Bench::Consume(asked) => consume::consume(asked),
        Bench::Compare(asked) => compare::compare(asked),
        Bench::Fetchers(asked) => fetchers::fetchers(asked),
        Bench::Failover(asked) => failover::failover(asked),
        Bench::Report(asked) => report::report(asked),
    }
}
