//! Follows partition 0 of a topic from the beginning and prints the lag and the replica being read:
//!
//!     cargo run -p minikafka-client --example follow -- orders 127.0.0.1:9092 rack-b
//!
//! With a rack, it reads from a replica in that rack if the leader selects one (in Apache Kafka, with
//! `replica.selector.class`). After an unclean election it reports the truncation.

use futures::StreamExt;
use minikafka_client::{Client, Error, Start};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let topic = arguments.next().unwrap_or_else(|| "orders".to_owned());
    let servers = arguments.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let rack = arguments.next().unwrap_or_default();
    let client = Client::builder().bootstrap(servers).set("client.rack", rack)?.build()?;

    let mut consumer = client.consumer().assign(&topic, 0, Start::Earliest).start();
    let positions = consumer.positions();
    while let Some(record) = consumer.next().await {
        match record {
            Ok(record) => {
                let from = positions
                    .near_replica(&topic, 0)
                    .map_or("the leader".to_owned(), |id| format!("broker {id}"));
                let value = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned();
                let behind = positions.lag(&topic, 0).unwrap_or(0);
                println!("{}: {value} (from {from}, {behind} more)", record.offset);
            }
            // The consumer resumes at the truncation point.
            Err(lost @ Error::LogTruncation { .. }) => println!("{lost}"),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
