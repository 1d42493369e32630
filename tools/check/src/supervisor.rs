//! Starts and stops the application, and restarts it when it exits. Each start is one *instance*.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::time::Duration;

use minikafka_report::ClientActivity;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::sleep;

use crate::application::ProcessTree;
use crate::context::Context;
use crate::error::Error;
use crate::observation::{Ending, Instance};
use crate::wait::{POLL_INTERVAL, wait_within};

const RESTART_DELAY: Duration = Duration::from_millis(200);
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_CRASH_BACKOFF: Duration = Duration::from_secs(2);
/// After this many exits while the check waits for progress, the application counts as crash-looping.
pub(crate) const MAX_FAILED_STARTS: u32 = 3;
/// The time between SIGTERM and SIGKILL if the application may still have records to flush. It is the default
/// grace period of Kubernetes.
pub(crate) const LONG_STOP: Duration = Duration::from_secs(30);
/// The time between SIGTERM and SIGKILL if the verdict does not depend on a clean shutdown.
pub(crate) const SHORT_STOP: Duration = Duration::from_secs(5);

/// The application's current processes.
#[derive(Default)]
pub(crate) struct Supervised {
    pub(crate) process: Option<ProcessTree>,
    /// A paused instance.
    pub(crate) zombie: Option<ProcessTree>,
    /// An instance that has got SIGTERM, and cannot stop before the fault ends.
    pub(crate) stopping: Option<ProcessTree>,
    /// Whether an instance that exits stays down until [`Supervisor::resume`], because a restart needs the
    /// coordinators.
    pub(crate) is_suspended: bool,
}

pub(crate) struct Supervisor<'a> {
    context: &'a Context<'a>,
    supervised: Mutex<Supervised>,
    pub(crate) instances: RefCell<Vec<Instance>>,
    /// The exits that the check did not cause.
    pub(crate) crashes: Cell<u32>,
}

impl<'a> Supervisor<'a> {
    pub(crate) fn new(context: &'a Context<'a>) -> Self {
        Self {
            context,
            supervised: Mutex::default(),
            instances: RefCell::default(),
            crashes: Cell::default(),
        }
    }

    /// Locks the application's processes. `run` does not restart the application while the guard is held.
    pub(crate) async fn lock(&self) -> MutexGuard<'_, Supervised> {
        self.supervised.lock().await
    }

    pub(crate) fn start(&self, supervised: &mut Supervised) -> Result<(), Error> {
        self.context.note("starting the application");
        let started_ms = self.context.now_ms();
        supervised.process = Some(self.context.launcher.start()?);
        self.instances.borrow_mut().push(Instance { started_ms, end: None });
        Ok(())
    }

    /// Starts a new instance when no other is running, without waiting for the timeouts of the old ones.
    pub(crate) async fn restart(&self, supervised: &mut Supervised) -> Result<(), Error> {
        let ending = self.instances.borrow().last().and_then(|instance| instance.end);
        if matches!(ending, Some((Ending::Killed, _))) && supervised.zombie.is_none() {
            self.confirm_stop().await?;
        }
        self.expire_instances(supervised).await?;
        self.start(supervised)
    }

    /// Checks that the application's clients have disconnected. If the application outlives its command, as a
    /// container does behind a script, a kill has no effect and its scenario would pass untested.
    pub(crate) async fn confirm_stop(&self) -> Result<(), Error> {
        let options = self.context.launcher.options;
        let is_application = |it: &ClientActivity| {
            it.consumes_from.contains(&options.input)
                || it.produces_to.iter().any(|it| options.is_destination(it))
        };
        let is_connected = |it: &ClientActivity| it.connections > 0 && is_application(it);
        let is_gone = async || {
            self.context.cluster.known_clients().await.is_some_and(|all| !all.iter().any(is_connected))
        };
        if wait_within(DISCONNECT_TIMEOUT, is_gone).await {
            return Ok(());
        }
        let reason = "the application is still connected after its command was killed, so no kill can be tested; run it \
            in the foreground, and a container directly with `docker run` or `podman run`";
        Err(Error::Inconclusive(reason.to_owned()))
    }

    /// Ends the group memberships and transactions of the old instances. It needs the coordinators.
    pub(crate) async fn expire_instances(&self, supervised: &Supervised) -> Result<(), Error> {
        // Requests of the old instance may still be on their way.
        sleep(RESTART_DELAY).await;
        self.context.cluster.expire_members().await?;
        // A paused instance keeps its transaction if possible, so that it can try to commit it later.
        let only_blocking = supervised.zombie.is_some();
        self.context.cluster.abort_transactions(only_blocking).await
    }

    /// Starts the application on the healed cluster, if a fault has ended it.
    pub(crate) async fn resume(&self) -> Result<(), Error> {
        let supervised = &mut *self.lock().await;
        supervised.is_suspended = false;
        if let Some(mut process) = supervised.stopping.take() {
            process.ends_after_sigterm(LONG_STOP).await;
        }
        if supervised.process.is_none() {
            self.restart(supervised).await?;
        }
        Ok(())
    }

    /// Records `ending` for the running instance, and returns its processes for the caller to stop. Dropping
    /// the result kills them.
    pub(crate) fn end(&self, supervised: &mut Supervised, ending: Ending) -> Option<ProcessTree> {
        let mut process = supervised.process.take()?;
        self.context.note(&match (ending, process.status()) {
            (_, Some(status)) => format!("the application ended with {status}"),
            (Ending::Terminated, _) => "stopping the application with SIGTERM".to_owned(),
            (Ending::Paused, _) => "pausing the application with SIGSTOP".to_owned(),
            (Ending::Killed | Ending::Exited, _) => "killing the application with SIGKILL".to_owned(),
        });
        self.instances.borrow_mut().last_mut()?.end = Some((ending, self.context.now_ms()));
        Some(process)
    }

    /// Stops the running instance with SIGTERM, and with SIGKILL after `grace`. Returns whether SIGTERM was
    /// enough.
    pub(crate) async fn stop(&self, supervised: &mut Supervised, grace: Duration) -> bool {
        let Some(process) = self.end(supervised, Ending::Terminated) else { return true };
        let has_stopped = process.stop(grace).await;
        if !has_stopped {
            self.context.note(&format!("killed the application after {grace:?}"));
        }
        has_stopped
    }

    /// Whether the application has crashed repeatedly without any output.
    pub(crate) fn fails_to_start(&self) -> bool {
        self.crashes.get() >= MAX_FAILED_STARTS && !self.context.records().has_output_from(0)
    }

    /// Restarts the application whenever it exits, with a growing delay, for as long as the trial lasts.
    pub(crate) async fn run(&self) -> Result<Infallible, Error> {
        loop {
            sleep(POLL_INTERVAL).await;
            let supervised = &mut *self.lock().await;
            if !supervised.is_suspended && supervised.process.as_mut().and_then(ProcessTree::status).is_some()
            {
                // Let the application's last lines reach the log before the note about its exit.
                sleep(POLL_INTERVAL).await;
                tokio::task::yield_now().await;
                self.end(supervised, Ending::Exited);
                let earlier_crashes = self.crashes.replace(self.crashes.get() + 1);
                if !self.fails_to_start() {
                    sleep((RESTART_DELAY * earlier_crashes).min(MAX_CRASH_BACKOFF)).await;
                    self.restart(supervised).await?;
                }
            }
        }
    }
}
