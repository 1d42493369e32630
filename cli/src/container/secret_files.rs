//! The variables with which Apache's and Confluent's images name files in `/etc/kafka/secrets`.

use std::path::Path;

use minikafka_model::config::SecurityProtocol;

use super::sources::{ADVERTISED, Sources};

const DIRECTORY: &str = "/etc/kafka/secrets";
/// Each variable and the key that it sets. A `location` key gets the file's path, and a `password` key its
/// content.
const VARIABLES: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

/// Translates the [`VARIABLES`] into config keys, if any listener uses TLS.
pub(super) fn apply(sources: &mut Sources) -> Result<(), String> {
    let controller_listeners = sources.key("controller.listener.names").unwrap_or_default();
    let uses_tls = !sources.listeners_with(SecurityProtocol::uses_tls).is_empty()
        || controller_listeners.split(',').any(|name| sources.protocol(name.trim()).uses_tls());
    // Apache's and Confluent's images require these files if an advertised listener's name ends in `SSL`.
    // They require the trust store only if, in addition, clients are asked for certificates. A required file
    // always sets its key. Any other file sets it only if the key is unset and the file exists.
    let advertises_tls = sources.key(ADVERTISED).is_some_and(|listeners| listeners.contains("SSL://"));
    let wants_client_certificates = sources.key("ssl.client.auth").is_some_and(|mode| mode != "none");
    for (variable, key) in VARIABLES {
        // The variable is consumed even without TLS, so that it does not reach the node.
        let Some(name) = sources.take(variable) else { continue };
        if !uses_tls {
            continue;
        }

        let is_required =
            advertises_tls && (wants_client_certificates || !key.starts_with("ssl.truststore."));
        let in_directory = sources.path(&format!("{DIRECTORY}/{name}"));
        let path =
            if name.starts_with('/') && !Path::new(&in_directory).exists() { name } else { in_directory };
        if is_required || (sources.key(key).is_none() && Path::new(&path).exists()) {
            let value = if key.ends_with(".location") { path } else { Sources::secret(variable, &path)? };
            sources.set(key, value);
        }
    }
    Ok(())
}
