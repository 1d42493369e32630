//! The keys that librdkafka has and the Java client lacks.
//!
//! Most of the supported ones are aliases, which are converted to a key of the Java client. An invalid value is an
//! error. A valid one that conflicts with another setting gives way to it, with a warning.

use std::time::Duration;

use super::{ClientConfig, ConfigError, MAX_IDEMPOTENT_IN_FLIGHT, Settings};

/// The keys of [`ClientConfig`] that only librdkafka has.
pub(super) const OWN_KEYS: [&str; 2] = ["partitioner", "enable.auto.offset.store"];

/// The upper limit of librdkafka's integer settings.
const MAX: u64 = i32::MAX as u64;
/// What a delivery timeout of 0, librdkafka's "infinite", stands for: almost 25 days.
pub(super) const LONGEST_TIMEOUT: Duration = Duration::from_millis(MAX);

/// How the value of an alias is converted to a value for the Java client's key.
#[derive(Clone, Copy)]
enum Conversion {
    /// The value is used unchanged.
    Same,
    /// An integer from a minimum to a maximum, which are librdkafka's limits.
    Between(u64, u64),
    /// A size in KiB, which becomes bytes.
    Kibibytes,
    /// Milliseconds that may have a fraction, which is rounded up: 0.5 becomes 1.
    Fraction,
}

/// Each row has librdkafka's name, the Java client's name and the conversion. The aliases are applied in this
/// order, and each is validated together with those before it.
const ALIASES: &[(&str, &str, Conversion)] = &[
    ("metadata.broker.list", "bootstrap.servers", Conversion::Same),
    ("request.required.acks", "acks", Conversion::Same),
    ("message.send.max.retries", "retries", Conversion::Between(0, MAX)),
    ("max.in.flight", "max.in.flight.requests.per.connection", Conversion::Between(1, 1_000_000)),
    ("queue.buffering.max.ms", "linger.ms", Conversion::Fraction),
    ("message.timeout.ms", "delivery.timeout.ms", Conversion::Between(0, MAX)),
    ("queue.buffering.max.kbytes", "buffer.memory", Conversion::Kibibytes),
    ("message.max.bytes", "max.request.size", Conversion::Between(1000, 1_000_000_000)),
    ("compression.codec", "compression.type", Conversion::Same),
    ("fetch.wait.max.ms", "fetch.max.wait.ms", Conversion::Between(0, 300_000)),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes", Conversion::Between(1, 1_000_000_000)),
    ("topic.metadata.refresh.interval.ms", "metadata.max.age.ms", Conversion::Between(1, 3_600_000)),
];

/// Values that are valid in librdkafka and have no counterpart here, each with its alias and what happens instead.
const UNSUPPORTED_VALUES: &[(&str, &[&str], &str)] = &[
    ("compression.codec", &["inherit"], "there are no settings for each topic, so compression.type applies"),
    (
        "topic.metadata.refresh.interval.ms",
        &["-1", "0"],
        "the metadata is refreshed after metadata.max.age.ms",
    ),
];

// Reasons that several rows of `UNSUPPORTED` share.
const LOGGING: &str = "the client logs through the tracing crate";
const OFFSETS: &str = "offsets are always committed to the group's coordinator";
const PREFETCH: &str = "two responses per partition are buffered; use max.partition.fetch.bytes";
const VERSIONS: &str = "API versions are always negotiated";

