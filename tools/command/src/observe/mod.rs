//! Collects the evidence for `minikafka explain` with standard Kafka requests. This is how the command works
//! on a cluster whose brokers have no `explain` query of their own, such as Apache Kafka.
//!
//! Some faults show only over time, such as a consumer that does not advance. So the metadata, the offsets
//! and the groups are read repeatedly. One such round is a *sample*, and the period of sampling is the
//! *watch*. After the watch, details such as reassignments, transactions and disk usage are read once. This
//! module only collects: `minikafka_explain::observed` draws all conclusions.
//!
//! Collecting is meant to be safe in production. Only read-only requests (`ReadRequest`) can be sent. Each
//! broker has one request in flight at a time, and a denied request is not repeated. DescribeQuorum is exempt
//! from those two limits (see `quorum.rs`).

mod collector;
mod configs;
mod groups;
mod link;
mod links;
mod metadata;
mod offsets;
mod quorum;
mod records;
mod requests;
mod transactions;
mod zookeeper;

use std::time::Duration;

use futures::future::BoxFuture;
use minikafka_explain::observed::{OpenQuestion, answer, is_about_to_settle, open_question, predict};
use minikafka_explain::{ImpactReport, NodeSelector, Query, Remark, Subject, Symptom, Watch};
use minikafka_model::ErrorCode;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::diagnostics::Brokers;
use crate::failure::{Failure, Outcome};
use collector::Collector;
pub(crate) use offsets::{CONSUMER_REPLICA_ID, EARLIEST_TIMESTAMP};

/// Setting this to `protocol` makes `explain` use only standard Kafka requests, even on minikafka.
const EVIDENCE_VARIABLE: &str = "MINIKAFKA_EXPLAIN_EVIDENCE";
/// The minimum wait for connections and for the controllers, however short the watch is.
const MIN_WAIT: Duration = Duration::from_secs(2);
/// How long to sample after a command has failed. It suffices to notice a silent broker or quorum.
const CAUSE_WAIT: Duration = Duration::from_secs(6);
/// How much longer a watch may run to confirm a failure that began just before its end.
const OVERTIME: Duration = Duration::from_secs(4);
/// The time allowed for one sample. It is long, because a quota can delay each request by a second.
const SAMPLE_BUDGET: Duration = Duration::from_secs(60);

/// Whether `MINIKAFKA_EXPLAIN_EVIDENCE` restricts `explain` to the standard protocol, even on minikafka.
pub fn uses_only_the_protocol() -> Outcome<bool> {
    match std::env::var(EVIDENCE_VARIABLE).unwrap_or_default().as_str() {
        "" => Ok(false),
        "protocol" => Ok(true),
        other => {
            Err(Failure::usage(format!("{EVIDENCE_VARIABLE} must be `protocol` or unset, not {other:?}")))
        }
    }
}

/// Parses the parameters of `/v1/explain`.
pub fn parse_query(params: &[(&str, String)]) -> Outcome<Query> {
    let params = params.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
    Query::parse(&params.collect()).map_err(Failure::usage)
}

/// The state of a watch. It is reported to the caller before each further sample.
#[derive(Debug, Clone, Copy)]
pub struct Progress {
    pub elapsed: Duration,
    pub limit: Duration,
    /// What further samples have yet to decide, if anything.
    pub question: Option<OpenQuestion>,
}

/// The result of observing a cluster through the standard protocol.
#[derive(Debug)]
pub struct Observation {
    /// The answer, in the JSON format of `/v1/explain`.
    pub response: Value,
    /// The topic that the user may have meant, if the one in question does not exist.
    pub nearest_topic: Option<String>,
    /// Why the last sample has failed. The response then describes the cluster as it was before.
    pub failure: Option<Failure>,
}

