//! Waits for the application's first output. If none comes, it tells the user the likely reason.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Purpose, Trial};
use crate::diagnosis::Startup;
use crate::error::Error;
use crate::wait::{POLL_INTERVAL, wait_while_advancing};

/// How long an obstacle (a likely reason for the lack of output) must last before it is reported.
const NOTICE_DELAY: Duration = Duration::from_secs(4);
/// The shortest wait for the next partition's first output.
const PARTITION_DELAY: Duration = Duration::from_secs(10);

impl Trial<'_> {
    /// Waits until each input partition has output, if it gets any. Returns the first record that the
    /// application cannot have skipped by starting at the end of its input.
    pub(super) async fn warm_up(&self) -> Result<u32, Error> {
        let started = Instant::now();
        self.wait_for_first_output().await?;
        // It is no error if a partition stays without output. Either the application filters all of its
        // records, or they are reported as missing later.
        let silent = || {
            let silent = self.options.partitions - self.context.records().first_outputs().len() as i32;
            (silent > 0).then_some(silent)
        };
        let limit =
            if self.options.filter { PARTITION_DELAY } else { self.options.drain.max(PARTITION_DELAY) };
        wait_while_advancing(limit, silent).await;
        self.start_time.set(started.elapsed());
        Ok(self.context.records().first_outputs().into_values().max().unwrap_or(0))
    }

    /// Waits up to `--timeout` for any output. In the baseline, it reports the likely obstacle meanwhile, and
    /// fails early once that is certain.
    async fn wait_for_first_output(&self) -> Result<(), Error> {
        let started = Instant::now();
        let is_baseline = matches!(self.plan.purpose, Purpose::Baseline);
        // `advice` describes the current obstacle, which appeared at `since`. `reported` was shown last.
        let mut advice = String::new();
        let mut since = started;
        let mut reported = String::new();

        loop {
            sleep(2 * POLL_INTERVAL).await;
            let startup = self.startup().await;
            if !self.context.records().first_outputs().is_empty() {
                return Ok(());
            }
            if startup.is_reading() {
                self.feeder.reading_since.update(|it| it.or(Some(Instant::now())));
            }
            if self.supervisor.fails_to_start() {
                return Err(Error::NoOutput(startup.explain_exits(&self.context.launcher.log.text())));
            }

            let obstacle = startup.obstacle();
            if obstacle.advice != advice {
                advice = obstacle.advice;
                since = Instant::now();
            }

            let is_certain = is_baseline && obstacle.certain_after.is_some_and(|it| since.elapsed() > it);
            if is_certain || started.elapsed() > self.options.timeout {
                return Err(Error::NoOutput(format!(
                    "no output within {} s of the start: {advice}",
                    started.elapsed().as_secs()
                )));
            }
            if is_baseline && since.elapsed() > NOTICE_DELAY && reported != advice {
                (self.notify)(&format!("no output yet: {advice}"));
                reported.clone_from(&advice);
            }
        }
    }

    async fn startup(&self) -> Startup<'_> {
        Startup {
            clients: self.cluster.clients().await,
            options: self.options,
            requests: self.cluster.lab.requests(<[_]>::to_vec),
            anonymous: self.reader.anonymous(),
            results_error: self.reader.results_error.borrow().clone(),
            refusal: if self.context.records().ends().is_empty() {
                self.feeder.last_refusal.borrow().clone()
            } else {
                None
            },
            lacks_token: self.cluster.token_endpoint().is_some_and(|it| it.last_expiry().is_none()),
        }
    }
}
