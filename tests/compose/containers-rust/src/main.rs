//! A Rust team's test as they have it: the crate's Kafka module in the Apache layout, with our image's name in it.

use std::io::Write;
use std::process::{Command, Stdio};

use testcontainers_modules::kafka::apache::{KAFKA_PORT, Kafka};
use testcontainers_modules::testcontainers::runners::SyncRunner;
use testcontainers_modules::testcontainers::{Image, ImageExt};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let name = std::env::var("MINIKAFKA_IMAGE")?;
    let (name, tag) = name.rsplit_once(':').ok_or("MINIKAFKA_IMAGE: name:tag is wanted")?;
    // The module runs its start script as soon as the file exists, when it may still be open for writing.
    let image = Kafka::default();
    let patch = |argument: &str| argument.replace("[ ! -f ", "[ ! -s ").replace("&& ", "&& bash ");
    let command: Vec<String> = image.cmd().into_iter().map(|argument| patch(&argument.into())).collect();
    let node = image.with_name(name).with_tag(tag).with_cmd(command).start()?;
    let bootstrap = format!("127.0.0.1:{}", node.get_host_port_ipv4(KAFKA_PORT)?);
    // The client is this repository's command line.
    let minikafka = |words: &[&str]| {
        let mut command = Command::new(std::env::var_os("MINIKAFKA_BIN").expect("MINIKAFKA_BIN"));
        command.args(words).args(["-b", &bootstrap]).stdin(Stdio::piped()).stdout(Stdio::piped());
        command
    };
    assert!(minikafka(&["topic", "create", "rust"]).status()?.success());
    let mut writer = minikafka(&["produce", "rust", "--acks", "all"]).spawn()?;
    writer.stdin.take().expect("a pipe").write_all(b"from Rust\n")?;
    assert!(writer.wait()?.success());
    let read = minikafka(&["consume", "rust", "--from", "beginning", "--exit-eof"]).output()?;
    assert_eq!(String::from_utf8(read.stdout)?, "from Rust\n");
    println!("Rust: written and read at {bootstrap}");
    Ok(())
}