/// librdkafka's keys that have no effect in this client. Each row has the key, a harmless value, and the
/// reason that the warning gives. The harmless value asks for what this client does anyway, such as
/// `socket.nagle.disable=true`, so it causes no warning.
pub(super) const UNSUPPORTED: &[(&str, Option<&str>, &str)] = &[
    ("api.version.fallback.ms", None, VERSIONS),
    ("api.version.request", Some("true"), VERSIONS),
    ("api.version.request.timeout.ms", None, "use socket.connection.setup.timeout.ms"),
    ("auto.commit.enable", None, "it belongs to the legacy consumer; use enable.auto.commit"),
    ("batch.num.messages", None, "batches are limited in bytes; use batch.size"),
    ("broker.address.family", Some("any"), "every address of a name is tried"),
    ("broker.address.ttl", None, "names are resolved for each connection"),
    ("broker.version.fallback", None, VERSIONS),
    ("compression.level", Some("-1"), "the codec's default level is used"),
    ("consume.callback.max.messages", None, "records are returned one at a time"),
    ("coordinator.query.interval.ms", None, "the coordinator is looked up again after an error"),
    ("debug", None, LOGGING),
    ("delivery.report.only.error", Some("false"), "each record has a Delivery"),
    (
        "enable.gapless.guarantee",
        Some("false"),
        "later records are still sent after one has failed; use a transaction",
    ),
    (
        "enable.partition.eof",
        Some("false"),
        "the stream does not report the end of a partition; use caught_up()",
    ),
    (
        "enable.ssl.certificate.verification",
        Some("true"),
        "certificates are always verified; set ssl.ca.location",
    ),
    ("fetch.error.backoff.ms", None, "use retry.backoff.ms"),
    ("fetch.queue.backoff.ms", None, PREFETCH),
    ("group.protocol.type", Some("consumer"), "the type is always consumer"),
    ("log.connection.close", None, LOGGING),
    ("log.queue", None, LOGGING),
    ("log.thread.name", None, LOGGING),
    ("log_level", None, LOGGING),
    ("message.copy.max.bytes", None, "records are always copied into their batch"),
    ("offset.store.method", Some("broker"), OFFSETS),
    ("offset.store.path", None, OFFSETS),
    ("offset.store.sync.interval.ms", None, OFFSETS),
    ("plugin.library.paths", None, "there are no plugins or interceptors"),
    ("produce.offset.report", Some("true"), "each Delivery has its offset"),
    ("queue.buffering.backpressure.threshold", None, "use linger.ms"),
    ("queue.buffering.max.messages", Some("0"), "the buffer is limited in bytes; use buffer.memory"),
    ("queued.max.messages.kbytes", None, PREFETCH),
    ("queued.min.messages", None, PREFETCH),
    ("queuing.strategy", Some("fifo"), "records are sent in order"),
    ("receive.message.max.bytes", None, "use fetch.max.bytes"),
    ("reconnect.backoff.jitter.ms", None, "use reconnect.backoff.ms"),
    (
        "share.acknowledgement.mode",
        Some("implicit"),
        "the next poll or commit accepts every record that was not released or rejected",
    ),
    ("socket.keepalive.enable", Some("true"), "TCP keepalive is always on"),
    ("socket.max.fails", None, "use request.timeout.ms"),
    ("socket.nagle.disable", Some("true"), "TCP_NODELAY is always set"),
    ("socket.receive.buffer.bytes", Some("0"), "the kernel sizes its buffers"),
    ("socket.send.buffer.bytes", Some("0"), "the kernel sizes its buffers"),
    ("socket.timeout.ms", None, "use request.timeout.ms and default.api.timeout.ms"),
    ("statistics.interval.ms", Some("0"), "call metrics() on the producer or consumer"),
    (
        "sticky.partitioning.linger.ms",
        None,
        "records that are spread change partition after batch.size bytes",
    ),
    ("topic.blacklist", None, "no topic is hidden; use subscribe_matching()"),
    ("topic.metadata.propagation.max.ms", None, "use max.block.ms"),
    ("topic.metadata.refresh.fast.cnt", None, "use retry.backoff.ms"),
    ("topic.metadata.refresh.fast.interval.ms", None, "use retry.backoff.ms"),
    ("topic.metadata.refresh.sparse", Some("true"), "only the topics in use are refreshed"),
];

/// Translates one of librdkafka's aliases to its name in [`KEYS`](super::KEYS): `compression.codec` becomes
/// `compression.type`. Any other key is returned unchanged.
pub fn canonical_key(key: &str) -> &str {
    ALIASES.iter().find(|(alias, ..)| *alias == key).map_or(key, |(_, name, _)| name)
}

/// Lists the keys of librdkafka that take effect in this client.
pub(super) fn supported() -> impl Iterator<Item = &'static str> {
    ALIASES.iter().map(|(alias, ..)| *alias).chain(OWN_KEYS)
}

