//! Translates the variables and paths of Bitnami's Kafka image, so that its Compose files work unchanged.

use std::path::Path;

use minikafka_model::config::SecurityProtocol;
use minikafka_security::sasl::JaasFile;

use super::sources::{INTER_BROKER, Sources, properties_text};

/// Where users mount files, in order of precedence.
pub(super) const CONFIG_DIRECTORIES: [&str; 2] = ["/bitnami/kafka/config", "/opt/bitnami/kafka/config"];
const DATA: &str = "/bitnami/kafka/data";
const MECHANISMS: &str = "sasl.enabled.mechanisms";
const SCRAM_USERS: &str = "minikafka.initial.scram.credentials";
const LOGIN_MODULES: &str = "org.apache.kafka.common.security";
/// The variables that `NAME_FILE` can supply from a file.
const FILE_BACKED_VARIABLES: [&str; 13] = [
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CFG_SASL_ENABLED_MECHANISMS",
    "KAFKA_CLIENT_LISTENER_NAME",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CLIENT_USERS",
    "KAFKA_CLUSTER_ID",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_TLS_CLIENT_AUTH",
    "KAFKA_TLS_TYPE",
];
/// Variables of older Bitnami images, each with the config key that it stands for.
const ALIASES: [(&str, &str); 3] = [
    ("KAFKA_LOGS_DIRS", "log.dirs"),
    ("KAFKA_MAX_MESSAGE_BYTES", "message.max.bytes"),
    ("KAFKA_SEGMENT_BYTES", "log.segment.bytes"),
];

/// A name and a password.
type User = (String, String);

/// Whether the variables were written for Bitnami's image.
pub(super) fn is_used(sources: &Sources) -> bool {
    let bitnami_only_names =
        ["CFG_LISTENERS", "CFG_PROCESS_ROLES", "CFG_ZOOKEEPER_CONNECT", "CLIENT_USERS", "BROKER_USER"];
    bitnami_only_names.iter().any(|name| sources.variable(&format!("KAFKA_{name}")).is_some())
}

/// Reads each `NAME_FILE` variable into `NAME`, and translates the old variables in [`ALIASES`].
pub(super) fn read_indirect_variables(sources: &mut Sources) -> Result<(), String> {
    for name in FILE_BACKED_VARIABLES {
        let variable = format!("{name}_FILE");
        if let Some(path) = sources.take(&variable) {
            let value = Sources::secret(&variable, &path)?;
            // Only one of these variables is a config key: the list of SASL mechanisms.
            if name.starts_with("KAFKA_CFG_") {
                sources.set(MECHANISMS, value.clone());
            }
            sources.env.insert(name.to_owned(), value);
        }
    }
    let has_data = sources.key("log.dir").is_some() || sources.has_default_data();
    for (variable, key) in ALIASES {
        match sources.take(variable) {
            Some(_) if key == "log.dirs" && has_data => {
                sources.warnings.push(format!("{variable} is ignored, because the data is elsewhere; set KAFKA_LOG_DIRS to use another directory"));
            }
            Some(value) => drop(sources.get_or_set(key, &value)),
            None => {}
        }
    }
    Ok(())
}

/// Returns Bitnami's data directory if a volume is mounted there.
pub(super) fn mounted_data_directory(sources: &Sources) -> Option<String> {
    let mounts = std::fs::read_to_string(sources.path("/proc/self/mounts")).ok()?;
    let mut targets = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    targets.any(|target| target != "/" && Path::new(DATA).starts_with(target)).then(|| DATA.to_owned())
}

/// Configures TLS and SASL. Returns the settings of the client files that Bitnami's image provides.
pub(super) fn configure_security(sources: &mut Sources) -> Result<String, String> {
    let mut client = configure_key_stores(sources)?;
    let listener = sources.take("KAFKA_CLIENT_LISTENER_NAME").or(sources.take("KAFKA_CLIENT_LISTENER"));
    let protocol = sources.protocol(listener.as_deref().unwrap_or("CLIENT"));
    let chosen = sources.take("KAFKA_CLIENT_SASL_MECHANISM");
    let users = configure_users(sources)?;
    if protocol.uses_sasl()
        && let Some((user, password)) = users.first()
    {
        let enabled = sources.key(SCRAM_USERS).unwrap_or_default();
        let strongest = ["SCRAM-SHA-512", "SCRAM-SHA-256"].into_iter().find(|it| enabled.contains(it));
        let mechanism = chosen.unwrap_or_else(|| strongest.unwrap_or("PLAIN").to_owned());
        let module = if mechanism == "PLAIN" { "plain.Plain" } else { "scram.Scram" };
        let options = format!("username={} password={}", quoted(user), quoted(password));
        client.push((
            "sasl.jaas.config".to_owned(),
            format!("{LOGIN_MODULES}.{module}LoginModule required {options};"),
        ));
        client.push(("sasl.mechanism".to_owned(), mechanism));
    }
    if protocol != SecurityProtocol::Plaintext {
        client.push(("security.protocol".to_owned(), protocol.to_string()));
    }
    Ok(properties_text(&client))
}

