//! Three controller processes: what `kill -9` and SIGSTOP of the leader do.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::{SHORT_FETCH_TIMEOUT, TIMEOUT, free_ports, properties, until};

struct Processes {
    children: BTreeMap<i32, Child>,
    http: BTreeMap<i32, u16>,
    ports: BTreeMap<i32, u16>,
    data: TempDir,
}

impl Drop for Processes {
    fn drop(&mut self) {
        let mut exited = Vec::new();
        for (id, child) in &mut self.children {
            if let Ok(Some(status)) = child.try_wait() {
                exited.push(format!("controller {id}: {status}"));
            }
            let _ended = child.kill();
            let _waited = child.wait();
        }

        // The test runner shows this only after a failure.
        let logs: String =
            self.ports.keys().map(|id| format!("log of controller {id}:\n{}", self.log(*id))).collect();
        eprintln!("{logs}");

        if !std::thread::panicking() {
            assert!(exited.is_empty(), "exited by itself: {exited:?}");
            assert!(!logs.contains("panicked at"), "a controller has panicked");
        }
    }
}

impl Processes {
    fn start() -> Processes {
        let free = free_ports(6);
        let mut processes = Processes {
            children: BTreeMap::new(),
            ports: (101..).zip(free[..3].iter().copied()).collect(),
            http: (101..).zip(free[3..].iter().copied()).collect(),
            data: TempDir::new().expect("a directory"),
        };
        for id in 101..=103 {
            processes.run(id);
        }
        processes
    }

    fn run(&mut self, id: i32) {
        let directory = self.data.path().join(id.to_string());
        std::fs::create_dir_all(&directory).expect("made");
        let http = format!("127.0.0.1:{}", self.http[&id]);
        let text = properties(
            id,
            &self.ports,
            &directory.join("data"),
            &[("minikafka.http.listen", &http), SHORT_FETCH_TIMEOUT],
        );
        let config = directory.join("controller.properties");
        std::fs::write(&config, text).expect("written");
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(directory.join("server.log"))
            .expect("made");
        let child = Command::new(env!("CARGO_BIN_EXE_minikafka-controller"))
            .env_clear()
            .arg("--config")
            .arg(&config)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("cloned"))
            .stderr(log)
            .spawn()
            .expect("starts");
        self.children.insert(id, child);
    }

    fn state(&self, id: i32) -> Option<Value> {
        get(self.http[&id], "/v1/state")
    }

    fn log(&self, id: i32) -> String {
        std::fs::read_to_string(self.data.path().join(format!("{id}/server.log"))).unwrap_or_default()
    }

    /// The active controller among the given nodes and its term, once they all follow it.
    fn active(&self, among: &[i32]) -> Option<(i32, i64)> {
        let states: Vec<_> = among.iter().map(|id| Some((*id, self.state(*id)?))).collect::<Option<_>>()?;
        let (id, active) = states.iter().find(|(_, state)| state["controller"]["active"] == true)?;
        let term = active["raft"]["term"].as_i64()?;
        states
            .iter()
            .all(|(_, it)| it["raft"]["leader"] == *id && it["raft"]["term"] == term)
            .then_some((*id, term))
    }

    fn signal(&self, id: i32, signal: Signal) {
        kill_process(Pid::from_child(&self.children[&id]), signal).expect("the process exists");
    }
}

/// Fetches JSON over HTTP. Returns `None` if there is no response.
fn get(port: u16, path: &str) -> Option<Value> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    write!(stream, "GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n").ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()
}

#[tokio::test]
async fn a_new_leader_after_kill_9_and_after_a_stop() {
    let all = [101, 102, 103];
    let mut processes = Processes::start();
    let (old, term) = until("a leader", || processes.active(&all)).await;
    let others: Vec<i32> = all.into_iter().filter(|id| *id != old).collect();

    processes.signal(old, Signal::KILL);
    let (new, newer) = until("a new leader", || processes.active(&others)).await;
    assert!(newer > term && new != old);

    processes.children.get_mut(&old).expect("a child").wait().expect("ended");
    processes.run(old);
    let knows = |id| processes.state(id).is_some_and(|state| state["raft"]["leader"] == new);
    until("it follows again", || knows(old).then_some(())).await;

    let others: Vec<i32> = all.into_iter().filter(|id| *id != new).collect();
    processes.signal(new, Signal::STOP);
    let (third, _) = until("a new leader", || processes.active(&others)).await;
    processes.signal(new, Signal::CONT);
    until("the old one follows", || {
        let state = processes.state(new)?;
        (state["raft"]["leader"] == third && state["raft"]["role"] == "follower").then_some(())
    })
    .await;

    // A clean shutdown hands leadership over.
    let others: Vec<i32> = all.into_iter().filter(|id| *id != third).collect();
    processes.signal(third, Signal::TERM);
    until("a new leader", || processes.active(&others)).await;
    let mut child = processes.children.remove(&third).expect("a child");
    let status = tokio::task::spawn_blocking(move || child.wait()).await.expect("waits").expect("ended");
    assert!(status.success(), "{status}");
    let log = processes.log(third);
    assert!(log.contains("transferred leadership"), "{log}");
}
