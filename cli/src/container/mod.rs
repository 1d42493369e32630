//! `minikafka container`: the entry point (PID 1) of a container.
//!
//! It derives the configuration from the environment, starts the node as a child, forwards signals, reaps
//! orphaned processes, and exits with the node's exit code. With `MINIKAFKA_LAB` it also lets the *lab*, the
//! fault injection of a UI server, watch, stop and start the node. With `MINIKAFKA_UI_PORT` it starts a UI
//! server of its own.

mod bitnami;
mod dynamic_quorum;
mod listeners;
mod process;
mod program;
mod role;
mod secret_files;
mod settings;
mod signals;
mod sources;
mod variables;
pub(crate) mod web_ui;
mod zookeeper;

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

use minikafka_cluster::Http;
use minikafka_command::{Failure, Outcome, errln, read_commented};
use minikafka_lab::view;
use minikafka_lab_engine::{Agent, Supervisor, serve_agent};
use minikafka_model::config::{Resolved, broker_key, check_pem_value, is_secret, keys};
use minikafka_model::encoding::Comments;
use minikafka_model::properties;
use minikafka_node::load_config_text;
use minikafka_node::platform::host_name;
use process::NodeProcess;
use program::Program;
use role::Role;
use settings::Settings;
use signals::Signals;

use crate::args::Container;

/// Where Apache's image looks for a mounted configuration.
const MOUNTED: &str = "/mnt/shared/config";

/// Runs the node and returns its exit code.
pub(crate) fn run(args: &Container) -> Outcome<u8> {
    let env: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    if args.print {
        let (settings, _) = load_settings(args, &env)?;
        let text = without_secrets(&settings.properties)?;
        return io::stdout().write_all(text.as_bytes()).map(|()| 0).map_err(Failure::error);
    }

    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::error)?;
    // The handlers come first, because the kernel drops a signal for which process 1 has none. `docker stop`
    // would then kill the node after its timeout.
    let signals = runtime.block_on(async { Signals::install() }).map_err(Failure::error)?;

    let (settings, file_name) = load_settings(args, &env)?;
    write_client_files(&settings.client_properties);
    let lab_server = args.lab.as_ref().filter(|address| !address.is_empty());
    let lab = lab_server.and_then(|address| LabLink::new(address, &settings, &env));
    if let Some(web_ui) = &settings.web_ui
        && let Some(config) = node_config(&settings, &env)
        && let Err(error) = web_ui.start(config.get(keys::MINIKAFKA_HTTP_TOKEN))
    {
        errln!("WARN cannot start the web UI: {error}");
    }

    let program = Program::for_role(settings.role).map_err(Failure::error)?;
    let node = NodeProcess::new(program, settings, file_name.unwrap_or_default());
    let code = runtime.block_on(supervise(node, lab, signals));
    // Dropping the runtime would wait for the lab agent, which may be blocked in a DNS lookup.
    runtime.shutdown_background();
    code.map_err(|error| Failure::error(format!("cannot supervise the node: {error}")))
}

/// Derives the settings and prints their warnings. Also returns the name of the mounted file, if there is one.
fn load_settings(args: &Container, env: &BTreeMap<String, String>) -> Outcome<(Settings, Option<String>)> {
    let (file_name, file) = read_mounted_config(args.config.as_deref())?.unzip();
    let settings =
        settings::complete(env, file.as_deref(), &host_name(), Path::new("/")).map_err(Failure::usage)?;
    for warning in &settings.warnings {
        errln!("WARN {warning}");
    }
    Ok((settings, file_name))
}

/// Returns the configuration as the node will load it, with the values of config providers. Returns `None` if
/// it is invalid, which the node itself will report.
fn node_config(settings: &Settings, env: &BTreeMap<String, String>) -> Option<Resolved> {
    let mut env = env.clone();
    env.retain(|name, _| !settings.consumed_variables.contains(name));
    load_config_text("", &settings.properties, env, &[]).ok().map(|loaded| loaded.resolved)
}