impl Conversion {
    fn apply(self, text: &str) -> Result<String, String> {
        let between = |min: u64, max: u64| {
            let number = text.parse::<u64>().ok().filter(|number| (min..=max).contains(number));
            number.ok_or_else(|| format!("expected an integer from {min} to {max}"))
        };
        match self {
            Conversion::Same => Ok(text.to_owned()),
            Conversion::Between(min, max) => Ok(between(min, max)?.to_string()),
            Conversion::Kibibytes => Ok((between(1, MAX)? * 1024).to_string()),
            Conversion::Fraction => match text.parse::<f64>() {
                Ok(millis) if (0.0..=900_000.0).contains(&millis) => Ok(millis.ceil().to_string()),
                _ => Err("expected a number from 0 to 900000".to_owned()),
            },
        }
    }
}

impl Settings {
    /// Applies the supported keys of librdkafka. Call it after all other settings have been applied, because
    /// those take precedence.
    pub(super) fn apply_librdkafka(&mut self) -> Result<(), ConfigError> {
        for &(alias, name, conversion) in ALIASES {
            let Some(text) = self.librdkafka.remove(alias) else { continue };
            let mut unsupported = UNSUPPORTED_VALUES.iter().filter(|(key, ..)| *key == alias);
            if let Some((.., reason)) = unsupported.find(|(_, values, _)| values.contains(&text.expose())) {
                self.warnings.add(format!("{alias} is ignored: {reason}"));
                continue;
            }

            let mut changed = self.clone();
            let converted = conversion.apply(text.expose());
            // The error omits the value, which may have come from a secret.
            converted
                .and_then(|value| changed.apply(name, &value).map_err(|error| without_value(name, error)))
                .map_err(|problem| ConfigError::Conflict(format!("{alias} is invalid: {problem}")))?;

            if let Err(conflict) = self.adopt_alias(name, changed) {
                self.warnings.add(format!("{alias} is ignored: {conflict}"));
            }
        }

        if self.config.partitioner_ignore_keys && self.given.contains("partitioner") {
            self.config.partitioner = ClientConfig::default().partitioner;
            self.warnings
                .add("partitioner is ignored: partitioner.ignore.keys=true has precedence".to_owned());
        }
        Ok(())
    }

    /// Takes over `changed`, in which an alias has set the Java client's key `name`, unless that conflicts with
    /// another setting.
    fn adopt_alias(&mut self, name: &str, mut changed: Settings) -> Result<(), String> {
        // The Java client's key was given too. It wins, and the alias may only agree with it.
        if self.given.contains(name) {
            if changed.config != self.config {
                return Err(format!("{name} has another value, and takes precedence; use that key"));
            }
            return Ok(());
        }

        changed.has_message_timeout |= name == "delivery.timeout.ms";
        // If the settings are invalid even without the alias, the alias is not to blame. The final call of
        // `finish` reports that error.
        if let Ok(before) = self.clone().finish() {
            let after = changed.clone().finish().map_err(|error| error.to_string())?;
            if after.delivery_timeout <= after.linger {
                return Err("the delivery timeout must be longer than linger.ms".to_owned());
            }
            if before.enable_idempotence && after.max_in_flight > MAX_IDEMPOTENT_IN_FLIGHT {
                return Err("more than 5 requests in flight need enable.idempotence=false".to_owned());
            }
        }
        *self = changed;
        Ok(())
    }
}

