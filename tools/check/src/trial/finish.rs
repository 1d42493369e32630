//! Ends a trial, and collects its observation.

use tokio::time::Instant;

use super::{Purpose, Trial};
use crate::error::Error;
use crate::observation::Observation;
use crate::pace::Pace;
use crate::profile::Profile;
use crate::supervisor::{LONG_STOP, SHORT_STOP};

impl Trial<'_> {
    /// Stops the application gracefully, and completes `observation` with all that it wrote and committed.
    pub(super) async fn finish(&self, observation: Observation) -> Result<Observation, Error> {
        self.feeder.pause().await;
        let mut supervised = self.supervisor.lock().await;
        let profile = self.final_profile().await?;
        let instances = self.supervisor.instances.borrow().clone();
        // Take the position before stopping the application. The output of records that it commits while
        // stopping would get no time to arrive, and the `sigterm` scenario tests shutdowns anyway.
        let position = self.position();
        let routes = self.routes();
        let grace = if self.missing(&observation.judged).is_empty() { SHORT_STOP } else { LONG_STOP };
        self.supervisor.stop(&mut supervised, grace).await;
        if matches!(self.plan.purpose, Purpose::Baseline) {
            self.supervisor.confirm_stop().await?;
        }

        self.cluster.abort_transactions(false).await?;
        self.cluster.lab.collect_requests().await;
        self.reader.mark_ends().await?;
        self.wait_for_cluster("the check reads the output to its end", async || {
            // The last requests of the application may have opened another transaction.
            self.reader.has_reached_ends()
                || self.cluster.abort_transactions(false).await.is_ok_and(|()| self.reader.has_reached_ends())
        })
        .await?;
        self.reader.read_results().await?;
        let pending = self.reader.read_pending().await?;

        let records = self.context.records();
        Ok(Observation {
            history: records.history.clone(),
            layout: self.feeder.layout.get(),
            fed_ms: records.fed_ms.clone(),
            position,
            profile,
            requests: self.cluster.lab.requests(<[_]>::to_vec),
            instances,
            routes,
            pending,
            pending_lines: self.reader.pending_lines.get(),
            ever_in_results: self.reader.ever_in_results.take(),
            ..observation
        })
    }

    /// The profile of this run. For the baseline, it adds what the request log lacks and what can be queried
    /// only while the application runs: which groups have members, and which topics it reads.
    async fn final_profile(&self) -> Result<Profile, Error> {
        let pace = {
            let meter = &self.context.records().meter;
            Pace { batch_time: meter.longest_stall(Instant::now()), ..meter.pace }
        };
        let mut profile = Profile { tracking: self.tracking.get(), pace, ..self.observed_profile() };
        profile.targets.read.extend(self.profile.targets.read.iter().cloned());
        if matches!(self.plan.purpose, Purpose::Baseline) {
            for (name, group) in &mut profile.targets.groups {
                group.has_members = !self.cluster.admin.describe_group(name).await?.members.is_empty();
            }
            profile
                .targets
                .read
                .extend(self.cluster.clients().await.into_iter().flat_map(|it| it.consumes_from));
        }
        Ok(profile)
    }
}
