//! Runs `minikafka up --lab` on free ports, with Kafka's timers.

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Command, Output, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::isolated::BINARY;

/// Dropping it stops the nodes, and fails the test if one has panicked or exited by itself.
pub(crate) struct LocalCluster {
    up: Child,
    events: Lines<BufReader<ChildStdout>>,
    bootstrap: String,
    directory: TempDir,
}

impl LocalCluster {
    pub(crate) fn start(flags: &[&str]) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let mut up = command(&directory, "up --lab --json --until-eof --base-port 0")
            .args(flags)
            .spawn()
            .expect("`up` starts");
        let events = BufReader::new(up.stdout.take().expect("a pipe")).lines();
        let mut cluster = Self { up, events, bootstrap: String::new(), directory };

        let ready = cluster.events().find(|event| event["event"] == "ready").expect("the cluster starts");
        cluster.bootstrap = ready["bootstrap"].as_str().expect("addresses").to_owned();
        cluster
    }

    /// Runs `minikafka LINE` in the directory of `up`.
    pub(crate) fn run(&self, line: &str, input: &str) -> Output {
        // Without the variable, a command that finds no cluster here would try the developer's on port 9092.
        let mut child = command(&self.directory, line)
            .env("MINIKAFKA_BOOTSTRAP", &self.bootstrap)
            .stderr(Stdio::piped())
            .spawn()
            .expect("the command starts");
        child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("it reads its input");
        child.wait_with_output().expect("the command ends")
    }

    /// Returns the standard output of a command that has to succeed.
    pub(crate) fn succeed(&self, line: &str, input: &str) -> String {
        let output = self.run(line, input);
        assert!(output.status.success(), "minikafka {line}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn events(&mut self) -> impl Iterator<Item = Value> {
        self.events.by_ref().map_while(Result::ok).filter_map(|line| serde_json::from_str(&line).ok())
    }

    fn logs(&self) -> String {
        let entries = std::fs::read_dir(self.directory.path().join("minikafka-data"));
        let mut logs = String::new();
        for entry in entries.into_iter().flatten().flatten() {
            if let Ok(log) = std::fs::read_to_string(entry.path().join("server.log")) {
                logs += &format!("log of {}:\n{log}", entry.file_name().display());
            }
        }
        logs
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        drop(self.up.stdin.take());
        let is_crash = |event: &Value| event["event"] == "ended" && event["requested"] == false;
        let crashes: Vec<Value> = self.events().filter(is_crash).collect();
        let status = self.up.wait();

        // The test runner shows this only after a failure.
        let logs = self.logs();
        eprintln!("{logs}");

        if !std::thread::panicking() {
            assert!(crashes.is_empty(), "a node has crashed: {crashes:#?}");
            assert!(!logs.contains("panicked at"), "a node has panicked");
            assert!(status.expect("`up` ends").success(), "`up` has failed");
        }
    }
}

pub(crate) fn command(directory: &TempDir, line: &str) -> Command {
    let mut command = Command::new(BINARY);
    command.args(line.split(' ')).current_dir(directory).env_clear();
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command
}
