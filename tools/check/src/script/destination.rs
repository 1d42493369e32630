//! Faults of a destination outside Kafka, such as a database. `--break` causes them and `--repair` ends them.

use tokio::time::{sleep, timeout};

use super::REACTION;
use crate::application::Repair;
use crate::error::Error;
use crate::schedule::Step;
use crate::trial::Trial;

impl Trial<'_> {
    pub(super) async fn destination_failed(&self, step: &Step) -> Result<(), Error> {
        self.while_destination_fails(Box::pin(self.let_fault_last(step, self.options.outage))).await
    }

    pub(super) async fn kill_while_blocked(&self, step: &Step) -> Result<(), Error> {
        self.while_destination_fails(async {
            sleep(step.duration.unwrap_or_else(|| self.profile.commit_wait())).await;
            self.kill().await;
            Ok(())
        })
        .await
    }

    /// Breaks the destination, runs `script` after the application's first batch, and repairs it.
    pub(super) async fn while_destination_fails(
        &self,
        script: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        let destination =
            self.options.destination.as_ref().ok_or(Error::NotApplicable("it needs --break"))?;
        self.context.note("breaking the destination");
        let repair = self.context.launcher.break_destination(destination).await?;
        // The command may work in the background, so give it time to take effect.
        sleep(REACTION / 2).await;
        let first = self.context.next_number();
        self.feeder.resume();
        sleep(self.profile.pace.batch_time).await;
        let result = script.await;

        // Check that the destination really failed. An error of `--results` is consistent with that.
        let _ = timeout(REACTION, self.reader.read_results()).await;
        let has_arrived = self.has_usual_output(first..first + self.options.keys());
        self.repair(repair).await?;
        if has_arrived {
            return Err(Error::Inconclusive(
                "output still arrived after the command of --break; it must make the writes fail or hang"
                    .to_owned(),
            ));
        }
        result
    }

    /// Runs the command of `--repair`. Its failure ends the run, because nothing can be judged while the
    /// destination is broken.
    async fn repair(&self, repair: Repair) -> Result<(), Error> {
        self.context.note("repairing the destination");
        self.context
            .launcher
            .repair_destination(repair)
            .await
            .map_err(|error| Error::Unrepaired(error.to_string()))
    }
}
