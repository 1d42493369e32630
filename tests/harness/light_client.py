"""Builds and runs a program with the Rust client's default features off, which the workspace never has."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / "target/light-client"

MANIFEST = f"""
[package]
name = "light"
edition = "2024"

[workspace]

[dependencies]
minikafka-client = {{ path = "{ROOT}/client", default-features = false }}
tokio = {{ version = "1", features = ["macros", "rt"] }}
"""

PROGRAM = """
use minikafka_client::{Client, Record};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let builder = Client::builder().bootstrap(std::env::args().nth(1).unwrap());
    println!("{}", builder.clone().build()?.producer().send_and_wait(Record::to("t").value("v")).await?);
    for protocol in ["SSL", "SASL_PLAINTEXT", "SASL_SSL"] {
        println!("{}", builder.clone().set("security.protocol", protocol)?.build().unwrap_err());
    }
    Ok(())
}
"""


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        crate = Path(directory)
        (crate / "src").mkdir()
        (crate / "Cargo.toml").write_text(MANIFEST)
        (crate / "src/main.rs").write_text(PROGRAM)
        shutil.copy(ROOT / "Cargo.lock", crate)
        environment = os.environ | {"CARGO_TARGET_DIR": str(TARGET), "RUSTFLAGS": "-D warnings"}
        subprocess.run(["cargo", "build", "-q"], cwd=crate, env=environment, check=True)

    command = [ROOT / "target/debug/minikafka", "run", "--", TARGET / "debug/light", "{bootstrap}"]
    stored, *errors = subprocess.check_output(command, text=True).splitlines()
    assert "t-0" in stored, stored
    assert ["without the feature `security`" in error for error in errors] == [True] * 3, errors


if __name__ == "__main__":
    main()
