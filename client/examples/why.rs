//! Writes one record with a timeout of five seconds and prints the outcome of each attempt:
//!
//!     cargo run -p minikafka-client --example why -- orders 127.0.0.1:9092
//!
//! Kill brokers, stop them or hold their replication, and run it again.

use std::time::Duration;

use minikafka_client::{AttemptOutcome, Client, Persisted, Record};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let topic = arguments.next().unwrap_or_else(|| "orders".to_owned());
    let servers = arguments.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let client = Client::builder()
        .bootstrap(servers)
        .delivery_timeout(Duration::from_secs(5))
        .max_block(Duration::from_secs(5))
        .require_min_insync_replicas(2)
        .build()?;

    // Fails before sending if the topic is missing or guarantees fewer than two copies.
    let delivery = client.producer().send(Record::to(topic).key("why").value("?")).await?;
    let error = match delivery.await {
        Ok(stored) => {
            println!("stored in {stored}");
            return Ok(());
        }
        Err(error) => error,
    };
    println!("{error}");
    for attempt in error.attempts() {
        let broker = attempt.broker.map_or_else(|| "nobody".to_owned(), |id| format!("broker {id}"));
        let outcome = match &attempt.outcome {
            AttemptOutcome::Refused { error, .. } => format!("refused: {error}"),
            AttemptOutcome::NoAnswer(error) => format!("did not answer: {error}"),
            AttemptOutcome::NotSent(error) => format!("was not reached: {error}"),
            AttemptOutcome::NoLeader => "the partition had no leader".to_owned(),
        };
        println!("  {broker}: {outcome}");
    }
    println!(
        "the record {}",
        match error.persisted() {
            Persisted::No => "was certainly not stored",
            Persisted::Maybe => "may have been stored",
        }
    );
    Ok(())
}