/// Configures TLS with the key store and trust store that are mounted in Bitnami's `certs` directory, unless
/// the user has configured a key store. Returns the `ssl.*` settings, which the client files need too.
fn configure_key_stores(sources: &mut Sources) -> Result<Vec<(String, String)>, String> {
    let is_pem = sources.take("KAFKA_TLS_TYPE").is_some_and(|kind| kind.eq_ignore_ascii_case("PEM"));
    let password = sources.take("KAFKA_CERTIFICATE_PASSWORD");
    let trust_store = sources.take("KAFKA_TLS_TRUSTSTORE_FILE");
    let listeners = sources.listeners_with(SecurityProtocol::uses_tls);

    let find = |name: &str, extension: &str| {
        sources
            .find(CONFIG_DIRECTORIES.map(|directory| format!("{directory}/certs/kafka.{name}.{extension}")))
    };
    let extension = if is_pem { "pem" } else { "jks" };
    let is_configured =
        ["ssl.keystore.location", "ssl.keystore.key"].iter().any(|key| sources.key(key).is_some());
    let mut settings = Vec::new();
    if !is_configured
        && !listeners.is_empty()
        && let Some(key_store) = find("keystore", extension)
    {
        if let Some(path) = trust_store.or_else(|| find("truststore", extension)) {
            settings.push(("ssl.truststore.location", path));
        }
        if is_pem {
            let key =
                find("keystore", "key").ok_or(format!("{key_store} needs kafka.keystore.key beside it"))?;
            settings.push(("ssl.keystore.key", Sources::secret("KAFKA_TLS_TYPE", &key)?));
            settings.push(("ssl.keystore.certificate.chain", Sources::secret("KAFKA_TLS_TYPE", &key_store)?));
        } else {
            settings.push(("ssl.keystore.location", key_store));
        }
        for key in ["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"] {
            settings.extend(password.clone().map(|password| (key, password)));
        }
    }

    // Apply the settings as defaults. If the user has set a key, that value is kept and returned.
    let settings: Vec<_> =
        settings.into_iter().map(|(key, value)| (key.to_owned(), sources.get_or_set(key, &value))).collect();
    set_client_auth(sources, &listeners, !settings.is_empty());
    Ok(settings)
}

/// Sets `ssl.client.auth` for the TLS `listeners`. With the image's stores, it is `required` by default.
fn set_client_auth(sources: &mut Sources, listeners: &[String], uses_image_stores: bool) {
    let default = uses_image_stores.then(|| "required".to_owned());
    let mode = sources.take("KAFKA_TLS_CLIENT_AUTH").or(default);
    if !listeners.is_empty()
        && let Some(mode) = mode
    {
        sources.get_or_set("ssl.client.auth", &mode);
    }
    for name in listeners {
        if let Some(mode) = sources.take(&format!("KAFKA_TLS_{}_CLIENT_AUTH", name.to_ascii_uppercase())) {
            sources.set(&format!("listener.name.{}.ssl.client.auth", name.to_ascii_lowercase()), mode);
        }
    }
}

