//! Tests of the stream that carries transaction markers.

use minikafka_model::{ErrorCode, TopicPartition};
use minikafka_proto::PROTOCOL_LEVEL;
use minikafka_proto::replica::transaction_call::Operation;
use minikafka_proto::replica::transactions_client::TransactionsClient;
use minikafka_proto::replica::{Hello, TransactionCall, TransactionCalls, TransactionResults, WriteMarker};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

use crate::cluster::Cluster;
use crate::controller::CLUSTER;
use crate::replication::first;

struct Stream(mpsc::UnboundedSender<TransactionCalls>, Streaming<TransactionResults>);

impl Stream {
    /// Returns `None` if the broker refuses the stream.
    async fn open(cluster: &Cluster, cluster_id: &str, generation: u64) -> Option<Stream> {
        let hello = Hello {
            cluster_id: cluster_id.into(),
            broker_id: 2,
            directory_id: vec![1; 16].into(),
            protocol_level: PROTOCOL_LEVEL,
            ..Hello::default()
        };
        let (calls, queue) = mpsc::unbounded_channel();
        calls.send(TransactionCalls { hello: Some(hello), generation, calls: Vec::new() }).expect("open");
        let client = TransactionsClient::connect(format!("http://{}", cluster.address(1))).await;
        let results = client.expect("it listens").exchange(UnboundedReceiverStream::new(queue)).await;
        Some(Stream(calls, results.ok()?.into_inner()))
    }

    /// Returns `None` if the broker ends the stream.
    async fn write_marker(&mut self, at: TopicPartition, leader_epoch: i32) -> Option<ErrorCode> {
        let marker = WriteMarker { partition: Some(at.into()), leader_epoch, ..Default::default() };
        let call = TransactionCall { operation: Some(Operation::WriteMarker(marker)), ..Default::default() };
        self.0.send(TransactionCalls { calls: vec![call], ..Default::default() }).ok()?;
        ErrorCode::from_code(self.1.message().await.ok()??.results[0].error_codes[0] as i16)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_marker_needs_the_current_stream_and_leader_epoch() {
    let cluster = Cluster::start(1).await;
    let at = first(cluster.topic("t", &[1]).await);
    assert!(Stream::open(&cluster, "another", 1).await.is_none());
    let mut old = Stream::open(&cluster, CLUSTER, 1).await.expect("accepted");
    assert_eq!(old.write_marker(at, 0).await, Some(ErrorCode::None));
    assert_eq!(old.write_marker(at, 1).await, Some(ErrorCode::NotLeaderOrFollower));
    let mut new = Stream::open(&cluster, CLUSTER, 2).await.expect("accepted");
    assert_eq!(new.write_marker(at, 0).await, Some(ErrorCode::None));
    assert_eq!(old.write_marker(at, 0).await, None);
}
