//! Interrupts the application while a fault holds or fails its output: with SIGKILL, SIGTERM or a rebalance.

use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use super::REACTION;
use crate::error::Error;
use crate::observation::Ending;
use crate::schedule::{Interruption, Step};
use crate::trial::Trial;

/// The longest that a fault lasts after SIGTERM. It exceeds the usual timeouts of a final `flush`. An
/// application that is still running then gets `LONG_STOP` on the healed cluster, in `Supervisor::resume`.
const FAULT_AFTER_SIGTERM: Duration = Duration::from_secs(20);
/// How long the brokers get to read the last requests from the connections of an application that has exited.
const DRAIN_TIME: Duration = REACTION.checked_div(4).unwrap();

impl Trial<'_> {
    /// Keeps the current fault in place for `step.duration`, or else `default_duration`, and then interrupts the
    /// application. A kill comes earlier if the application commits or acknowledges records that lack output.
    pub(super) async fn let_fault_last(&self, step: &Step, default_duration: Duration) -> Result<(), Error> {
        let end = Instant::now() + step.duration.unwrap_or(default_duration);
        self.wait_until_ahead(end).await;
        if step.interruption != Some(Interruption::Kill) {
            sleep_until(end).await;
        }
        self.interrupt(step).await
    }

    /// Kills, terminates or rebalances the application, if the step asks for that.
    pub(super) async fn interrupt(&self, step: &Step) -> Result<(), Error> {
        match step.interruption {
            None | Some(Interruption::Start) => {}
            Some(Interruption::Kill) => self.kill().await,
            Some(Interruption::Sigterm) => self.terminate().await,
            Some(Interruption::Rebalance) => Box::pin(self.rebalance_during_fault()).await?,
        }
        Ok(())
    }

    /// Kills the application, and discards the requests that the brokers are holding.
    pub(super) async fn kill(&self) {
        self.supervisor.end(&mut *self.supervisor.lock().await, Ending::Killed);
        self.discard_held_requests().await;
    }

    /// Sends SIGTERM. An application that still waits for its writes may finish once the fault has ended.
    pub(super) async fn terminate(&self) {
        let supervised = &mut *self.supervisor.lock().await;
        let Some(mut process) = self.supervisor.end(supervised, Ending::Terminated) else { return };
        process.terminate();
        if process.ends_within(FAULT_AFTER_SIGTERM).await {
            self.discard_held_requests().await;
        } else {
            supervised.stopping = Some(process);
        }
    }

    /// Closes the connections whose requests the fault rules hold, so that those requests are never processed.
    ///
    /// It then waits, because the rules must not be removed until the brokers have read the last requests from the
    /// connections of the exited application.
    async fn discard_held_requests(&self) {
        let discard = true;
        self.cluster.lab.disarm_rules(discard).await;
        sleep(DRAIN_TIME).await;
    }
}
