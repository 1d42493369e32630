//! Tests the command line of the standalone binary.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

#[test]
fn arguments_are_handled_in_any_environment() {
    for (arguments, code, expected) in [
        (&["--version"][..], Some(0), concat!("minikafka-broker ", env!("CARGO_PKG_VERSION"), " (commit ")),
        (&["--help"], Some(0), "usage: minikafka-broker "),
        (&["nope.properties"], Some(2), "unknown argument"),
        (&["--config", "nope.properties"], Some(2), "nope.properties cannot be read"),
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_minikafka-broker"))
            .args(arguments)
            .env("NOT_UTF_8", OsStr::from_bytes(b"\xff"))
            .output()
            .expect("the binary runs");
        let text = String::from_utf8_lossy(if code == Some(0) { &output.stdout } else { &output.stderr });
        assert!(output.status.code() == code && text.contains(expected), "{arguments:?}: {output:?}");
    }
}
