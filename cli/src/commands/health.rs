//! `minikafka health`: checks the liveness or readiness of a local node. Container health checks use it.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use minikafka_cluster::{Health as Status, Http};
use minikafka_command::{Failure, Kind, Outcome};

use super::diagnostics;
use crate::args::Health;

/// The retry interval of `--wait`.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Checks the node over loopback, without name resolution. A failure includes the node's reasons.
pub(crate) fn health(args: &Health) -> Outcome {
    let address = diagnostics::http_address(&args.at)?;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::error)?;
    let end = Instant::now() + args.wait.unwrap_or_default();
    loop {
        let status = runtime.block_on(Http::at(address).health());
        let failure = match (status, args.live) {
            (Status::Ready, _) => return print("ready"),
            (Status::NotReady(_), true) => return print("alive"),
            (Status::NotReady(because), false) if because.is_empty() => {
                Failure::of(Kind::Unhealthy, "not ready")
            }
            (Status::NotReady(because), false) => {
                Failure::of(Kind::Unhealthy, format!("not ready: {}", because.join("; ")))
            }
            (Status::Unreachable, _) => Failure::of(Kind::Unhealthy, format!("no response from {address}")),
        };
        if Instant::now() >= end {
            return Err(failure);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn print(word: &str) -> Outcome {
    writeln!(io::stdout(), "{word}").map_err(Failure::error)
}
