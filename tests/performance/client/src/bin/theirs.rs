//! The workload with rust-rdkafka.

use std::collections::VecDeque;

use client_benchmark::{Error, WINDOW, Workload, print_peak_memory};
use futures::TryStreamExt;
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let workload = Workload::from_arguments()?;
    let config = ClientConfig::from_iter(workload.settings.clone());
    if workload.produces {
        produce(&config, &workload).await?
    } else {
        consume(&config, &workload).await?
    }
    print_peak_memory()
}

async fn produce(config: &ClientConfig, workload: &Workload) -> Result<(), Error> {
    let producer: FutureProducer = config.create()?;
    let value = vec![b'v'; workload.size];
    let mut deliveries = VecDeque::new();
    for number in 0..workload.records {
        let key = number.to_string();
        let record = FutureRecord::to(&workload.topic).key(&key).payload(&value);
        deliveries.push_back(producer.send_result(record).map_err(|(error, _)| error)?);
        if deliveries.len() == WINDOW
            && let Some(oldest) = deliveries.pop_front()
        {
            oldest.await?.map_err(|(error, _)| error)?;
        }
    }

    for delivery in deliveries {
        delivery.await?.map_err(|(error, _)| error)?;
    }
    Ok(())
}

async fn consume(config: &ClientConfig, workload: &Workload) -> Result<(), Error> {
    let consumer: StreamConsumer = config.create()?;
    consumer.subscribe(&[&workload.topic])?;
    let mut records = consumer.stream();
    for _ in 0..workload.records {
        let record = records.try_next().await?.ok_or("the stream has ended")?;
        assert_eq!(record.payload().map(<[u8]>::len), Some(workload.size));
    }
    Ok(())
}
