//! Three controller processes: what `kill -9` and SIGSTOP of the leader do.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::cluster::{free_ports, properties, until};

struct Processes {
    children: BTreeMap<i32, Child>,
    http: BTreeMap<i32, u16>,
    ports: BTreeMap<i32, u16>,
    data: TempDir,
}

impl Drop for Processes {
    fn drop(&mut self) {
        for child in self.children.values_mut() {
            // It may have ended by itself.
            let _ended = child.kill();
            let _waited = child.wait();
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
        let text = properties(id, &self.ports, &directory.join("data"), &[("minikafka.http.listen", &http)]);
        let config = directory.join("controller.properties");
        std::fs::write(&config, text).expect("written");
        let log = std::fs::File::create(directory.join("server.log")).expect("made");
        let child = Command::new(env!("CARGO_BIN_EXE_minikafka-controller"))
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

    /// The active controller of the newest term, as reported by the given nodes.
    fn active(&self, among: &[i32]) -> Option<(i32, i64)> {
        let states = among.iter().filter_map(|id| Some((*id, self.state(*id)?)));
        states
            .filter(|(_, state)| state["controller"]["active"] == true)
            .filter_map(|(id, state)| Some((id, state["raft"]["term"].as_i64()?)))
            .max_by_key(|(_, term)| *term)
    }

    fn signal(&self, id: i32, name: &str) {
        let pid = self.children[&id].id().to_string();
        let status = Command::new("kill").args([name, &pid]).status().expect("kill runs");
        assert!(status.success());
    }
}

/// Fetches JSON over HTTP. Returns `None` if there is no response.
fn get(port: u16, path: &str) -> Option<Value> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.set_read_timeout(Some(Duration::from_millis(300))).ok()?;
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

    processes.signal(old, "-KILL");
    let (new, newer) = until("a new leader", || processes.active(&others)).await;
    assert!(newer > term && new != old);

    processes.children.get_mut(&old).expect("a child").wait().expect("ended");
    processes.run(old);
    let knows = |id| processes.state(id).is_some_and(|state| state["raft"]["leader"] == new);
    until("it follows again", || knows(old).then_some(())).await;

    let others: Vec<i32> = all.into_iter().filter(|id| *id != new).collect();
    processes.signal(new, "-STOP");
    let (third, _) = until("a new leader", || processes.active(&others)).await;
    processes.signal(new, "-CONT");
    until("the old one follows", || {
        let state = processes.state(new)?;
        (state["raft"]["leader"] == third && state["raft"]["role"] == "follower").then_some(())
    })
    .await;

    // A clean shutdown hands leadership over.
    let others: Vec<i32> = all.into_iter().filter(|id| *id != third).collect();
    processes.signal(third, "-TERM");
    until("a new leader", || processes.active(&others)).await;
    let mut child = processes.children.remove(&third).expect("a child");
    let status = tokio::task::spawn_blocking(move || child.wait()).await.expect("waits").expect("ended");
    assert!(status.success(), "{status}");
    let log =
        std::fs::read_to_string(processes.data.path().join(format!("{third}/server.log"))).expect("read");
    assert!(log.contains("transferred leadership"), "{log}");
}