/// Creates the PLAIN and SCRAM users, and returns those that are meant for clients.
fn configure_users(sources: &mut Sources) -> Result<Vec<User>, String> {
    let mut names = take_list(sources, "KAFKA_CLIENT_USERS", "KAFKA_BROKER_USER");
    let passwords = take_list(sources, "KAFKA_CLIENT_PASSWORDS", "KAFKA_BROKER_PASSWORD");
    let broker = sources.take("KAFKA_INTER_BROKER_USER").zip(sources.take("KAFKA_INTER_BROKER_PASSWORD"));
    // The controller's SASL user is not needed, because minikafka's nodes authenticate each other with
    // certificates.
    sources.consumed.extend(["KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD"].map(str::to_owned));

    let listeners = sources.listeners_with(SecurityProtocol::uses_sasl);
    let is_dedicated_controller = sources.key("process.roles").as_deref() == Some("controller");
    let needs_users = !listeners.is_empty() || (is_dedicated_controller && !names.is_empty());
    if !is_used(sources) || !needs_users {
        return Ok(Vec::new());
    }
    let mut mechanisms = sources.values_of_keys_ending(MECHANISMS).join(",");
    if mechanisms.is_empty() {
        mechanisms = sources.get_or_set(MECHANISMS, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512");
    }

    // If PLAIN is enabled without any users, take those of a JAAS file, or else Bitnami's default user name.
    let lacks_plain_users =
        mechanisms.contains("PLAIN") && sources.values_of_keys_ending("sasl.jaas.config").is_empty();
    if lacks_plain_users && names.is_empty() {
        if use_jaas_file(sources)? {
            return Ok(Vec::new());
        }
        let has_scram_users = sources.key(SCRAM_USERS).is_some();
        if !has_scram_users {
            names.push("user".to_owned());
        }
        if passwords.is_empty() && !has_scram_users {
            return Err(
                "a SASL listener has no users; set KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS. For the \
                        login of Bitnami's image, which everyone knows, set KAFKA_CLIENT_PASSWORDS=bitnami"
                    .to_owned(),
            );
        }
    }
    if !names.is_empty() && names.len() != passwords.len() {
        return Err(format!(
            "KAFKA_CLIENT_USERS has {} entries and KAFKA_CLIENT_PASSWORDS has {}; commas, semicolons and \
             spaces separate them",
            names.len(),
            passwords.len()
        ));
    }

    let clients: Vec<User> = names.into_iter().zip(passwords).collect();
    if lacks_plain_users {
        add_plain_users(sources, &listeners, &clients, broker.as_ref());
    }
    let credentials = scram_credentials(sources, &mechanisms, &clients, broker.as_ref());
    if !credentials.is_empty() {
        sources.get_or_set(SCRAM_USERS, &credentials.join(";"));
    }
    Ok(clients)
}

/// Consumes both variables, and returns the entries of the first that is set.
fn take_list(sources: &mut Sources, name: &str, alias: &str) -> Vec<String> {
    let text = sources.take(name).or(sources.take(alias)).unwrap_or_default();
    text.split([',', ';', ' ', '\n']).filter(|it| !it.is_empty()).map(str::to_owned).collect()
}

/// Takes the PLAIN users from a JAAS file. Returns `false` if there is no such file.
fn use_jaas_file(sources: &mut Sources) -> Result<bool, String> {
    // `KAFKA_OPTS` may name a JAAS file. Ignore a missing one under `/opt/bitnami`, which Bitnami's start
    // scripts would have generated. A file anywhere else is one that the user has mounted.
    let named = JaasFile::from_environment(&|name| sources.variable(name))
        .filter(|it| Path::new(&it.path).exists() || !Path::new(&it.path).starts_with("/opt/bitnami"));
    if named.is_some() {
        // The node itself reads a file that KAFKA_OPTS names.
        return Ok(true);
    }

    let mounted = sources.find(CONFIG_DIRECTORIES.map(|directory| format!("{directory}/kafka_jaas.conf")));
    let Some(path) = mounted else { return Ok(false) };
    let module = JaasFile::at(path).module(&["KafkaServer"], "PlainLoginModule");
    sources.set("sasl.jaas.config", module.map_err(|error| error.to_string())?);
    Ok(true)
}

/// Sets the PLAIN users of each listener except the controller's: the `clients`, and on the inter-broker
/// listener also `broker`.
fn add_plain_users(sources: &mut Sources, listeners: &[String], clients: &[User], broker: Option<&User>) {
    let inter_broker = sources.key(INTER_BROKER).unwrap_or_default();
    let listeners: Vec<_> = listeners.iter().filter(|it| !sources.is_controller(it)).collect();
    for listener in listeners {
        let broker = if listener.eq_ignore_ascii_case(&inter_broker) { broker } else { None };
        let options: String = broker
            .into_iter()
            .chain(clients)
            .map(|(name, password)| format!(" {}={}", quoted(&format!("user_{name}")), quoted(password)))
            .collect();
        let module = format!("{LOGIN_MODULES}.plain.PlainLoginModule required{options};");
        sources
            .set(&format!("listener.name.{}.plain.sasl.jaas.config", listener.to_ascii_lowercase()), module);
    }
}

/// Returns the SCRAM credentials to create. Each client gets one for every enabled mechanism, and `broker`
/// gets one for the inter-broker mechanism only.
fn scram_credentials(
    sources: &Sources,
    mechanisms: &str,
    clients: &[User],
    broker: Option<&User>,
) -> Vec<String> {
    let broker_mechanism = sources.key("sasl.mechanism.inter.broker.protocol").unwrap_or_default();
    // If a client has the same name as the inter-broker user, the client's password wins.
    let broker = broker.filter(|(name, _)| clients.iter().all(|(client, _)| client != name));

    let mut credentials = Vec::new();
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"].into_iter().filter(|it| mechanisms.contains(it)) {
        let broker = if mechanism == broker_mechanism { broker } else { None };
        for (name, password) in clients.iter().chain(broker) {
            credentials.push(format!("{mechanism}=[name={name},password={password}]"));
        }
    }
    credentials
}

/// Quotes a value for a JAAS configuration.
fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\""))
}
