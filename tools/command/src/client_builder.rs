//! Turns the connection flags and the configuration file into the settings of a client.

use std::path::Path;
use std::sync::Once;
use std::time::Duration;

use minikafka_client::{Client, ClientBuilder, ConfigError, canonical_key};
use minikafka_model::encoding::Comments;
use minikafka_model::properties;

use crate::client_file::ClientKind;
use crate::errln;
use crate::failure::{Failure, Outcome};
use crate::flags::{BOOTSTRAP, Connection, duration};
use crate::input::read_commented;

/// The default of `--timeout` for requests.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// The default of `--timeout` for record delivery.
const DEFAULT_DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The client's default of `linger.ms`.
const DEFAULT_LINGER: Duration = Duration::from_millis(5);

pub(crate) fn bad_config(error: ConfigError) -> Failure {
    Failure::usage(error)
}

/// Creates a client builder. Applies the defaults, then the configuration file, then the command line.
/// `extra` holds the settings of the command itself.
pub(crate) fn builder(
    flags: &Connection,
    kind: ClientKind,
    extra: &[(&str, &str)],
) -> Outcome<ClientBuilder> {
    let flags = &*flags.resolved();
    let arguments = command_line_settings(flags, extra);
    let mut file = match &flags.command_config {
        Some(path) => read_settings(path)?,
        None => Vec::new(),
    };
    // Drop the keys for other kinds of client, and those that the command line overrides. An unknown key is
    // kept even if it looks like another client's, so that `set` below reports the misspelling.
    file.retain(|(_, key, _)| {
        (kind.uses(key) || is_misspelled(key)) && !arguments.iter().any(|(name, _)| replaces(name, key))
    });

    let from_file = file.iter().map(|(_, key, value)| (key.as_str(), value.as_str()));
    let user_settings: Vec<(&str, &str)> = from_file.chain(arguments.iter().copied()).collect();
    let timeouts = Timeouts::new(flags.timeout, &user_settings);
    let is_kept = |key: &str| !timeouts.drops_request_timeout || key != "request.timeout.ms";

    let mut builder = Client::builder();
    for (key, value) in defaults(&timeouts) {
        builder = builder.set(key, value).map_err(bad_config)?;
    }
    let path = flags.command_config.clone().unwrap_or_default();
    for (line, key, value) in file.iter().filter(|(_, key, _)| is_kept(key)) {
        builder = builder
            .set(key, value)
            .map_err(|error| Failure::usage(format!("{}:{line}: {error}", path.display())))?;
    }
    for (key, value) in arguments.iter().filter(|(key, _)| is_kept(key)) {
        builder = builder.set(key, value).map_err(bad_config)?;
    }
    Ok(builder)
}

/// The settings of `-b`, of the command itself and of `-X`, in that order.
fn command_line_settings<'a>(flags: &'a Connection, extra: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    let mut settings = extra.to_vec();
    settings.extend(flags.set.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    if flags.bootstrap != BOOTSTRAP {
        settings.insert(0, ("bootstrap.servers", &flags.bootstrap));
    }
    settings
}

/// Returns the line number, key and value of each setting in a configuration file.
fn read_settings(path: &Path) -> Outcome<Vec<(usize, String, String)>> {
    let text = read_commented(path, Comments::Properties)
        .map_err(|error| Failure::usage(format!("{} cannot be read: {error}", path.display())))?;
    let settings = properties::parse(&text);

    if settings.is_empty() && path.is_file() {
        // A command builds a second client to explain a failure, and must not warn again.
        static WARNING: Once = Once::new();
        WARNING.call_once(|| {
            errln!(
                "warning: {} has no settings; a secured cluster needs security.protocol and credentials \
                 there",
                path.display()
            );
        });
    }
    Ok(settings)
}

/// Whether the client knows no setting with this key.
fn is_misspelled(key: &str) -> bool {
    matches!(Client::builder().set(key, ""), Err(ConfigError::UnknownKey { .. }))
}

/// Whether a setting called `name` replaces one called `key`: they are the same key, or aliases.
fn replaces(name: &str, key: &str) -> bool {
    // `metadata.broker.list` is an alias of `bootstrap.servers`, but it must not replace the file's servers:
    // a script could then silently move to another cluster. Both settings are kept, and the client reports
    // the conflict.
    name != "metadata.broker.list" && canonical_key(name) == canonical_key(key)
}

/// The timeouts that follow from `--timeout` and the user's settings.
struct Timeouts {
    /// The timeout of an admin call, and of a send that blocks.
    call: Duration,
    /// The value for `delivery.timeout.ms`, or `None` if the user's settings decide it.
    delivery: Option<Duration>,
    /// Whether the user's `request.timeout.ms` is ignored, because `--timeout` leaves no time for it.
    drops_request_timeout: bool,
}

impl Timeouts {
    /// `timeout_flag` is the value of `--timeout`. Of several `settings` with one key, the last counts.
    fn new(timeout_flag: Option<Duration>, settings: &[(&str, &str)]) -> Timeouts {
        let setting = |key: &str| {
            let (_, value) = settings
                .iter()
                .rfind(|(name, _)| *name == key || (timeout_flag.is_none() && replaces(name, key)))?;
            value.trim().parse().map(Duration::from_millis).ok().or_else(|| duration(value).ok())
        };
        let linger = setting("linger.ms").unwrap_or(DEFAULT_LINGER);
        let request = setting("request.timeout.ms").unwrap_or(DEFAULT_TIMEOUT);
        let has_delivery_setting = setting("delivery.timeout.ms").is_some();

        // `delivery.timeout.ms` must cover `linger.ms` plus `request.timeout.ms`. Without `--timeout`, the
        // default delivery timeout is raised to that sum. If `--timeout` is below the sum, it wins, and the
        // user's request timeout is dropped.
        let needed = linger.saturating_add(request);
        let delivery = timeout_flag.unwrap_or(DEFAULT_DELIVERY_TIMEOUT.max(needed));
        // The user may have set the delivery timeout under its alias `message.timeout.ms`. Our default for
        // `delivery.timeout.ms` would override that alias, so no default is set. Only `--timeout` overrides
        // it.
        let settings_decide_delivery = timeout_flag.is_none() && has_delivery_setting;
        Timeouts {
            call: timeout_flag.unwrap_or(DEFAULT_TIMEOUT),
            delivery: if settings_decide_delivery { None } else { Some(delivery) },
            drops_request_timeout: delivery < needed && !has_delivery_setting,
        }
    }
}

/// The settings that every command starts with.
fn defaults(timeouts: &Timeouts) -> Vec<(&'static str, String)> {
    let millis = |time: Duration| time.as_millis().to_string();
    let mut defaults = vec![
        ("bootstrap.servers", BOOTSTRAP.to_owned()),
        ("client.id", "minikafka-cli".to_owned()),
        ("default.api.timeout.ms", millis(timeouts.call)),
        ("max.block.ms", millis(timeouts.call)),
    ];
    if let Some(delivery) = timeouts.delivery {
        defaults.push(("delivery.timeout.ms", millis(delivery)));
    }
    defaults.push(("socket.connection.setup.timeout.ms", millis(timeouts.call.min(DEFAULT_TIMEOUT))));
    defaults
}