/// Says what is wrong with a value of the key `name`, without quoting it.
fn without_value(name: &str, error: ConfigError) -> String {
    match error {
        _ if name == "bootstrap.servers" => "expected a list of host:port".to_owned(),
        ConfigError::BadValue { problem, .. } => problem,
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use crate::{Client, ClientConfig};

    /// Returns the configuration and the warnings for `key=value` words.
    fn build(settings: &str) -> (ClientConfig, String) {
        let mut builder = Client::builder().quiet().bootstrap("127.0.0.1:1");
        for (key, value) in settings.split(' ').filter_map(|word| word.split_once('=')) {
            builder = builder.set(key, value).expect(settings);
        }
        let client = builder.build().expect(settings);
        (client.config().clone(), client.warnings().join("\n"))
    }

    #[tokio::test]
    async fn a_setting_has_the_effect_of_its_java_counterpart() {
        for (librdkafka, java) in [
            ("request.required.acks=1", "acks=1"),
            ("request.required.acks=-1 acks=all", ""),
            ("message.send.max.retries=3", "retries=3"),
            ("max.in.flight=1", "max.in.flight.requests.per.connection=1"),
            ("queue.buffering.max.ms=0.5", "linger.ms=1"),
            ("message.timeout.ms=60000", "delivery.timeout.ms=60000"),
            ("message.timeout.ms=0", "delivery.timeout.ms=2147483647"),
            ("delivery.timeout.ms=0", "delivery.timeout.ms=2147483647"),
            ("queue.buffering.max.kbytes=2", "buffer.memory=2048"),
            ("message.max.bytes=2000", "max.request.size=2000"),
            ("compression.codec=none", ""),
            ("fetch.wait.max.ms=7", "fetch.max.wait.ms=7"),
            ("fetch.message.max.bytes=7", "max.partition.fetch.bytes=7"),
            ("topic.metadata.refresh.interval.ms=7", "metadata.max.age.ms=7"),
            ("auto.offset.reset=smallest", "auto.offset.reset=earliest"),
            ("auto.offset.reset=error", "auto.offset.reset=none"),
            ("enable.partition.eof=false enable.auto.offset.store=0", "enable.auto.offset.store=false"),
        ] {
            assert_eq!(build(librdkafka), (build(java).0, String::new()), "{librdkafka}");
        }
        let only_alias = Client::builder().set("metadata.broker.list", "127.0.0.1:1").expect("accepted");
        assert_eq!(*only_alias.build().expect("valid").config(), build("").0);
    }

    #[tokio::test]
    async fn a_setting_that_cannot_be_honoured_only_warns() {
        for (setting, others, warning) in [
            ("request.required.acks=1", "acks=all", "acks has another value"),
            ("request.required.acks=1", "enable.idempotence=true", "conflicts with acks=1"),
            ("message.send.max.retries=0", "transactional.id=a", "transactional.id needs"),
            ("max.in.flight=1000000", "", "need enable.idempotence=false"),
            ("topic.metadata.refresh.interval.ms=-1", "", "refreshed after metadata.max.age.ms"),
            ("compression.codec=inherit", "", "compression.type applies"),
            ("message.timeout.ms=5", "", "longer than linger.ms"),
            ("queue.buffering.max.ms=900", "delivery.timeout.ms=800", "longer than linger.ms"),
            ("metadata.broker.list=SSL://127.0.0.1:2", "", "bootstrap.servers has another value"),
            ("partitioner=fnv1a", "partitioner.ignore.keys=true", "has precedence"),
            ("enable.gapless.guarantee=true", "", "use a transaction"),
            ("mesage.timeout.ms=1", "", "did you mean message.timeout.ms?"),
        ] {
            for both in [format!("{setting} {others}"), format!("{others} {setting}")] {
                let (config, warnings) = build(&both);
                assert_eq!(config, build(others).0, "{both}");
                assert!(warnings.contains(warning), "{both}: {warnings}");
            }
        }
    }

    #[tokio::test]
    async fn an_invalid_value_is_an_error_that_names_its_key() {
        for (key, value, problem) in [
            ("request.required.acks", "2", "expected one of all, 1, 0"),
            ("queue.buffering.max.ms", "NaN", "expected a number"),
            ("topic.metadata.refresh.interval.ms", "-2", "expected an integer"),
            ("partitioner", "crc", "consistent_random"),
            ("enable.auto.offset.store", "no", "expected true or false"),
            ("metadata.max.idle.ms", "1", "expected 5000 ms or more"),
        ] {
            let built = Client::builder().bootstrap("127.0.0.1:1").set(key, value).and_then(|it| it.build());
            let error = built.expect_err(key).to_string();
            assert!(error.starts_with(key) && error.contains(problem), "{error}");
        }
    }

    #[test]
    fn every_supported_key_is_documented() {
        let page = include_str!("../../../docs/reference/client.md");
        for key in super::supported() {
            assert!(page.contains(&format!("| `{key}` |")), "{key}");
        }
    }
}
