//! Parses roles, listeners, voters and directories, and checks that they are consistent.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::keys;
use super::resolved::Resolved;
use super::security::SecurityProtocol;
use super::syntax::split_address;
use crate::ControllerId;

/// The roles of a process (`process.roles`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Roles {
    pub broker: bool,
    pub controller: bool,
}

/// An entry of `listeners` or `advertised.listeners`, written as `NAME://host:port`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Listener {
    pub name: String,
    /// The host; empty for all addresses of the machine.
    pub host: String,
    /// The port; 0 lets the system choose.
    pub port: u16,
}

/// An entry of `controller.quorum.voters`, written as `id@host:port`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Voter {
    pub id: ControllerId,
    pub host: String,
    pub port: u16,
}

/// Writes `host:port`, with brackets around an IPv6 address.
fn write_host_and_port(host: &str, port: u16, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://", self.name)?;
        write_host_and_port(&self.host, self.port, f)
    }
}

impl fmt::Display for Voter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@", self.id)?;
        write_host_and_port(&self.host, self.port, f)
    }
}

/// Returns the first listener that repeats an address. Port 0 never conflicts.
fn duplicate_address(listeners: &[Listener]) -> Option<String> {
    let mut seen = BTreeSet::new();
    listeners
        .iter()
        .filter(|l| l.port != 0)
        .find(|l| !seen.insert((l.host.as_str(), l.port)))
        .map(ToString::to_string)
}

fn parse_address(text: &str) -> Result<(String, u16), String> {
    let (host, port) = split_address(text).ok_or_else(|| format!("{text} is not host:port"))?;
    Ok((host.to_owned(), port))
}

fn parse_listener(text: &str) -> Result<Listener, String> {
    let (name, rest) = text.split_once("://").ok_or_else(|| format!("{text} is not NAME://host:port"))?;
    let (host, port) = parse_address(rest)?;
    Ok(Listener { name: name.trim().to_ascii_uppercase(), host, port })
}

fn parse_voter(text: &str) -> Result<Voter, String> {
    let (id, rest) = text.split_once('@').ok_or_else(|| format!("{text} is not id@host:port"))?;
    let id = id.trim().parse().map_err(|_| format!("{text} does not begin with a node id"))?;
    let (host, port) = parse_address(rest.trim())?;
    Ok(Voter { id: ControllerId(id), host, port })
}

impl Resolved {
    /// `process.roles`.
    pub fn roles(&self) -> Roles {
        let roles = self.get(keys::PROCESS_ROLES);
        Roles { broker: roles.contains(&"broker"), controller: roles.contains(&"controller") }
    }

    /// `node.id`, or `None` if it is missing, which [`super::resolve`] reports.
    pub fn node_id(&self) -> Option<i32> {
        self.get(keys::NODE_ID).and_then(|id| i32::try_from(id).ok())
    }

    /// `listeners`.
    ///
    /// # Errors
    /// An entry is malformed. This cannot happen if the configuration resolved without problems.
    pub fn listeners(&self) -> Result<Vec<Listener>, String> {
        let with_key = |text: String| format!("listeners: {text}");
        self.get(keys::LISTENERS).into_iter().map(parse_listener).collect::<Result<_, _>>().map_err(with_key)
    }

    /// Parses `advertised.listeners`. If that is not set, returns all `listeners` except those of
    /// controllers.
    ///
    /// # Errors
    /// As [`Resolved::listeners`].
    pub fn advertised_listeners(&self) -> Result<Vec<Listener>, String> {
        if self.text(keys::ADVERTISED_LISTENERS.name()).is_none() {
            let controllers = self.controller_listeners();
            let all = self.listeners()?;
            return Ok(all.into_iter().filter(|l| !controllers.contains(&l.name)).collect());
        }
        let with_key = |text: String| format!("advertised.listeners: {text}");
        self.get(keys::ADVERTISED_LISTENERS)
            .into_iter()
            .map(parse_listener)
            .collect::<Result<_, _>>()
            .map_err(with_key)
    }

