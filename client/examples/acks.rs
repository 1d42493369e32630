//! Creates a topic with a minimum ISR of 2, and writes a record that at least two brokers must have:
//!
//!     cargo run -p minikafka-client --example acks -- 127.0.0.1:9092

use std::time::Duration;

use minikafka_client::{Acks, Client, ErrorCode, NewTopic, Record};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:9092".to_owned());

    let builder = Client::builder().bootstrap(servers).acks(Acks::All).require_min_insync_replicas(2);
    let client = builder.delivery_timeout(Duration::from_secs(15)).build()?;

    let topic = NewTopic::new("payments").replication_factor(3).config("min.insync.replicas", "2");
    match client.admin().create_topic(topic).await {
        Err(error) if error.kafka_code() != Some(ErrorCode::TopicAlreadyExists) => return Err(error.into()),
        _ => {}
    }

    match client.producer().send_and_wait(Record::to("payments").value("10 EUR")).await {
        Ok(stored) => println!("at least two brokers have it: {stored}"),
        Err(error) if error.kafka_code() == Some(ErrorCode::NotEnoughReplicas) => {
            println!("too few replicas are in sync: {error}");
        }
        Err(error) => println!("persisted: {:?}: {error}", error.persisted()),
    }
    Ok(())
}