impl Brokers {
    /// Answers a query of `explain`. `watch` is how long to keep sampling. With `None`, sampling stops as
    /// soon as another sample would show nothing new, or else after the default time.
    pub fn observe<'a>(
        &'a self,
        query: &'a Query,
        watch: Option<Duration>,
        on_progress: &'a mut (dyn FnMut(Progress) + Send),
    ) -> BoxFuture<'a, Outcome<Observation>> {
        self.observe_symptom(query, None, watch, on_progress)
    }

    /// Like [`Brokers::observe`], for a user who reports a symptom. If the symptom concerns
    /// transactional ids, those are listed too.
    pub fn observe_symptom<'a>(
        &'a self,
        query: &'a Query,
        symptom: Option<&'static Symptom>,
        watch: Option<Duration>,
        on_progress: &'a mut (dyn FnMut(Progress) + Send),
    ) -> BoxFuture<'a, Outcome<Observation>> {
        Box::pin(async move {
            let limit = watch.unwrap_or(Duration::from_millis(Watch::DEFAULT_MS));
            let mut collector = Collector::start(self, query, SAMPLE_BUDGET).await?;
            collector.read_permissions().await;
            collector.sample().await?;
            collector.read_configs().await;
            // A topic's settings can make some replicas Confluent observers, which stay outside the ISR.
            // The first sample interpreted the metadata without those settings, so take another.
            if collector.cluster.has_observers() {
                collector.sample().await?;
            }

            let started = Instant::now();
            let mut elapsed = Duration::ZERO;
            let mut failure = None;
            // Sample until the limit. `question` is the first thing that another sample could still clarify.
            loop {
                let question = open_question(&collector.cluster);
                let limit = match question {
                    // A broker or the controllers may have just failed. A few more seconds will tell.
                    Some(_)
                        if elapsed >= limit && !limit.is_zero() && is_about_to_settle(&collector.cluster) =>
                    {
                        limit + OVERTIME
                    }
                    // The question is whether the cluster works at all, not a trend such as a consumer's
                    // progress. Even a very short watch waits a little for that answer.
                    Some(question) if !question.is_trend() => limit.max(MIN_WAIT),
                    None if watch.is_none() => break,
                    _ => limit,
                };
                if elapsed >= limit {
                    break;
                }
                on_progress(Progress { elapsed: started.elapsed(), limit, question });
                sleep(collector.interval().min(limit.saturating_sub(started.elapsed()))).await;
                elapsed = started.elapsed();
                failure = collector.sample_again().await.err();
            }

            collector.read_moves().await;
            collector.read_elrs().await;
            if !elapsed.is_zero() {
                collector.read_configs().await;
            }
            collector.read_transactions().await;
            if symptom.is_some_and(|it| it.remark == Some(Remark::TRANSACTIONAL_IDS)) {
                collector.read_transactional_ids().await;
            }
            collector.read_log_dirs().await;
            collector.read_ages().await;
            let nearest_topic = collector.nearest_topic().await;
            // Fetch records last. A fetch may exceed a quota, and the throttle would delay every later
            // request.
            collector.read_next_records().await;

            let response = serde_json::to_value(answer(query, &collector.cluster)).map_err(Failure::error)?;
            Ok(Observation { response, nearest_topic, failure })
        })
    }

    /// Predicts what would fail without some nodes.
    pub fn observe_without<'a>(
        &'a self,
        subject: &'a Subject,
        without: &'a [NodeSelector],
    ) -> BoxFuture<'a, Outcome<ImpactReport>> {
        Box::pin(async move {
            let query = Query::Without(subject.clone(), without.to_vec());
            let mut collector = Collector::start(self, &query, SAMPLE_BUDGET).await?;
            collector.read_permissions().await;
            collector.sample().await?;
            collector.sample_while_in_doubt().await?;
            collector.read_elrs().await;
            collector.read_configs().await;
            predict(without, &collector.cluster).map_err(Failure::usage)
        })
    }

    /// Like [`Brokers::observe`], but reads only what is needed to name the cause of a failed command.
    /// `partitions` selects partitions of the query's topic, or all if it is empty. `error` is the Kafka
    /// error with which the command failed.
    pub(crate) fn observe_cause<'a>(
        &'a self,
        query: &'a Query,
        partitions: &'a [i32],
        error: Option<ErrorCode>,
    ) -> BoxFuture<'a, Outcome<Value>> {
        Box::pin(async move {
            let mut collector = Collector::start(self, query, 2 * CAUSE_WAIT).await?;
            collector.cluster.only_partitions.extend(partitions);
            collector.cluster.lacked_replicas = error == Some(ErrorCode::NotEnoughReplicas);
            collector.is_after_failure = true;
            collector.samples_groups = matches!(query, Query::Group(_));
            collector.sample().await?;
            collector.read_configs().await;
            collector.sample_while_in_doubt().await?;
            collector.read_elrs().await;
            collector.read_configs().await;
            serde_json::to_value(answer(query, &collector.cluster)).map_err(Failure::error)
        })
    }
}

impl Collector {
    /// Samples for up to [`CAUSE_WAIT`], while it is unknown whether a node works.
    async fn sample_while_in_doubt(&mut self) -> Outcome {
        let end = Instant::now() + CAUSE_WAIT;
        while Instant::now() < end && open_question(&self.cluster).is_some_and(|it| !it.is_trend()) {
            sleep(self.interval()).await;
            self.sample().await?;
        }
        Ok(())
    }
}