    /// `controller.quorum.voters`.
    ///
    /// # Errors
    /// As [`Resolved::listeners`].
    pub fn voters(&self) -> Result<Vec<Voter>, String> {
        let with_key = |text: String| format!("controller.quorum.voters: {text}");
        self.get(keys::CONTROLLER_QUORUM_VOTERS)
            .into_iter()
            .map(parse_voter)
            .collect::<Result<_, _>>()
            .map_err(with_key)
    }

    /// `controller.quorum.bootstrap.servers` as host and port.
    ///
    /// # Errors
    /// As [`Resolved::listeners`].
    pub fn bootstrap_controllers(&self) -> Result<Vec<(String, u16)>, String> {
        let with_key = |text: String| format!("controller.quorum.bootstrap.servers: {text}");
        let servers = self.get(keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS);
        servers.into_iter().map(parse_address).collect::<Result<_, _>>().map_err(with_key)
    }

    /// Returns this controller as the only voter of the quorum, if the configuration implies that.
    ///
    /// Kafka 4's sample configuration sets no voters, and names the controller's own listener as the only
    /// entry of `controller.quorum.bootstrap.servers`. Such a controller forms a quorum by itself. If the
    /// entry points at another node, the controller must join that node's quorum instead, and this returns
    /// `None`.
    pub(super) fn implied_sole_voter(&self) -> Option<Voter> {
        if !self.roles().controller || !self.voters().ok()?.is_empty() {
            return None;
        }
        let [(host, port)] = <[_; 1]>::try_from(self.bootstrap_controllers().ok()?).ok()?;

        let controller_names = self.controller_listeners();
        let advertised = self.advertised_listeners().ok()?;
        let is_loopback = |host: &str| matches!(host, "localhost" | "127.0.0.1" | "::1");
        let is_bootstrap_host =
            |other: &str| other.eq_ignore_ascii_case(&host) || (is_loopback(other) && is_loopback(&host));
        let host_is_this_machine =
            is_loopback(&host) || advertised.iter().any(|listener| is_bootstrap_host(&listener.host));

        // The bootstrap server is this node if one of its controller listeners has the same port and host. A
        // listener that binds all interfaces matches any host that is known to be this machine.
        let bootstraps_from_itself = self.listeners().ok()?.iter().chain(&advertised).any(|listener| {
            let is_wildcard = matches!(listener.host.as_str(), "" | "0.0.0.0" | "::");
            let host_matches = is_bootstrap_host(&listener.host) || (is_wildcard && host_is_this_machine);
            controller_names.contains(&listener.name) && listener.port == port && host_matches
        });
        bootstraps_from_itself.then_some(Voter { id: ControllerId(self.node_id()?), host, port })
    }

    /// The name of the listener that brokers use among themselves: `inter.broker.listener.name`, else the
    /// listener that `security.inter.broker.protocol` names, else PLAINTEXT. As in Kafka, the name is in
    /// upper case.
    pub fn inter_broker_listener(&self) -> String {
        let exists = |name: &&str| self.listeners().unwrap_or_default().iter().any(|it| it.name == *name);
        let by_protocol = || self.get(keys::SECURITY_INTER_BROKER_PROTOCOL).filter(exists);
        self.get(keys::INTER_BROKER_LISTENER_NAME)
            .or_else(by_protocol)
            .unwrap_or("PLAINTEXT")
            .to_ascii_uppercase()
    }

    /// `controller.listener.names`, in upper case.
    pub fn controller_listeners(&self) -> Vec<String> {
        self.get(keys::CONTROLLER_LISTENER_NAMES).into_iter().map(str::to_ascii_uppercase).collect()
    }

