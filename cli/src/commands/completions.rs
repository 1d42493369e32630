//! `minikafka completions`: prints a shell completion script.

use clap::CommandFactory;
use clap_complete::Shell;
use minikafka_command::{Outcome, print_line};

use crate::args::Arguments;

pub(crate) fn completions(shell: Shell) -> Outcome {
    // The generator panics on a write error, such as a closed pipe, so it writes to memory.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Arguments::command(), "minikafka", &mut script);
    print_line(&String::from_utf8_lossy(&script))
}
