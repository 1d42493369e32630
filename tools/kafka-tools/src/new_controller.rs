//! Reads the controller that `kafka-metadata-quorum.sh add-controller` adds from its `--command-config` file.

use std::fmt;

use minikafka_client::VoterEndpoint;
use minikafka_model::config::{Given, Resolved, Source, resolve};
use minikafka_model::{BrokerId, Uuid};

use crate::connect::properties;
use crate::java::uuid;

/// What an AddRaftVoter request needs to know about a controller.
pub(crate) struct NewController {
    pub(crate) id: BrokerId,
    pub(crate) directory: Uuid,
    pub(crate) endpoints: Vec<VoterEndpoint>,
}

impl NewController {
    /// Takes the id and endpoints from a controller's settings, and the directory id from `meta.properties`.
    pub(crate) fn read(file: &[(String, String)]) -> Result<NewController, String> {
        let given =
            file.iter().cloned().map(|(key, value)| Given { key, value, source: Source::CommandLine });
        let config = resolve(given).resolved;
        let id = match config.node_id() {
            Some(id) if config.roles().controller => BrokerId(id),
            _ => {
                let text = "--command-config must be the new controller's file, with its node.id and with \
                    controller in process.roles";
                return Err(text.to_owned());
            }
        };
        let path = format!("{}/meta.properties", config.metadata_log_dir());
        let meta = properties(&path)
            .map_err(|error| format!("{error}; start the controller, and run this on its host"))?;
        let (_, directory) = meta
            .iter()
            .find(|(key, _)| key == "directory.id")
            .ok_or_else(|| format!("{path} has no directory.id"))?;
        let directory = uuid(directory).map_err(|error| format!("{path}: {}", error.message()))?;
        Ok(NewController { id, directory, endpoints: endpoints(&config, id)? })
    }
}

/// Returns the address of each controller listener. An advertised address has precedence.
fn endpoints(config: &Resolved, id: BrokerId) -> Result<Vec<VoterEndpoint>, String> {
    let listeners = [config.advertised_listeners()?, config.listeners()?].concat();
    let endpoint = |name: String| {
        let found =
            listeners.iter().find(|it| it.name == name).ok_or_else(|| format!("listeners lacks {name}"))?;
        let host = if found.host.is_empty() { "localhost" } else { &found.host };
        Ok(VoterEndpoint { id, listener: name, host: host.to_owned(), port: found.port })
    };
    config.controller_listeners().into_iter().map(endpoint).collect()
}

impl fmt::Display for NewController {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |VoterEndpoint { listener, host, port, .. }: &VoterEndpoint| match host.contains(':') {
            true => format!("{listener}://[{host}]:{port}"),
            false => format!("{listener}://{host}:{port}"),
        };
        let endpoints: Vec<String> = self.endpoints.iter().map(text).collect();
        write!(
            f,
            "controller {} with directory id {} and endpoints: {}",
            self.id,
            self.directory,
            endpoints.join(", ")
        )
    }
}
