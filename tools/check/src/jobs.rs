//! Limits how many clusters run at once. A run whose cluster fails is repeated once, with no other running.
//!
//! The usual cause is an overloaded machine. A run that fails because of the application is never repeated.

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::report::ScenarioReport;

pub(crate) struct Jobs<'a> {
    count: u32,
    /// One permit for each cluster that may run. They are granted in the order of the requests.
    permits: Semaphore,
    /// Reports progress. It gets the name of a report row, and what happens to its run.
    notify: &'a dyn Fn(&str, &str),
}

/// The right to run one cluster at a time.
pub(crate) struct Job<'a> {
    jobs: &'a Jobs<'a>,
    /// `None` during a second attempt, which takes all permits.
    permit: Option<SemaphorePermit<'a>>,
}

impl<'a> Jobs<'a> {
    pub(crate) fn new(count: usize, notify: &'a dyn Fn(&str, &str)) -> Self {
        let count = count.max(1);
        Self { count: count as u32, permits: Semaphore::new(count), notify }
    }

    pub(crate) async fn acquire(&self) -> Job<'_> {
        Job { jobs: self, permit: Some(self.permits(1).await) }
    }

    async fn permits(&self, count: u32) -> SemaphorePermit<'_> {
        self.permits.acquire_many(count).await.expect("it is never closed")
    }
}

impl Job<'_> {
    /// Calls `attempt`. If its cluster fails, waits for all running and queued jobs, and then calls it once
    /// more with no other job running.
    pub(crate) async fn run<T>(
        &mut self,
        attempt: impl AsyncFn() -> (ScenarioReport, T),
    ) -> (ScenarioReport, T) {
        let jobs = self.jobs;
        let (first, outcome) = Box::pin(attempt()).await;
        if !first.cluster_failed {
            return (first, outcome);
        }

        let failure = first.reason.unwrap_or_default();
        (jobs.notify)(first.name, &format!("{failure}; the run will be repeated alone"));
        self.permit = None;
        let mut all_permits = jobs.permits(jobs.count).await;
        let (mut second, outcome) = Box::pin(attempt()).await;
        self.permit = all_permits.split(1);

        second.repeated_after = Some(failure);
        if second.cluster_failed {
            let remedy = if jobs.count > 1 { "use -j 1" } else { "stop its other work" };
            second.reason =
                second.reason.map(|reason| format!("{reason}; if the machine is overloaded, {remedy}"));
        }
        (second, outcome)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use futures::future::join_all;
    use minikafka_lab_engine::Error as LabError;

    use super::*;
    use crate::error::Error;
    use crate::report::Status;

    /// Performs the named runs, two at a time. A run fails once with each of its errors, and then passes. In
    /// the returned timeline, `a(` is the start of an attempt and `)a` its end.
    async fn run(runs: Vec<(&'static str, Vec<Error>)>) -> (Vec<ScenarioReport>, String) {
        let jobs = Jobs::new(2, &|_, _| {});
        let timeline = RefCell::new(Vec::new());
        let run_one = async |(name, errors): (&'static str, Vec<Error>)| {
            let errors = RefCell::new(errors);
            let attempt = async || {
                timeline.borrow_mut().push(format!("{name}("));
                tokio::task::yield_now().await;
                timeline.borrow_mut().push(format!("){name}"));

                let mut report = ScenarioReport { name, status: Status::Held, ..ScenarioReport::default() };
                if let Some(error) = errors.borrow_mut().pop() {
                    report.end_with(&error);
                }
                (report, ())
            };
            jobs.acquire().await.run(attempt).await.0
        };
        let reports = join_all(runs.into_iter().map(&run_one)).await;
        (reports, timeline.take().join(" "))
    }

    #[tokio::test]
    async fn runs_whose_clusters_failed_are_repeated_alone_at_the_end() {
        let (reports, timeline) = run(vec![
            ("a", vec![LabError::NoBroker.into()]),
            ("b", vec![Error::own_write("timed out")]),
            ("c", Vec::new()),
        ])
        .await;

        assert_eq!(timeline, "a( b( )a )b c( )c a( )a b( )b");
        assert!(reports.iter().all(|report| report.status == Status::Held));
        assert!(reports[0].details()[0].ends_with("the lab failed: no broker is running"));
    }

    #[tokio::test]
    async fn a_second_failure_is_final_and_suggests_one_job() {
        let failure = || minikafka_cluster::Error::NoFreePorts.into();
        let (reports, _) = run(vec![("a", vec![failure(), failure()])]).await;

        assert_eq!(reports[0].status, Status::Inconclusive);
        assert!(reports[0].details()[0].ends_with("use -j 1"));
    }

    #[tokio::test]
    async fn what_the_application_did_is_not_repeated() {
        for error in [Error::Inconclusive, Error::NoOutput, Error::Unrepaired, Error::Input] {
            let (_, timeline) = run(vec![("a", vec![error(String::new())])]).await;
            assert_eq!(timeline, "a( )a");
        }
    }
}