/// Writes the client configs that Bitnami's image provides, unless they exist or cannot be created.
fn write_client_files(text: &str) {
    for name in ["producer.properties", "consumer.properties"] {
        let path = Path::new(bitnami::CONFIG_DIRECTORIES[1]).join(name);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        let _ = file.and_then(|mut file| file.write_all(text.as_bytes()));
    }
}

/// Returns the `.properties` text for `--print`, in which each secret entry is replaced by `KEY=[hidden]`.
fn without_secrets(text: &str) -> Outcome<String> {
    const SENSITIVE: [&str; 6] = ["ssl", "sasl", "password", "secret", "token", "credential"];
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut lines: Vec<String> = text.split_inclusive('\n').map(str::to_owned).collect();
    for (line_number, key, value) in properties::parse(&text) {
        check_pem_value(&key, &value).map_err(Failure::usage)?;
        // `is_secret` is also true for every unknown key. Of those, hide only the ones whose names suggest
        // credentials.
        if is_secret(&key) && (broker_key(&key).is_some() || SENSITIVE.iter().any(|word| key.contains(word)))
        {
            // The entry's first line gets the replacement, and its continuation lines become empty.
            let mut replacement = format!("{key}=[hidden]\n");
            for (_, line) in (1..).zip(&mut lines).skip_while(|(number, _)| *number != line_number) {
                let continues = line.ends_with("\\\n");
                *line = std::mem::take(&mut replacement);
                if !continues {
                    break;
                }
            }
        }
    }
    Ok(lines.concat())
}

/// Returns the path and the text of the mounted configuration, if there is one.
fn read_mounted_config(path: Option<&Path>) -> Outcome<Option<(String, String)>> {
    let directories = [MOUNTED].into_iter().chain(bitnami::CONFIG_DIRECTORIES);
    let found = directories.map(|it| Path::new(it).join("server.properties")).find(|it| it.is_file());
    let Some(path) = path.or(found.as_deref()) else { return Ok(None) };
    read_commented(path, Comments::Properties)
        .map(|text| Some((path.display().to_string(), text)))
        .map_err(|error| Failure::error(format!("configuration {}: {error}", path.display())))
}

/// The connection settings of the lab *agent*: a task that connects to the UI server of `MINIKAFKA_LAB`, and
/// lets that server watch, stop and start this container's node.
struct LabLink {
    server: String,
    id: i32,
    role: view::Role,
    http: Http,
}

impl LabLink {
    /// Returns `None` if the configuration is invalid or secured.
    fn new(server: &str, settings: &Settings, env: &BTreeMap<String, String>) -> Option<Self> {
        let config = node_config(settings, env)?;
        if minikafka_node::restricts_http(&config) {
            let warning = "a secured node ignores MINIKAFKA_LAB, whose connection is not authenticated";
            errln!("WARN {warning}; use `minikafka ui --node`");
            return None;
        }
        let listen = config.get(keys::MINIKAFKA_HTTP_LISTEN)?;
        let http = match crate::http_address::resolve(listen) {
            Ok(address) if !address.ip().is_unspecified() => Http::at(address),
            _ => Http::new(listen.rsplit(':').next()?.parse().ok()?),
        };
        let role = match settings.role {
            Role::Broker => view::Role::Broker,
            Role::Controller => view::Role::Controller,
            Role::Node => view::Role::Combined,
        };
        Some(Self { server: server.to_owned(), id: config.node_id()?, role, http })
    }
}

/// Starts the node, forwards signals to it and reaps children. Returns the container's exit code.
async fn supervise(node: NodeProcess, lab: Option<LabLink>, mut signals: Signals) -> io::Result<u8> {
    let node = Arc::new(node);
    node.start(&[])?;
    let agent = lab.map(|LabLink { server, id, role, http }| {
        let agent = Agent::new(http, Some(node.clone()));
        tokio::spawn(serve_agent(Arc::clone(&agent), id, role, server));
        agent
    });

    loop {
        node.reap()?;
        if let Some(code) = node.exit_code() {
            return Ok(code);
        }
        let Some(received) = signals.next_to_forward().await else { continue };
        if let Some(agent) = &agent {
            agent.close().await;
        }
        node.forward(received);
    }
}