    /// Parses `listener.security.protocol.map`, with the names in upper case. If the key is not set,
    /// controller listeners use PLAINTEXT.
    pub fn protocols(&self) -> Result<BTreeMap<String, SecurityProtocol>, String> {
        const MAP: &str = "listener.security.protocol.map";
        let mut protocols = BTreeMap::new();
        for entry in self.list(MAP) {
            let (name, protocol) =
                entry.split_once(':').ok_or_else(|| format!("{MAP}: {entry} is not NAME:PROTOCOL"))?;
            let protocol = SecurityProtocol::from_name(protocol).ok_or_else(|| {
                format!("{MAP}: {} is not one of {}", protocol.trim(), SecurityProtocol::NAMES)
            })?;
            if protocols.insert(name.trim().to_ascii_uppercase(), protocol).is_some() {
                return Err(format!("{MAP}: a listener name appears twice ({entry})"));
            }
        }
        if !self.is_given(MAP) {
            for name in self.controller_listeners() {
                protocols.entry(name).or_default();
            }
        }
        Ok(protocols)
    }

    /// `log.dirs`, else `log.dir`.
    pub fn log_dirs(&self) -> Vec<&str> {
        self.log_dirs.iter().map(String::as_str).collect()
    }

    /// Checks the entries of `cordoned.log.dirs`.
    ///
    /// # Errors
    /// An entry is not a log directory of this node, and the list is not just `*`.
    pub fn check_cordoned_dirs(&self, cordoned: &[&str]) -> Result<(), String> {
        let dirs = self.log_dirs();
        match cordoned.iter().find(|dir| !dirs.contains(dir)) {
            Some(dir) if cordoned != ["*"] => Err(format!(
                "cordoned.log.dirs: {dir} is not in log.dirs; use either * alone or {}",
                dirs.join(",")
            )),
            _ => Ok(()),
        }
    }

    /// `metadata.log.dir`, else the first of the log directories.
    pub fn metadata_log_dir(&self) -> &str {
        self.get(keys::METADATA_LOG_DIR).or_else(|| self.log_dirs().first().copied()).unwrap_or_default()
    }

    /// Returns a message for each missing or contradictory setting.
    pub(super) fn conflicts(&self) -> Vec<String> {
        let mut conflicts = Vec::new();
        let roles = self.roles();
        if roles.broker {
            conflicts.extend(self.check_cordoned_dirs(&self.get(keys::CORDONED_LOG_DIRS)).err());
        }
        if !roles.broker && !roles.controller {
            conflicts.push(
                "process.roles is missing: set it to broker, controller or broker,controller".to_owned(),
            );
        }
        if self.get(keys::NODE_ID).is_none_or(|id| id < 0) {
            conflicts.push(
                "node.id is missing: set it to a non-negative number that is unique in the cluster"
                    .to_owned(),
            );
        }
        if !self.get(keys::LOG_DIRS).is_empty() && self.log_dirs.len() > 1 {
            conflicts.push(
                r"log.dirs: only one directory is supported; write a comma in its name as \, (in a file: \\,)".to_owned(),
            );
        }

        let syntax_errors = [
            self.listeners().err(),
            self.advertised_listeners().err(),
            self.voters().err(),
            self.bootstrap_controllers().err(),
        ];
        conflicts.extend(syntax_errors.into_iter().flatten());

        // These checks read a malformed list as empty, so they would only repeat the errors above.
        if conflicts.is_empty() {
            self.check_listeners(roles, &mut conflicts);
            self.check_quorum(roles, &mut conflicts);
            self.check_timeouts(&mut conflicts);
        }
        conflicts
    }

