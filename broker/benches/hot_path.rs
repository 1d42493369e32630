//! Counts the allocations of the produce and fetch paths, and times them:
//! `cargo bench -p minikafka-broker --bench hot_path`.
//!
//! Real brokers run in this process. The client sends encoded requests from one buffer, so it allocates nothing.
//! The difference between one replica and three is the cost of the followers' fetches.

#![allow(dead_code, reason = "the tests use more of their cluster")]

#[path = "../tests/it/client.rs"]
mod client;
#[path = "../tests/it/cluster.rs"]
mod cluster;
#[path = "../tests/it/controller.rs"]
mod controller;

use std::alloc::System;
use std::io::{BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Instant;

use bytes::Bytes;
use cluster::Cluster;
use minikafka_model::TopicId;
use minikafka_model::batch::{BatchBuilder, CompressionType};
use minikafka_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};
use minikafka_wire::produce::{PartitionData, ProduceRequest, TopicData};
use minikafka_wire::{Request, decode_response, encode_request};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const VERSION: i16 = 13;
const RUNS: usize = 5;
const REQUESTS_PER_RUN: usize = 2000;
const RECORD_BYTES: usize = 1024;

fn produce(topic: TopicId) -> ProduceRequest {
    let mut builder = BatchBuilder::new();
    builder.push(1, None, Some(&[b'x'; RECORD_BYTES]), &[]);
    let records = Some(builder.finish(CompressionType::None, None).expect("nothing is compressed"));
    let partition_data = vec![PartitionData { index: 0, records }];
    let topic_data = vec![TopicData { topic_id: topic.0, partition_data, ..TopicData::default() }];
    ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..ProduceRequest::default() }
}

/// Reads the first batch.
fn fetch(topic: TopicId) -> FetchRequest {
    let partitions = vec![FetchPartition { partition_max_bytes: 1, ..FetchPartition::default() }];
    let topics = vec![FetchTopic { topic_id: topic.0, partitions, ..FetchTopic::default() }];
    FetchRequest { max_bytes: 1 << 20, topics, ..FetchRequest::default() }
}

/// Sends the request `in_flight` at a time and prints a row. Returns the last response.
fn measure<R: Request>(name: &str, broker: SocketAddr, request: &R, in_flight: usize) -> R::Response {
    let burst =
        encode_request(0, Some("bench"), VERSION, request).expect("it fits").to_bytes().repeat(in_flight);
    let mut socket = BufReader::new(TcpStream::connect(broker).expect("the broker listens"));
    let mut response = Vec::with_capacity(4 * RECORD_BYTES);
    let mut run = || {
        let (region, started) = (Region::new(ALLOCATOR), Instant::now());
        for _ in 0..REQUESTS_PER_RUN / in_flight {
            socket.get_mut().write_all(&burst).expect("the connection is open");
            for _ in 0..in_flight {
                let mut length = [0; 4];
                socket.read_exact(&mut length).expect("a response");
                response.resize(u32::from_be_bytes(length) as usize, 0);
                socket.read_exact(&mut response).expect("a complete response");
            }
        }
        let (change, micros) = (region.change(), started.elapsed().as_secs_f64() * 1e6);
        [(change.allocations + change.reallocations) as f64, change.bytes_allocated as f64, micros]
    };
    let runs: [_; RUNS] = std::array::from_fn(|_| run());
    let cells = [0, 1, 2].map(|column| {
        let mut figures = runs.map(|run| run[column] / REQUESTS_PER_RUN as f64);
        figures.sort_by(f64::total_cmp);
        format!("{:24}", format!("{:.0} ({:.0}-{:.0})", figures[RUNS / 2], figures[0], figures[RUNS - 1]))
    });
    println!("{name:36}{}", cells.concat().trim_end());
    decode_response::<R>(&Bytes::from(response), 0, VERSION).expect("a valid response")
}

#[tokio::main]
async fn main() {
    let cluster = Cluster::start(3).await;
    println!("{:36}{:24}{:24}µs", "per request with one 1 KiB record", "allocations", "bytes");
    let mut topic = None;
    for (name, replicas) in [("1 replica", &[1][..]), ("3 replicas", &[1, 2, 3])] {
        let id = *topic.insert(cluster.topic(&name.replace(' ', "-"), replicas).await);
        for in_flight in [1, 5] {
            let name = format!("produce, {name}, {in_flight} in flight");
            let response = measure(&name, cluster.address(1), &produce(id), in_flight);
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        }
    }
    let response = measure("consumer fetch", cluster.address(1), &fetch(topic.expect("a topic")), 1);
    assert!(response.responses[0].partitions[0].records.len() > RECORD_BYTES);
}
