//! Consumes a topic as a member of the group `example` until Ctrl-C or SIGTERM. Start it twice to see a rebalance:
//!
//!     cargo run -p minikafka-client --example group -- orders 127.0.0.1:9092

use std::error::Error;
use std::io::{self, Write};

use futures::StreamExt;
use minikafka_client::{Client, ConsumerRecord, GroupConsumer};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let topic = arguments.next().unwrap_or_else(|| "orders".to_owned());
    let servers = arguments.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let client = Client::builder()
        .bootstrap(servers)
        .set("group.id", "example")?
        .set("auto.offset.reset", "earliest")?
        .set("enable.auto.offset.store", "false")?
        .build()?;

    let mut consumer = client
        .group_consumer()
        .on_rebalance(|event, _group| async move { eprintln!("{:?} {:?}", event.kind, event.partitions) })
        .subscribe([topic])?;
    let result = consume(&mut consumer).await;
    // Also after an error: this commits, and hands the partitions to the other members at once.
    let closed = consumer.close().await;
    result.and(closed.map_err(Into::into))
}

async fn consume(consumer: &mut GroupConsumer) -> Result<(), Box<dyn Error>> {
    let offsets = consumer.offset_store()?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    loop {
        let next = tokio::select! {
            next = consumer.next() => next,
            _ = interrupt.recv() => None,
            _ = terminate.recv() => None,
        };
        match next {
            Some(Ok(record)) => {
                process(&record)?;
                offsets.store(&record).unwrap_or_else(|stale| eprintln!("{stale}"));
            }
            Some(Err(error)) => eprintln!("{error}"),
            None => return Ok(()),
        }
    }
}

fn process(record: &ConsumerRecord) -> io::Result<()> {
    writeln!(io::stdout(), "{}:{} {:?}", record.partition, record.offset, record.value)
}