    /// Checks that listeners are unique and fit the node's roles.
    fn check_listeners(&self, roles: Roles, conflicts: &mut Vec<String>) {
        let listeners = self.listeners().unwrap_or_default();
        let names: BTreeSet<&str> = listeners.iter().map(|l| l.name.as_str()).collect();
        if names.len() < listeners.len() {
            conflicts.push("listeners: listener names must be unique".to_owned());
        }
        if let Some(twice) = duplicate_address(&listeners) {
            conflicts.push(format!("listeners: {twice} has the same address as another listener"));
        }

        let controllers = self.controller_listeners();
        if controllers.is_empty() {
            conflicts.push("controller.listener.names is missing, for example CONTROLLER".to_owned());
        }
        let controller_listener = listeners.iter().find(|l| controllers.contains(&l.name));
        match controller_listener {
            None if roles.controller => conflicts.push(format!(
                "listeners has no listener named {}, which a controller needs",
                controllers.join(" or ")
            )),
            Some(entry) if !roles.controller => conflicts.push(format!(
                "listeners: {entry} is a controller listener, but process.roles does not include controller"
            )),
            _ => {}
        }

        self.check_protocols(&listeners, &controllers, conflicts);
        if roles.broker {
            self.check_broker_listeners(&names, &controllers, conflicts);
        }
    }

    /// Checks that every listener has a security protocol.
    fn check_protocols(&self, listeners: &[Listener], controllers: &[String], conflicts: &mut Vec<String>) {
        let protocols = match self.protocols() {
            Ok(protocols) => protocols,
            Err(problem) => return conflicts.push(problem),
        };
        let names: BTreeSet<&String> = listeners.iter().map(|l| &l.name).chain(controllers).collect();
        for name in names.into_iter().filter(|name| !protocols.contains_key(*name)) {
            conflicts.push(format!(
                "listener.security.protocol.map has no entry for {name}; add {name}:PLAINTEXT or another \
                 protocol"
            ));
        }
    }

    /// Checks that a broker binds and advertises its inter-broker listener. `names` are those in `listeners`,
    /// and `controllers` those in `controller.listener.names`.
    fn check_broker_listeners(
        &self,
        names: &BTreeSet<&str>,
        controllers: &[String],
        conflicts: &mut Vec<String>,
    ) {
        let inter_broker = self.inter_broker_listener();
        if controllers.contains(&inter_broker) {
            conflicts.push(format!(
                "inter.broker.listener.name: {inter_broker} is a controller listener \
                 (controller.listener.names)"
            ));
        } else if !names.contains(inter_broker.as_str()) {
            conflicts
                .push(format!("inter.broker.listener.name: listeners has no listener named {inter_broker}"));
        }

        let advertised = self.advertised_listeners().unwrap_or_default();
        self.check_advertised_listeners(&advertised, names, controllers, conflicts);

        let is_advertised = advertised.iter().any(|listener| listener.name == inter_broker);
        if names.contains(inter_broker.as_str()) && !is_advertised {
            conflicts.push(format!(
                "advertised.listeners has no listener named {inter_broker}, the inter-broker listener"
            ));
        }
    }

    /// Checks that the advertised addresses are distinct, are not wildcards, and belong to bound listeners.
    fn check_advertised_listeners(
        &self,
        advertised: &[Listener],
        names: &BTreeSet<&str>,
        controllers: &[String],
        conflicts: &mut Vec<String>,
    ) {
        if let Some(twice) = duplicate_address(advertised) {
            conflicts.push(format!("advertised.listeners: {twice} has the same address as another listener"));
        }

        let is_explicit = self.text(keys::ADVERTISED_LISTENERS.name()).is_some();
        for listener in advertised {
            let Listener { name, host, .. } = listener;
            if host == "0.0.0.0" || host == "::" {
                conflicts.push(format!(
                    "advertised.listeners: {listener} is a wildcard address; use one that clients and \
                     other brokers can reach"
                ));
            }

            // An entry copied from `listeners` may have an empty host, which stands for the machine's name.
            if !is_explicit || controllers.contains(name) {
                continue;
            }
            if host.is_empty() {
                conflicts.push(format!("advertised.listeners: {listener} has no host"));
            }
            if !names.contains(name.as_str()) {
                conflicts.push(format!("advertised.listeners: listeners has no listener named {name}"));
            }
        }
    }

