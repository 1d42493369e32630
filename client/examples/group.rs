//! Consumes a topic as a member of the group `example` until Ctrl-C. Start it twice to see a rebalance:
//!
//!     cargo run -p minikafka-client --example group -- orders 127.0.0.1:9092

use futures::StreamExt;
use minikafka_client::{Client, Error};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let mut arguments = std::env::args().skip(1);
    let topic = arguments.next().unwrap_or_else(|| "orders".to_owned());
    let servers = arguments.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let client = Client::builder()
        .bootstrap(servers)
        .set("group.id", "example")?
        .set("auto.offset.reset", "earliest")?
        .build()?;

    let mut consumer = client
        .group_consumer()
        .on_rebalance(|event, _group| async move { println!("{:?} {:?}", event.kind, event.partitions) })
        .subscribe([topic])?;
    let mut records = consumer.by_ref().take_until(Box::pin(tokio::signal::ctrl_c()));
    while let Some(record) = records.next().await {
        match record {
            Ok(record) => println!("{}:{} {:?}", record.partition, record.offset, record.value),
            Err(error) => eprintln!("{error}"),
        }
    }
    // Commits the last records and hands the partitions to the other members.
    consumer.close().await
}
