//! Failures of a destination outside Kafka, which the user's commands cause and end.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::REACTION;
use crate::application::Repair;
use crate::error::Error;
use crate::observation::Ending;
use crate::trial::Trial;

impl Trial<'_> {
    pub(super) async fn destination_failed(&self) -> Result<(), Error> {
        let repair = self.fail_destination(self.options.outage).await?;
        self.repair(repair).await
    }

    pub(super) async fn kill_while_blocked(&self) -> Result<(), Error> {
        let repair = self.fail_destination(self.profile.commit_wait()).await?;
        let supervised = &mut *self.supervisor.lock().await;
        self.supervisor.end(supervised, Ending::Killed);
        let repaired = self.repair(repair).await;
        self.supervisor.restart(supervised).await.and(repaired)
    }

    /// Breaks the destination, and feeds the application for so long after its first batch.
    async fn fail_destination(&self, duration: Duration) -> Result<Repair, Error> {
        let destination =
            self.options.destination.as_ref().ok_or(Error::NotApplicable("it needs --break"))?;
        self.context.note("breaking the destination");
        let repair = self.context.launcher.break_destination(destination).await?;
        // A command that works in the background needs a moment.
        sleep(REACTION / 2).await;
        let first = self.context.next_number();
        self.feeder.resume();
        sleep(self.profile.pace.batch_time + duration).await;
        // Results that cannot be read show the failure too.
        let _ = timeout(REACTION, self.reader.read_results()).await;
        if self.has_usual_output(first..first + self.options.keys()) {
            self.repair(repair).await?;
            return Err(Error::Inconclusive(
                "output still arrived after the command of --break; it must make the writes fail or hang"
                    .to_owned(),
            ));
        }
        Ok(repair)
    }

    /// While the destination is broken, nothing can be judged.
    async fn repair(&self, repair: Repair) -> Result<(), Error> {
        self.context.note("repairing the destination");
        self.context
            .launcher
            .repair_destination(repair)
            .await
            .map_err(|error| Error::Unrepaired(error.to_string()))
    }
}
