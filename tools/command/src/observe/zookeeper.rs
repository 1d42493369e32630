//! Keeps requests for a topic's settings from exhausting a broker whose ZooKeeper is down.
//!
//! Such a broker reads the settings on a request thread, which stays blocked until ZooKeeper returns, even
//! after the client has disconnected. A broker has eight request threads by default, and no other request
//! shows the state of ZooKeeper. So a single request goes first, as a probe. If the probe gets no response, a
//! marker file keeps later runs on this machine from sending another.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use minikafka_explain::EvidenceKind::Logs;
use minikafka_explain::observed::ZooKeeperState;
use minikafka_model::BrokerId;
use minikafka_wire::describe_configs::{DescribeConfigsRequest, DescribeConfigsResponse};
use tokio::time::{Instant, sleep};

use super::collector::Collector;
use super::link::{Link, REQUEST_TIMEOUT, RequestError};
use crate::advertised::api_versions_request;

/// How long a marker file blocks further requests.
const BACKOFF: Duration = Duration::from_secs(3600);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The marker file of a cluster. It exists while a request may be holding a broker's thread, and so outlives
/// an interrupted run.
struct MarkerFile(PathBuf);

impl MarkerFile {
    fn of(cluster_id: &str) -> MarkerFile {
        let id = String::from_iter(cluster_id.chars().filter(char::is_ascii_alphanumeric).take(64));
        MarkerFile(std::env::temp_dir().join(format!("minikafka-explain-{id}.pending")))
    }

    /// Creates the file, or fails with `AlreadyExists`. An expired file is replaced. A fresh file may belong
    /// to a run that is reading right now, so this waits up to [`REQUEST_TIMEOUT`] for its removal.
    async fn create(&self) -> io::Result<()> {
        let end = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let age = fs::symlink_metadata(&self.0).ok().and_then(|it| it.modified().ok()?.elapsed().ok());
            if age.is_some_and(|age| age > BACKOFF) {
                self.remove();
            }
            let is_fresh = age.is_none_or(|age| age < REQUEST_TIMEOUT);
            match File::create_new(&self.0) {
                Err(error)
                    if error.kind() == io::ErrorKind::AlreadyExists && is_fresh && Instant::now() < end =>
                {
                    sleep(POLL_INTERVAL).await;
                }
                result => return result.map(drop),
            }
        }
    }

    /// Removes the file. An error is ignored, because the next run tells the user which file to delete.
    fn remove(&self) {
        let _ = fs::remove_file(&self.0);
    }
}

impl Collector {
    /// Sends DescribeConfigs requests for topics, but only after a probe has shown that ZooKeeper responds.
    /// Otherwise it returns no responses.
    pub(super) async fn read_from_zookeeper(
        &mut self,
        requests: Vec<(BrokerId, DescribeConfigsRequest)>,
    ) -> Vec<(BrokerId, DescribeConfigsResponse)> {
        // Send nothing if the collector runs to explain a failed command. Commands may fail on many machines
        // at once, and the probe from each machine would block another request thread.
        if self.is_after_failure {
            return Vec::new();
        }
        let Some((broker, first)) = requests.first() else { return Vec::new() };

        let Some(link) = self.links.open_another(*broker).await else {
            self.add_failure(Logs, *broker, &RequestError::NotConnected);
            return Vec::new();
        };

        let pending = MarkerFile::of(self.links.cluster_id.as_deref().unwrap_or_default());
        let path = pending.0.display();
        match pending.create().await {
            Ok(()) => self.cluster.quorum.zookeeper = self.probe(link, *broker, first).await,
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                let reason = format!(
                    "the topics' settings were not read, because {path} cannot be created (TMPDIR): {error}"
                );
                self.cluster.add_gap(Logs, reason);
                return Vec::new();
            }
            // The marker exists, so the request of an earlier run may still be blocked.
            Err(_) => {
                self.cluster.quorum.zookeeper = self.cluster.quorum.zookeeper.max(ZooKeeperState::Suspected);
            }
        }
        if self.cluster.quorum.zookeeper != ZooKeeperState::Unsuspected {
            let reason = format!(
                "a request for the topics' settings has had no answer, so ZooKeeper may be down. Each such request holds a \
                 thread of the broker, so none is sent for an hour. Delete {path} once ZooKeeper works"
            );
            self.cluster.add_gap(Logs, reason);
            return Vec::new();
        }

        let sent = requests.len();
        let responses = self.send_each(Logs, requests).await;
        if responses.len() == sent {
            pending.remove();
        }
        responses
    }

    /// Sends one request that needs ZooKeeper. It goes over the extra `link`, so that after a timeout the
    /// regular link can show whether the broker itself still responds.
    async fn probe(
        &mut self,
        mut link: Link,
        broker: BrokerId,
        request: &DescribeConfigsRequest,
    ) -> ZooKeeperState {
        match link.send(request, REQUEST_TIMEOUT).await {
            Ok(_) => ZooKeeperState::Unsuspected,
            Err(RequestError::Late(_)) if self.links.send(broker, &api_versions_request()).await.is_ok() => {
                ZooKeeperState::Silent { ms: REQUEST_TIMEOUT.as_millis() as u64 }
            }
            Err(_) => ZooKeeperState::Suspected,
        }
    }
}
