//! `minikafka lab disk`: fills the disk of a node, or drops what the node has not synced.

use std::io;

use minikafka_command::{Failure, Outcome, Output, print_line};
use minikafka_node::{DiskFaults, PowerLoss, PowerLossReport};
use serde::Serialize;

use crate::args::{LabDisk, Loss};

#[derive(Serialize)]
struct Status {
    used_bytes: u64,
    capacity_bytes: Option<u64>,
    free_bytes: Option<u64>,
    lost: Option<PowerLossReport>,
}

pub(crate) fn run(args: &LabDisk, output: Output) -> Outcome {
    let status = apply(args).map_err(|error| {
        Failure::error(format!("cannot inject a disk fault in {}: {error}", args.directory.display()))
    })?;
    if output == Output::Json {
        return print_line(&serde_json::to_string(&status).map_err(Failure::error)?);
    }
    if let Some(PowerLossReport { files, bytes, names }) = status.lost {
        print_line(&format!("dropped {bytes} bytes of {files} files, and {names} changes to names"))?;
    }
    print_line(&match status.capacity_bytes {
        Some(capacity) => format!("{} of {capacity} bytes are used", status.used_bytes),
        None => format!("{} bytes are used; there is no limit", status.used_bytes),
    })
}

fn apply(args: &LabDisk) -> io::Result<Status> {
    let disk = DiskFaults::open(&args.directory)?;
    let loss = args.power_loss.map(|loss| match loss {
        Loss::All => PowerLoss::All,
        Loss::ZeroedPage => PowerLoss::ZeroedPage,
        Loss::Random => PowerLoss::Random { seed: args.seed },
    });
    let lost = loss.map(|loss| disk.lose_power(loss)).transpose()?;
    let used_bytes = disk.used()?;
    if args.capacity.is_some() || args.unlimited {
        disk.set_capacity(args.capacity)?;
    } else if let Some(bytes) = args.free {
        disk.leave_free(bytes)?;
    }
    let space = disk.space();
    Ok(Status {
        used_bytes,
        capacity_bytes: space.map(|it| it.total),
        free_bytes: space.map(|it| it.usable),
        lost,
    })
}
