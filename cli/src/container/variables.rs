//! Warns of `MINIKAFKA_` variables that nothing in the container reads, or whose value cannot work.
//!
//! The warnings quote no value, since a misspelt variable may hold a secret.

use std::collections::BTreeMap;

use minikafka_model::config::broker_key;
use minikafka_model::text::{nearest_name, printable};
use minikafka_node::key_of_variable;

use super::web_ui::PORT_VARIABLE;

const PREFIX: &str = "MINIKAFKA_";
/// The variables that the entry point, the node and the commands read, without [`PREFIX`].
const KNOWN: [&str; 12] = [
    "BIN",
    "BOOTSTRAP",
    "COMMAND_CONFIG",
    "COMMIT",
    "EXPLAIN_EVIDENCE",
    "HTTP_TOKEN",
    "LAB",
    "SCHEMA_REGISTRY",
    "UI",
    "UI_FILE",
    "UI_KEY",
    "UI_PORT",
];
/// Prefixes, after [`PREFIX`], of the variables that `minikafka check`, `minikafka run` and the tests set for
/// their child processes.
const INHERITED: [&str; 3] = ["CHECK_", "RUN_", "TEST_"];

/// Returns a warning for each unknown or unusable variable. `file` is the text of the mounted configuration.
pub(super) fn warnings(env: &BTreeMap<String, String>, file: &str) -> Vec<String> {
    let warning = |(name, value): (&String, &String)| {
        if value.trim().is_empty() {
            return None;
        }

        let suffix = name.strip_prefix(PREFIX)?;
        let is_address = value.contains(':');
        let is_known = KNOWN.contains(&suffix) || INHERITED.iter().any(|start| suffix.starts_with(start));
        match suffix {
            "UI" if !is_address => Some(format!(
                "{name} starts no web UI: it tells commands the address of one; set {PORT_VARIABLE}=9442 instead"
            )),
            "LAB" if !is_address => Some(format!(
                "{name} starts no lab: it takes the HOST:PORT that `minikafka ui --lab --agents` listens on"
            )),
            _ if is_known || is_service_link(env, name) || has_placeholder(env, file, name) => None,
            _ => {
                let hint = suggestion(suffix).map_or_else(
                    || "a setting of the node is KAFKA_ and its key, as in KAFKA_NUM_PARTITIONS".to_owned(),
                    |known| format!("did you mean {known}?"),
                );
                Some(format!("ignoring the unknown variable {}; {hint}", printable(name)))
            }
        }
    };
    env.iter().filter_map(warning).collect()
}

/// Whether Kubernetes has set the variable for a Service, or Docker for a link.
///
/// For a Service named `minikafka`, Kubernetes sets `MINIKAFKA_PORT=tcp://...` and others such as
/// `MINIKAFKA_SERVICE_HOST`. So each `NAME_PORT` with a URL as its value identifies a family of variables
/// that start with `NAME`.
fn is_service_link(env: &BTreeMap<String, String>, variable: &str) -> bool {
    let urls = env
        .iter()
        .filter(|(_, value)| ["tcp://", "udp://", "sctp://"].iter().any(|it| value.starts_with(it)));
    let services = urls.filter_map(|(name, _)| name.strip_suffix("_PORT"));
    services.filter_map(|service| variable.strip_prefix(service)).any(|ending| {
        ["_PORT", "_NAME"].contains(&ending)
            || ["_PORT_", "_SERVICE_", "_ENV_"].iter().any(|start| ending.starts_with(start))
    })
}

/// Whether a setting reads the variable, as in `${env:MINIKAFKA_PASSWORD}`.
fn has_placeholder(env: &BTreeMap<String, String>, file: &str, variable: &str) -> bool {
    let ending = format!(":{variable}}}");
    file.contains(&ending) || env.values().any(|value| value.contains(&ending))
}

/// Guesses which variable was meant by an unknown name, given without [`PREFIX`]. It tries a node's setting,
/// then a known variable with similar spelling, then the web UI's variables.
fn suggestion(suffix: &str) -> Option<String> {
    let sets_key = |name: &String| key_of_variable(name).is_some_and(|key| broker_key(&key).is_some());
    let setting = [format!("KAFKA_{PREFIX}{suffix}"), format!("KAFKA_{suffix}")].into_iter().find(sets_key);
    let of_web_ui = suffix.split('_').any(|word| word == "UI").then(|| {
        let is_secret = ["KEY", "PASSWORD", "SECRET", "TOKEN"].iter().any(|word| suffix.ends_with(word));
        if is_secret { "UI_KEY" } else { "UI_PORT" }
    });
    setting.or_else(|| Some(format!("{PREFIX}{}", nearest_name(suffix, KNOWN).or(of_web_ui)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings_of(variables: &str) -> Vec<String> {
        let pairs = variables.split_whitespace().filter_map(|pair| pair.split_once('='));
        let env = pairs.map(|(name, value)| (format!("{PREFIX}{name}"), value.to_owned())).collect();
        warnings(&env, "ssl.key.password=${env:MINIKAFKA_PASSWORD}")
    }

    #[test]
    fn an_unknown_variable_gets_a_suggestion_and_keeps_its_value_secret() {
        for (variable, suggested) in [
            ("UI", "set MINIKAFKA_UI_PORT=9442"),
            ("LAB", "HOST:PORT"),
            ("UI_PROT", "MINIKAFKA_UI_PORT?"),
            ("ENABLE_UI", "MINIKAFKA_UI_PORT?"),
            ("UI_PASSWORD", "MINIKAFKA_UI_KEY?"),
            ("BOOTSRAP", "MINIKAFKA_BOOTSTRAP?"),
            ("HTTP_LISTEN", " KAFKA_MINIKAFKA_HTTP_LISTEN?"),
            ("NUM_PARTITIONS", " KAFKA_NUM_PARTITIONS?"),
            ("PORT", "KAFKA_ and its key"),
        ] {
            let found = warnings_of(&format!("{variable}=hunter2"));
            assert!(found.len() == 1 && found[0].contains(suggested), "{variable}: {found:?}");
            assert!(!found[0].contains("hunter2"));
        }
    }

    #[test]
    fn what_others_set_or_read_gets_no_warning() {
        let links = "PORT=tcp://10.0.0.1:9092 SERVICE_HOST=10.0.0.1 SERVICE_PORT_KAFKA=9092 PORT_9092_TCP_PROTO=tcp \
                     EXTERNAL_0_PORT=tcp://10.0.0.2:9094 EXTERNAL_0_PORT_9094_TCP_PORT=9094";
        let own = "BOOTSTRAP=a:1 COMMAND_CONFIG=/c LAB=lab:1 UI=http://a:1/ RUN_7=1 PASSWORD=p EMPTY=";
        assert_eq!(warnings_of(&format!("{links} {own}")), [""; 0]);
        assert_eq!(warnings_of(&format!("{links} PORTS=1")).len(), 1);
    }
}
