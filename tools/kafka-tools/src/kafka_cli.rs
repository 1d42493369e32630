//! `kafka-cli.sh`: short names for three tools, with the local cluster as the default bootstrap server.

use minikafka_command::BOOTSTRAP;

use crate::tool::err;
use crate::{configs, leader_election, topics};

/// The environment variable that supplies the default of `--bootstrap-server`.
const VARIABLE: &str = "MINIKAFKA_BOOTSTRAP";

/// Runs the tool and returns its exit code.
pub(crate) fn main(arguments: &[String]) -> u8 {
    let tool = match arguments.first().map(String::as_str) {
        Some("topics") => topics::main,
        Some("leader") => leader_election::main,
        Some("configs") => configs::main,
        _ => {
            err("usage: kafka-cli.sh topics|leader|configs, then the options of kafka-topics.sh, \
                 kafka-leader-election.sh or kafka-configs.sh");
            return 1;
        }
    };
    let mut words = arguments[1..].to_vec();
    if !words.is_empty() && !words.iter().any(|word| word.starts_with("--bootstrap-server")) {
        let servers = std::env::var(VARIABLE).unwrap_or_else(|_| BOOTSTRAP.to_owned());
        words.extend(["--bootstrap-server".to_owned(), servers]);
    }
    tool(&words)
}
