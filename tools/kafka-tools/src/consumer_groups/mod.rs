//! `kafka-consumer-groups.sh`: lists, describes and deletes consumer groups, and resets their offsets. This
//! file checks the options and passes each action to its module.

mod delete;
mod describe;
mod list;
mod output;
mod plan_file;
mod reset;
mod selection;
pub(crate) mod share;

use std::time::Duration;

use minikafka_model::pattern::{Dialect, translate};

use crate::cause;
use crate::connect::{Settings, block_on};
use crate::options::{Opt, ParsedOptions, Takes, flag, value};
use crate::tool::{Stop, check_conflicts, err, finish, help_or_version, out, require};
use output::print_error;

const OPTIONS: &[Opt] = &[
    flag("all-groups", "Apply to all consumer groups."),
    flag("all-topics", "Reset all topics for which the group has offsets."),
    value("bootstrap-server", "String: server to connect to", "REQUIRED: brokers to connect to."),
    value("by-duration", "String: duration", "Reset to this long ago: PnDTnHnMnS."),
    value("command-config", "String: command config property file", "Client configuration file."),
    flag("delete", "Delete groups and their offsets."),
    flag("delete-offsets", "Delete one group's offsets of some topics."),
    flag("describe", "Describe groups and their lag."),
    flag("dry-run", "Only show the result of a reset."),
    flag("execute", "Commit the result of a reset."),
    flag("export", "Print the result of a reset as CSV."),
    value("from-file", "String: path to CSV file", "Reset to the offsets in a CSV file."),
    value("group", "String: group id", "A group; may be repeated."),
    flag("list", "List consumer groups."),
    flag("members", "With --describe: show the members."),
    flag("offsets", "With --describe: show offsets and lag (the default)."),
    flag("reset-offsets", "Reset the offsets of inactive groups."),
    value("shift-by", "Long: number-of-offsets", "Move the offsets forwards or backwards."),
    Opt { name: "state", takes: Takes::OptionalValue("String"), help: "Show the state, or list only these." },
    value("timeout", "Long: timeout (ms)", "Timeout of each call (default: 30000)."),
    flag("to-current", "Reset to the committed offsets."),
    value("to-datetime", "String: datetime", "Reset to a time: YYYY-MM-DDThh:mm:ss.sss."),
    flag("to-earliest", "Reset to the log start."),
    flag("to-latest", "Reset to the log end."),
    value("to-offset", "Long: offset", "Reset to an offset."),
    value("topic", "String: topic", "A topic, optionally with partitions: orders:0,1."),
    Opt { name: "type", takes: Takes::OptionalValue("String"), help: "Show the type, or list only these." },
    value("validate-regex", "String: regex", "Check the syntax of a subscription pattern."),
    flag("verbose", "With --describe: add epochs and assignments."),
];

const ABOUT: &str = "This tool helps to list, describe, delete and manage the offsets of consumer groups.";
const ACTIONS: [&str; 6] =
    ["list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex"];
const DEFAULT_TIMEOUT_MS: u32 = 30_000;

/// Runs the tool and returns its exit code. As in Kafka, the code is 0 even after a failed admin call.
pub(crate) fn main(arguments: &[String]) -> u8 {
    let args = match ParsedOptions::read(OPTIONS, arguments) {
        Ok(args) => args,
        Err(exception) => {
            err(format_args!("Exception in thread \"main\" {exception}"));
            return 1;
        }
    };
    match help_or_version(&args, ABOUT).and_then(|()| run(&args)) {
        Err(Stop::Thrown(exception) | Stop::Caused(exception, _)) => {
            print_error(format_args!(
                "Executing consumer group command failed due to {}",
                exception.message()
            ));
            err(exception);
            0
        }
        result => finish(&args, result),
    }
}

fn run(args: &ParsedOptions) -> Result<(), Stop> {
    let [action] = ACTIONS.into_iter().filter(|action| args.has(action)).collect::<Vec<_>>()[..] else {
        return Err(Stop::Usage(format!(
            "Command must include exactly one action: --{}",
            ACTIONS.join(", --")
        )));
    };
    if let Some(pattern) = args.value("validate-regex")? {
        match translate(pattern, Dialect::Re2) {
            Ok(_) => out(format_args!("The regular expression `{pattern}` is valid.")),
            Err(error) => out(format_args!("The regular expression `{pattern}` is invalid: {error}.")),
        }
        return Ok(());
    }
    check(args, action)?;

    let timeout = Duration::from_millis(args.number("timeout")?.unwrap_or(DEFAULT_TIMEOUT_MS).into());
    let settings = Settings::admin(args, "adminclient-1")?.with_timeout(timeout);
    cause::set_groups(&args.values("group"));
    block_on(async {
        let admin = settings.admin_client()?.admin();
        match action {
            "list" => list::list(&admin, args).await,
            "describe" => describe::describe(&admin, args).await,
            "delete" => delete::groups(&admin, args).await,
            "delete-offsets" => delete::offsets(&admin, args).await,
            _ => reset::reset(&admin, args).await,
        }
    })
}

/// Fails if an option that the action needs is missing, or if options conflict.
fn check(args: &ParsedOptions, action: &str) -> Result<(), Stop> {
    require(args, &["bootstrap-server"])?;
    check_conflicts(args, "group", &["all-groups", "list"])?;
    check_conflicts(args, "topic", &["list", "describe", "delete"])?;

    if action == "delete-offsets" && !(args.has("group") && args.has("topic")) {
        return Err(Stop::Usage(
            "Option [delete-offsets] takes the following options: [group], [topic]".to_owned(),
        ));
    }
    if action != "list" && !args.has("group") && !args.has("all-groups") {
        return Err(Stop::Usage(format!(
            "Option [{action}] takes one of these options: [all-groups], [group]"
        )));
    }
    Ok(())
}