    /// Checks that the node can find the quorum, and that the list of voters fits its roles.
    fn check_quorum(&self, roles: Roles, conflicts: &mut Vec<String>) {
        let voters = self.voters().unwrap_or_default();
        let ids: BTreeSet<ControllerId> = voters.iter().map(|v| v.id).collect();
        if ids.len() < voters.len() {
            conflicts.push("controller.quorum.voters: a node id appears twice".to_owned());
        }
        if voters.is_empty() && self.get(keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS).is_empty() {
            conflicts.push(
                "controller.quorum.voters is missing, for example 101@host:9093,102@host:9093".to_owned(),
            );
        }

        let own_id = self.node_id().map(ControllerId);
        let is_voter = own_id.is_some_and(|id| ids.contains(&id));
        let id_text = own_id.map_or_else(String::new, |id| id.to_string());
        if roles.controller && !is_voter && !voters.is_empty() {
            conflicts.push(format!(
                "controller.quorum.voters does not name this controller, node.id {id_text}; list every \
                 controller there as id@host:port, or join a running quorum with \
                 controller.quorum.bootstrap.servers instead"
            ));
        }
        if roles.broker && !roles.controller && is_voter {
            conflicts.push(format!(
                "node.id {id_text} is in controller.quorum.voters; give this broker a different id"
            ));
        }
    }

