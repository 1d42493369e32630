//! Writes three records and reads them back:
//!
//!     cargo run -p minikafka-client --example hello -- 127.0.0.1:9092
//!
//! Variables such as `HELLO_LINGER_MS=0` change its settings.

use futures::StreamExt;
use minikafka_client::{Client, NewTopic, Record, Start};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let client = Client::builder().bootstrap(servers).from_env("HELLO_")?.build()?;
    match client.admin().create_topic(NewTopic::new("hello").partitions(1)).await {
        Ok(_) => println!("made topic hello"),
        // It may exist already, and many clusters create a topic on the first write.
        Err(error) => println!("{error}"),
    }

    let producer = client.producer();
    let mut first = None;
    for value in ["one", "two", "three"] {
        let stored = producer.send(Record::to("hello").partition(0).value(value)).await?.await?;
        println!("{value}: stored in {stored}");
        first = first.or(stored.offset);
    }

    let start = first.map_or(Start::Earliest, Start::At);
    let mut records = client.consumer().assign("hello", 0, start).start().take(3);
    while let Some(record) = records.next().await {
        let record = record?;
        println!(
            "{}: {}",
            record.offset,
            String::from_utf8_lossy(record.value.as_deref().unwrap_or_default())
        );
    }
    Ok(())
}
