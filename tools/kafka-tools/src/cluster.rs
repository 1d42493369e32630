//! `kafka-cluster.sh`: prints the cluster's id, brokers or API versions, or unregisters a broker.

use minikafka_client::{ClusterDescription, Error};
use minikafka_model::BrokerId;

use crate::broker_api_versions::print_versions;
use crate::connect::{NO_KAFKA_CONTROLLER, Settings, block_on, properties};
use crate::java::Exception;
use crate::subcommands::{Arg, Parsed, Parser, Subcommand, option, switch};
use crate::tool::{Stop, out};

const SERVER: Arg = option(&["--bootstrap-server", "-b"], "BOOTSTRAP_SERVER", "Brokers to connect to.");
const CONTROLLER: Arg = option(
    &["--bootstrap-controller", "-C"],
    "BOOTSTRAP_CONTROLLER",
    "Not supported; use --bootstrap-server.",
);
const CONFIG: Arg = option(&["--command-config", "-c"], "COMMAND_CONFIG", "Client configuration file.");
const OLD_CONFIG: Arg = option(&["--config"], "CONFIG", "Deprecated; use --command-config.");
const ID: Arg = Arg { names: &["--id", "-i"], value: Some("ID"), required: true, help: "The node's id." };
const FENCED: Arg = switch(&["--include-fenced-brokers"], "Also list the brokers that are down.");

const PARSER: Parser = Parser {
    program: "kafka-cluster",
    about: "The Kafka cluster tool.",
    subcommands: &[
        Subcommand {
            name: "cluster-id",
            options: &[SERVER, CONTROLLER, OLD_CONFIG, CONFIG],
            help: "Shows the cluster id.",
        },
        Subcommand {
            name: "unregister",
            options: &[SERVER, CONTROLLER, OLD_CONFIG, CONFIG, ID],
            help: "Unregisters a broker, even one with replicas. `minikafka cluster remove` moves them first.",
        },
        Subcommand {
            name: "unregister-controller",
            options: &[SERVER, CONTROLLER, OLD_CONFIG, CONFIG, ID],
            help: "Not supported; use `minikafka quorum remove`.",
        },
        Subcommand {
            name: "list-endpoints",
            options: &[SERVER, CONTROLLER, OLD_CONFIG, CONFIG, FENCED],
            help: "Lists the brokers.",
        },
        Subcommand {
            name: "api-versions",
            options: &[SERVER, CONTROLLER, OLD_CONFIG, CONFIG],
            help: "Lists the API versions of each broker.",
        },
    ],
};

/// Runs the tool and returns its exit code.
pub(crate) fn main(arguments: &[String]) -> u8 {
    PARSER.run(arguments, |parsed| {
        if !parsed.has("--bootstrap-server") && !parsed.has("--bootstrap-controller") {
            let text = "one of the arguments --bootstrap-server/-b --bootstrap-controller/-C is required";
            return Err(Stop::Usage(text.to_owned()));
        }
        run(parsed, parsed.number(ID.names)?.map(BrokerId))
    })
}

fn settings(parsed: &Parsed) -> Result<Settings, Stop> {
    // If the flag is given several times, the last value counts.
    let config_path = parsed.renamed("--config", "--command-config")?.pop();
    // `main` has checked that one of the two is given, so a missing server means `--bootstrap-controller`.
    let servers =
        parsed.value("--bootstrap-server").ok_or_else(|| Stop::Terse(NO_KAFKA_CONTROLLER.to_owned()))?;
    Ok(Settings {
        own: vec![("client.id".to_owned(), "adminclient-1".to_owned())],
        servers: servers.to_owned(),
        file: config_path.map(properties).transpose()?.unwrap_or_default(),
    })
}

/// Runs the subcommand. `id` is the value of `--id`.
fn run(parsed: &Parsed, id: Option<BrokerId>) -> Result<(), Stop> {
    let settings = settings(parsed)?;
    block_on(async {
        let admin = settings.admin_client()?.admin();
        match (parsed.subcommand, id) {
            ("cluster-id", _) => {
                let cluster = admin.describe_cluster().await.map_err(failed("listNodes"))?;
                out(format_args!("Cluster ID: {}", cluster.cluster_id.as_deref().unwrap_or("null")));
            }
            ("unregister", Some(id)) => {
                admin.unregister_broker(id).await.map_err(failed("unregisterBroker"))?;
                out(format_args!("Broker {id} is no longer registered."));
            }
            ("list-endpoints", _) => {
                let mut cluster = admin.describe_cluster().await.map_err(failed("listNodes"))?;
                let include_fenced = parsed.has("--include-fenced-brokers");
                cluster.nodes.retain(|_, node| include_fenced || node.fenced != Some(true));
                print_endpoints(&cluster);
            }
            ("api-versions", _) => print_versions(admin.api_versions().await.map_err(failed("listNodes"))?),
            // Only `unregister-controller` is left, because the parser requires `--id` for `unregister`.
            _ => {
                let text = "minikafka's controllers do not register; use `minikafka quorum remove ID`";
                return Err(Stop::Terse(text.to_owned()));
            }
        }
        Ok(())
    })
}

/// Returns a function that converts the error of an admin call to Java's `ExecutionException` and its cause.
/// `call` is the name that the Java client gives the call in its messages.
fn failed(call: &'static str) -> impl Fn(Error) -> Stop {
    move |error| {
        let cause = Exception::of_call(call, &error);
        Stop::Caused(cause.clone().in_a_future(), cause)
    }
}

fn print_endpoints(cluster: &ClusterDescription) {
    let brokers = cluster.nodes.values().map(|it| &it.broker);
    let host_width = brokers.clone().map(|it| it.address.host.len()).max().unwrap_or(0);
    let rack_width = brokers.filter_map(|it| it.rack.as_ref()).map(String::len).max().unwrap_or(10);
    let row = |[id, host, port, rack, state, kind]: [&str; 6]| {
        out(format_args!(
            "{id:<10} {host:<host_width$} {port:<10} {rack:<rack_width$} {state:<10} {kind:<15}"
        ));
    };

    row(["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"]);
    for (id, node) in &cluster.nodes {
        let address = &node.broker.address;
        let rack = node.broker.rack.as_deref().unwrap_or("null");
        let state = if node.fenced == Some(true) { "fenced" } else { "unfenced" };
        row([&id.to_string(), &address.host, &address.port.to_string(), rack, state, "broker"]);
    }
}
