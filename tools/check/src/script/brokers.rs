//! Faults of the brokers and of the token endpoint.

use std::time::Duration;

use minikafka_client::{ConfigChange, ConfigResource};
use minikafka_lab::{Action, ActionKind, RollingRestart};
use minikafka_model::ErrorCode;
use minikafka_request_rules::LoggedRequest;
use tokio::time::{Instant, sleep};

use super::{REACTION, RULE_DURATION_MS};
use crate::application::ProcessTree;
use crate::error::Error;
use crate::observation::{Ending, Remark};
use crate::options::FIRST_BROKER;
use crate::placement::{BROKERS, FOLLOWERS, MIN_ISR, OUTPUT_LEADER};
use crate::schedule::Step;
use crate::supervisor::LONG_STOP;
use crate::trial::Trial;
use crate::wait::wait_within;

/// How long `too-few-replicas` lasts, unless the step has a duration.
const TOO_FEW_REPLICAS: Duration = Duration::from_secs(7);

impl Trial<'_> {
    /// Makes writes to `topic` fail, by requiring three in-sync replicas and stopping one broker.
    pub(super) async fn too_few_replicas(&self, step: &Step, topic: &str) -> Result<(), Error> {
        let set_minimum = async |minimum: &str| {
            let change = [(MIN_ISR.to_owned(), ConfigChange::Set(minimum.to_owned()))];
            self.cluster
                .admin
                .alter_configs(&ConfigResource::Topic(topic.to_owned()), &change, false)
                .await?;
            Ok::<_, Error>(())
        };
        // Raising the minimum lets one stopped broker suffice. Stopping two would also make commits fail, and
        // an application that cannot commit cannot reveal that it commits unwritten records.
        let since = self.context.now_ms();
        set_minimum("3").await?;
        self.cluster.lab.act(ActionKind::Stop.on(FOLLOWERS[1])).await?;
        self.feeder.resume();
        let rejections =
            [ErrorCode::NotEnoughReplicas.name(), ErrorCode::NotEnoughReplicasAfterAppend.name()];
        let is_rejected =
            |request: &LoggedRequest| request.error.as_deref().is_some_and(|name| rejections.contains(&name));
        let fail_writes = async {
            self.wait_for("a write fails with NOT_ENOUGH_REPLICAS", async || {
                self.has_request(since, is_rejected)
            })
            .await?;
            self.let_fault_last(step, TOO_FEW_REPLICAS).await
        };
        let failed = fail_writes.await;

        // The minimum is restored even if the fault has failed.
        set_minimum("2").await?;
        failed
    }

    /// Cuts the leader of `topic` off from its followers, and kills it once it has records that they lack.
    pub(super) async fn leader_killed(&self, step: &Step, topic: &str) -> Result<(), Error> {
        let lab = &self.cluster.lab;
        for follower in FOLLOWERS {
            let cut = Action {
                peer: Some(follower),
                for_ms: Some(RULE_DURATION_MS),
                ..ActionKind::Cut.on(OUTPUT_LEADER)
            };
            self.retry(async || lab.act(cut).await).await?;
        }

        self.feeder.resume();
        let outputs = async || {
            let rows = lab.view().await.partitions.into_values();
            rows.filter(|row| row.state.topic == topic).collect::<Vec<_>>()
        };
        self.wait_for("the output's leader is ahead of its followers", async || {
            let rows = outputs().await;
            rows.iter().any(|it| it.state.leader == Some(OUTPUT_LEADER) && it.log_end > it.high_watermark)
        })
        .await?;

        // Writes with acks=1 get their responses now. A kill loses the broker's request log, so the log is
        // collected first.
        self.let_fault_last(step, REACTION / 2).await?;
        lab.collect_requests().await;
        lab.act(ActionKind::Kill.on(OUTPUT_LEADER)).await?;
        self.wait_for_cluster("the output gets a new leader", async || {
            outputs().await.iter().all(|it| it.state.leader.is_some_and(|id| id != OUTPUT_LEADER))
        })
        .await
    }

    pub(super) async fn rolling_restart(&self) -> Result<(), Error> {
        self.feeder.resume();
        Ok(self.cluster.lab.rolling_restart(RollingRestart { nodes: BROKERS.into() }).await?)
    }

    /// Kills all brokers while the application has input, and leaves them down for the step's duration.
    pub(super) async fn cluster_outage(&self, step: &Step) -> Result<(), Error> {
        self.supervisor.lock().await.is_suspended = true;
        if self.options.feed.is_some() {
            self.feeder.resume();
        } else {
            self.feeder.burst(1).await?;
        }
        self.kill_brokers().await?;
        if self.options.feed.is_some() {
            return self.let_fault_last(step, self.options.outage).await;
        }
        // Unlike `let_fault_last`, do not watch for commits ahead of the output. Without brokers, a consumer
        // cannot commit, and the check cannot read its latest output.
        sleep(step.duration.unwrap_or(self.options.outage)).await;
        self.interrupt(step).await
    }

    /// Stops the application, kills all brokers, and starts the application again without them.
    pub(super) async fn start_during_outage(&self, step: &Step) -> Result<(), Error> {
        let supervised = &mut *self.supervisor.lock().await;
        supervised.is_suspended = true;
        self.supervisor.stop(supervised, LONG_STOP).await;
        self.supervisor.expire_instances(supervised).await?;
        self.kill_brokers().await?;

        self.supervisor.start(supervised)?;
        if self.options.feed.is_some() {
            self.feeder.resume();
        }
        // Extend the outage by twice the usual start-up time, so that it still lasts when the application
        // first tries to connect.
        let duration = step.duration.unwrap_or(self.options.outage) + 2 * self.start_time.get();
        let has_exited = async || supervised.process.as_mut().and_then(ProcessTree::status).is_some();

        // Exiting is a correct reaction to unreachable brokers, so it is not counted as a crash. The next
        // instance is started once the cluster has been healed.
        if wait_within(duration, has_exited).await {
            self.supervisor.end(supervised, Ending::Exited);
        }
        Ok(())
    }

    async fn kill_brokers(&self) -> Result<(), Error> {
        self.cluster.lab.collect_requests().await;
        self.cluster.lab.act_together(BROKERS.map(|id| ActionKind::Kill.on(id)).into()).await?;
        Ok(())
    }

    /// Restarts the application while one broker is down, and leaves a remark if it then does no work.
    pub(super) async fn broker_down_at_start(&self) -> Result<(), Error> {
        // The first bootstrap server is killed, unless it is the application's only one.
        let has_one_address = self.options.uses(FIRST_BROKER) || self.options.port.is_some();
        let broker = if has_one_address { FOLLOWERS[1] } else { OUTPUT_LEADER };
        let mut supervised = self.supervisor.lock().await;
        self.supervisor.stop(&mut supervised, LONG_STOP).await;
        self.cluster.lab.collect_requests().await;
        self.cluster.lab.act(ActionKind::Kill.on(broker)).await?;
        let is_fenced = async || {
            self.cluster.lab.view().await.partitions.values().all(|it| !it.state.isr.contains(&broker))
        };
        let fenced = self.wait_for_cluster("the killed broker is fenced", is_fenced).await;
        // The application restarts even if that wait has failed.
        self.supervisor.restart(&mut supervised).await?;
        fenced?;
        drop(supervised);

        let started = Instant::now();
        let outputs = || self.context.records().outputs_of(0..u32::MAX);
        let before = outputs();
        let works = async || outputs() > before;
        self.feeder.resume();
        if !wait_within(self.options.outage + 3 * self.start_time.get(), works).await {
            let waited = started.elapsed();
            // A client that was active in the second half of the wait has found one of the other brokers.
            let has_connected =
                self.cluster.clients().await.iter().any(|it| u128::from(it.idle_ms) < waited.as_millis() / 2);
            self.remark.set(Some(Remark::NeedsBroker { broker, waited, has_connected }));
        }
        Ok(())
    }

    /// Takes the token endpoint down until shortly after the application's token has expired.
    pub(super) async fn token_expired(&self, step: &Step) -> Result<(), Error> {
        let endpoint = self.cluster.token_endpoint().ok_or(Error::NotApplicable("it needs --oauth"))?;
        endpoint.set_down(true);
        let expiry = endpoint.last_expiry().ok_or(Error::NotApplicable("the application got no token"))?;
        self.feeder.resume();
        self.let_fault_last(step, Instant::from(expiry + 2 * REACTION) - Instant::now()).await?;
        self.context.note("the token endpoint is back");
        endpoint.set_down(false);
        Ok(())
    }
}
