//! The workload with minikafka-client.

use std::collections::VecDeque;

use client_benchmark::{Error, WINDOW, Workload, print_peak_memory};
use futures::TryStreamExt;
use minikafka_client::{Client, Record};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let workload = Workload::from_arguments()?;
    let builder = workload
        .settings
        .iter()
        .try_fold(Client::builder(), |builder, (key, value)| builder.set(key, value))?;
    let client = builder.build()?;
    if workload.produces {
        produce(&client, &workload).await?
    } else {
        consume(&client, &workload).await?
    }
    print_peak_memory()
}

async fn produce(client: &Client, workload: &Workload) -> Result<(), Error> {
    let producer = client.producer();
    let value = bytes::Bytes::from(vec![b'v'; workload.size]);
    let mut deliveries = VecDeque::new();
    for number in 0..workload.records {
        let record = Record::to(&*workload.topic).key(number.to_string()).value(value.clone());
        deliveries.push_back(producer.send(record).await?);
        if deliveries.len() == WINDOW
            && let Some(oldest) = deliveries.pop_front()
        {
            oldest.await?;
        }
    }

    for delivery in deliveries {
        delivery.await?;
    }
    Ok(())
}

async fn consume(client: &Client, workload: &Workload) -> Result<(), Error> {
    let mut consumer = client.group_consumer().subscribe([&workload.topic])?;
    for _ in 0..workload.records {
        let record = consumer.try_next().await?.ok_or("the stream has ended")?;
        assert_eq!(record.value.map(|value| value.len()), Some(workload.size));
    }
    Ok(consumer.close().await?)
}
