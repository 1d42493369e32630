//! The first page of `--help`, which lists the commands by what they are for. clap has no groups of subcommands.

use std::fmt::Write;

use clap::Command;

/// Each heading with its subcommands, in the order in which they are listed.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Start a cluster", &["up", "down", "ui"]),
    ("Write and read", &["topic", "produce", "consume", "group", "offsets"]),
    ("Find out why", &["explain", "events", "health", "clients", "log-dirs", "log", "api-versions"]),
    ("Break it, and test an application", &["lab", "check", "run", "wait", "chaos", "bench"]),
    ("Administer", &["configs", "cluster", "partition", "leader", "quorum", "features"]),
    ("Run one node", &["broker", "controller", "node", "container"]),
    ("Other", &["completions"]),
];

const EXAMPLE: &str = "Example:
  minikafka up --lab --detach
  minikafka topic create orders --replication-factor 3
  echo hello | minikafka produce orders
  minikafka lab kill --leader-of orders:0
  minikafka explain orders
  minikafka down

Kafka's tools work too, as in `minikafka kafka-topics.sh --list --bootstrap-server 127.0.0.1:9092`.
`minikafka help COMMAND` has the flags of a command.";

/// Gives the top-level command a help template that lists its subcommands in [`GROUPS`].
pub(crate) fn grouped(command: Command) -> Command {
    let heading = *command.get_styles().get_header();
    let literal = *command.get_styles().get_literal();

    let mut list = String::new();
    for (title, names) in GROUPS {
        let _ = writeln!(list, "{heading}{title}:{heading:#}");
        for name in names {
            let about = command.find_subcommand(name).and_then(Command::get_about);
            let _ = writeln!(list, "  {literal}{name:<13}{literal:#} {}", about.cloned().unwrap_or_default());
        }
        list.push('\n');
    }

    let usage = "{about}\n\n{usage-heading} {usage}";
    command.help_template(format!("{usage}\n\n{list}{heading}Options:{heading:#}\n{{options}}\n\n{EXAMPLE}"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::args::Arguments;

    #[test]
    fn every_command_is_in_one_group() {
        let command = Arguments::command();
        let mut commands: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
        let mut listed = GROUPS.map(|(_, names)| names).concat();
        commands.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, commands);
    }
}
