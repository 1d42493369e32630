//! The producer's background task. It passes the accumulator's requests to one worker per broker and feeds
//! the results back.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::{BrokerId, ErrorCode, ProducerEpoch, ProducerId};
use minikafka_wire::init_producer_id::InitProducerIdRequest;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::accumulator::{Identity, Job, Plan};
use super::state::ProducerState;
use super::worker::{self, Report};
use crate::connection::OwnLane;
use crate::error::{BrokerError, Error};

/// The capacity of the queue of completed requests.
const MAX_REPORTS: usize = 1024;
/// How long new batches may go unnoticed while no broker can take another request. Planning visits every
/// partition, so it is not repeated for each of them.
const SATURATED_INTERVAL: Duration = Duration::from_millis(5);

type Identifying = Pin<Box<dyn Future<Output = Result<Identity, Error>> + Send>>;

/// The task's own state.
pub(super) struct Sender {
    core: Arc<ProducerState>,
    workers: BTreeMap<BrokerId, mpsc::Sender<Job>>,
    lane: Arc<OwnLane>,
    reports: mpsc::Receiver<Report>,
    reports_to: mpsc::Sender<Report>,
    identifying: Option<Identifying>,
    identity_failures: u32,
}

impl Sender {
    pub(super) fn new(core: Arc<ProducerState>) -> Sender {
        let (reports_to, reports) = mpsc::channel(MAX_REPORTS);
        Sender {
            lane: core.shared.pool.own_lane(),
            core,
            workers: BTreeMap::new(),
            reports,
            reports_to,
            identifying: None,
            identity_failures: 0,
        }
    }

    /// Runs until the producer is dropped and all its records have completed.
    pub(super) async fn run(mut self, stop: CancellationToken) {
        let mut known = self.core.shared.metadata_cache.subscribe();
        let mut last = None;
        loop {
            let wake_at = self.send();
            let saturated = self.core.accumulator().is_saturated();
            if last.is_some_and(|last| self.core.accumulator().is_resolved(last)) {
                break;
            }
            let timer = async {
                match wake_at {
                    Some(moment) => sleep_until(moment).await,
                    None => std::future::pending().await,
                }
            };
            let appended = async {
                self.core.wake.notified().await;
                if saturated {
                    sleep(SATURATED_INTERVAL).await;
                }
            };
            let identified = async {
                match &mut self.identifying {
                    Some(identifying) => identifying.await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = stop.cancelled(), if last.is_none() => last = Some(self.core.accumulator().flush()),
                Some(report) = self.reports.recv() => self.take(report),
                result = identified => self.identified(result),
                () = appended => {}
                _ = known.changed() => {}
                () = timer => {}
            }
        }
    }

    /// Sends all requests that are ready and returns the next wake-up time.
    fn send(&mut self) -> Option<Instant> {
        let view = self.core.shared.metadata_cache.view();
        let mut needs_leader = false;
        loop {
            let short = self.core.is_short_of_memory();
            let plan = self.core.accumulator().plan(&view, Instant::now(), short);
            let Plan { jobs, wake_at, released, expired, .. } = plan;
            needs_leader |= plan.needs_leader;
            self.core.release(released);
            if expired {
                self.core.resolved.notify_waiters();
            }
            if plan.needs_identity && self.identifying.is_none() {
                self.identifying = Some(Box::pin(identify(self.core.clone(), self.identity_failures)));
            }
            let is_idle = jobs.is_empty();
            for job in jobs {
                self.dispatch(job);
            }
            if is_idle || self.core.accumulator().is_saturated() {
                if needs_leader {
                    self.core.shared.metadata_cache.refresh();
                }
                return wake_at;
            }
        }
    }

    fn dispatch(&mut self, job: Job) {
        let ProducerState { shared, rules, .. } = &*self.core;
        let worker = self.workers.entry(job.broker).or_insert_with(|| {
            // The accumulator limits the in-flight requests per broker to this capacity.
            let (sender, receiver) = mpsc::channel(rules.max_in_flight);
            let (lane, reports) = (self.lane.clone(), self.reports_to.clone());
            tokio::spawn(worker::serve(shared.clone(), *rules, lane, receiver, reports));
            sender
        });
        if worker.try_send(job).is_err() {
            unreachable!("the worker is running and has capacity for every in-flight request");
        }
    }

    fn take(&mut self, first: Report) {
        let now = Instant::now();
        let mut refresh = false;
        let mut released = 0;
        let mut next = Some(first);
        while let Some((done, hints)) = next {
            if !hints.is_empty() {
                self.core.shared.metadata_cache.hint(&hints);
            }
            let view = self.core.shared.metadata_cache.view();
            let settled = self.core.accumulator().complete(done, &view, now);
            refresh |= settled.refresh;
            released += settled.released;
            next = self.reports.try_recv().ok();
        }
        self.core.release(released);
        self.core.resolved.notify_waiters();
        if refresh {
            self.core.shared.metadata_cache.refresh();
        }
    }

    fn identified(&mut self, result: Result<Identity, Error>) {
        self.identifying = None;
        self.identity_failures = if result.is_ok() { 0 } else { self.identity_failures.saturating_add(1) };
        if let Err(error) = &result {
            tracing::debug!("no producer id yet: {error}");
            if !error.is_retriable() && error.kafka_code() != Some(ErrorCode::UnknownServerError) {
                let view = self.core.shared.metadata_cache.view();
                let released = self.core.accumulator().fail_queued(error, &view);
                self.core.release(released);
                self.core.resolved.notify_waiters();
            }
        }
        self.core.accumulator().identify(result);
    }
}

/// Requests a producer id from any broker, after the retry backoff.
async fn identify(core: Arc<ProducerState>, failures: u32) -> Result<Identity, Error> {
    if failures > 0 {
        sleep(core.rules.backoff.pause(failures - 1)).await;
    }
    let request = InitProducerIdRequest {
        transactional_id: None,
        // The value that the Java client sends without transactions.
        transaction_timeout_ms: i32::MAX,
        producer_id: -1,
        producer_epoch: -1,
        ..InitProducerIdRequest::default()
    };
    let connection = core.shared.metadata_cache.any().await?;
    let response = connection.call(&request, core.rules.request_timeout).await?;
    BrokerError::check(response.error_code, None)
        .map_err(|error| Error::broker("getting a producer id", error))?;
    Ok((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch)))
}
