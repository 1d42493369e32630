//! Prints `docs/reference/metrics.md`.

use std::io::{self, Write};

fn main() -> io::Result<()> {
    io::stdout().write_all(minikafka_model::metric::reference().as_bytes())
}