    /// Checks that the time between heartbeats or fetches does not exceed the timeout that they reset.
    /// Otherwise a healthy broker would be fenced, or an idle follower removed from the ISR.
    fn check_timeouts(&self, conflicts: &mut Vec<String>) {
        for (smaller, larger) in [
            ("broker.heartbeat.interval.ms", "broker.session.timeout.ms"),
            ("replica.fetch.wait.max.ms", "replica.lag.time.max.ms"),
        ] {
            let value = self.int(smaller);
            let limit = self.int(larger);
            if value > limit {
                conflicts.push(format!("{smaller} ({value}) must not be more than {larger} ({limit})"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Given, Source, resolve};
    use super::*;

    fn resolved(settings: &[(&str, &str)]) -> (Resolved, Vec<String>) {
        let given = settings.iter().map(|(key, value)| Given {
            key: (*key).to_owned(),
            value: (*value).to_owned(),
            source: Source::CommandLine,
        });
        let found = resolve(given);
        (found.resolved, found.problems.iter().map(ToString::to_string).collect())
    }

    const BROKER: &[(&str, &str)] = &[
        ("process.roles", "broker"),
        ("node.id", "1"),
        ("listeners", "PLAINTEXT://127.0.0.1:9092"),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.voters", "101@h:9093,102@[::1]:9093"),
        ("log.dirs", "/d"),
    ];

    #[test]
    fn a_broker_and_its_controllers() {
        let (resolved, problems) = resolved(BROKER);
        assert_eq!(problems, [""; 0]);
        assert_eq!(resolved.listeners().expect("good")[0].to_string(), "PLAINTEXT://127.0.0.1:9092");
        assert_eq!(resolved.advertised_listeners(), resolved.listeners());
        assert_eq!(resolved.voters().expect("good")[1].to_string(), "102@[::1]:9093");
        assert_eq!((resolved.log_dirs(), resolved.metadata_log_dir()), (vec!["/d"], "/d"));
    }

    fn problem(key: &str, value: &str) -> String {
        let mut settings: Vec<(&str, &str)> =
            BROKER.iter().copied().filter(|(other, _)| *other != key).collect();
        settings.push((key, value));
        resolved(&settings).1.join("; ")
    }

    #[test]
    fn conflicting_settings_are_reported() {
        for (change, wanted) in [
            (("node.id", "101"), "a different id"),
            (("process.roles", "controller"), "CONTROLLER"),
            (("listeners", "PLAINTEXT:9092"), "NAME://host:port"),
            (("listeners", "INTERNAL://h:1"), "inter.broker.listener.name"),
            (("listeners", "PLAINTEXT://0.0.0.0:9092"), "0.0.0.0"),
            (("controller.quorum.voters", "101@h:1,101@h:2"), "twice"),
            (("controller.quorum.voters", "h:1"), "id@host:port"),
            (("broker.heartbeat.interval.ms", "9001"), "broker.session.timeout.ms"),
            (("log.dirs", "/a,/b"), "one directory"),
            (("listeners", "PLAINTEXT://h:1,controller://h:2"), "is a controller listener"),
            (("listeners", "PLAINTEXT://h:1,INSIDE://h:2"), "add INSIDE:PLAINTEXT"),
            (("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT"), "add CONTROLLER:PLAINTEXT"),
            (("listener.security.protocol.map", "PLAINTEXT:TLS"), "TLS is not one of"),
            (("inter.broker.listener.name", "controller"), "CONTROLLER is a controller listener"),
            (("advertised.listeners", "PLAINTEXT://:9092"), "has no host"),
            (("advertised.listeners", "OTHER://h:9092"), "no listener named OTHER"),
        ] {
            let (key, value) = change;
            let found = problem(key, value);
            assert!(found.contains(wanted), "{change:?}: {found}");
        }
    }

    #[test]
    fn names_of_listeners_are_compared_without_case() {
        let (resolved, problems) = resolved(&[
            ("process.roles", "broker,controller"),
            ("node.id", "1"),
            ("listeners", "inside://:19092,outside://:9092,Control://:9093"),
            ("advertised.listeners", "Inside://one:19092,OUTSIDE://localhost:29092"),
            ("inter.broker.listener.name", "inside"),
            ("controller.listener.names", "control"),
            ("listener.security.protocol.map", "control:PLAINTEXT,inside:plaintext,outside:PLAINTEXT"),
            ("controller.quorum.voters", "1@one:9093"),
        ]);
        assert_eq!(problems, [""; 0]);
        assert_eq!(
            (resolved.inter_broker_listener().as_str(), resolved.controller_listeners()),
            ("INSIDE", vec!["CONTROL".to_owned()])
        );
        assert_eq!(resolved.advertised_listeners().expect("good").len(), 2);
    }

    #[test]
    fn two_listeners_need_two_advertised_addresses() {
        let (_, problems) = resolved(&[
            ("process.roles", "broker"),
            ("node.id", "1"),
            ("listeners", "A://:1,B://:2"),
            ("advertised.listeners", "A://h:1,B://h:1"),
            ("inter.broker.listener.name", "A"),
            ("controller.listener.names", "CONTROLLER"),
            ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,A:PLAINTEXT,B:PLAINTEXT"),
            ("controller.quorum.voters", "2@h:9093"),
        ]);
        assert_eq!(problems, ["advertised.listeners: B://h:1 has the same address as another listener"]);
    }

    #[test]
    fn missing_settings_are_reported() {
        let (_, problems) = resolved(&[]);
        let text = problems.join("; ");
        assert!(text.contains("process.roles") && text.contains("node.id"), "{text}");
    }

    #[test]
    fn a_controller_that_bootstraps_from_itself_is_the_sole_voter() {
        for (servers, expected) in [
            ("localhost:9093", Some("1@localhost:9093")),
            ("CONTROLLER://127.0.0.1:9093/", Some("1@127.0.0.1:9093")),
            ("one:9093", Some("1@one:9093")),
            ("two:9093", None),
            ("localhost:9094", None),
            ("one:9093,two:9093", None),
        ] {
            let (resolved, problems) = resolved(&[
                ("process.roles", "broker,controller"),
                ("node.id", "1"),
                ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
                ("advertised.listeners", "PLAINTEXT://one:9092/"),
                ("controller.listener.names", "CONTROLLER"),
                ("controller.quorum.bootstrap.servers", servers),
            ]);
            assert_eq!(resolved.text("controller.quorum.voters"), expected);
            assert!(problems.is_empty(), "{servers}: {problems:?}");
        }
    }
}
