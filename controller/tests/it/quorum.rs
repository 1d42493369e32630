//! Three controllers in this process: elect, commit, lose a leader, lose the majority, restart, snapshot.

use minikafka_controller::{Controller, StartError};
use minikafka_metadata::{Image, Position, decode_records, decode_snapshot};
use minikafka_model::{BrokerId, ClusterId, ErrorCode, MetadataOffset, Term};
use minikafka_proto::cluster::cluster_client::ClusterClient;
use minikafka_proto::cluster::metadata_chunk::Body;
use minikafka_proto::{PROTOCOL_LEVEL, cluster as wire, raft};
use tokio::time::timeout;
use tonic::transport::Channel;

use crate::cluster::{
    CLUSTER, Quorum, SHORT_FETCH_TIMEOUT, TIMEOUT, TIMEOUT_MS, caller, code, heartbeat, order, registration,
    response, topic, until,
};

const NONE: i32 = 0;

/// Registers a broker, follows the feed up to its registration, and has it unfenced.
async fn bring_up(quorum: &Quorum, node: i32) -> i64 {
    let active = quorum.active().await;
    let mut client = quorum.client(active).await;
    let response =
        client.register_broker(registration(node, node as u8)).await.expect("answers").into_inner();
    assert_eq!(code(response.status.as_ref()), NONE, "{:?}", response.status);
    let epoch = response.broker_epoch;
    let beat = client.heartbeat(heartbeat(node, epoch, epoch)).await.expect("answers").into_inner();
    assert_eq!(code(beat.status.as_ref()), NONE, "{:?}", beat.status);
    assert!(beat.is_caught_up && !beat.is_fenced);
    epoch
}

async fn create(client: &mut ClusterClient<Channel>, name: &str) {
    let created = client.administer(topic(name, TIMEOUT_MS)).await.expect("answers");
    let topics = response::<wire::CreateTopics>(created).topics;
    assert_eq!(topics[0].error_code, NONE, "{topics:?}");
}

/// Follows the feed as a broker does, until everything committed is applied. Also says whether a snapshot
/// came.
async fn follow(quorum: &Quorum, from: i32, mut image: Image) -> (Image, bool) {
    let mut client = quorum.client(from).await;
    let next = image.offset().map_or(0, |at| at.0 + 1);
    let request = wire::FollowMetadataRequest { caller: caller(1), from_offset: next };
    let mut stream = client.follow_metadata(request).await.expect("answers").into_inner();
    let (mut pieces, mut snapshot) = (Vec::new(), false);
    loop {
        let chunk = timeout(TIMEOUT, stream.message()).await.expect("in time").expect("whole");
        match chunk.expect("the feed goes on").body.expect("something") {
            Body::Entry(entry) => {
                let at = Position { offset: MetadataOffset(entry.offset), term: Term(entry.term) };
                assert_eq!(at.offset.0, image.offset().map_or(0, |at| at.0 + 1), "no gap");
                image.apply(at, &decode_records(&entry.records).expect("records")).expect("applies");
            }
            Body::Voters(_) => panic!("an older broker could not read this"),
            Body::Snapshot(piece) => {
                assert_eq!(piece.position, pieces.len() as u64);
                pieces.extend_from_slice(&piece.chunk);
                if pieces.len() as u64 == piece.total {
                    image = decode_snapshot(&std::mem::take(&mut pieces).into()).expect("a snapshot");
                    snapshot = true;
                }
            }
            Body::Progress(progress) if image.offset().is_some_and(|at| at.0 >= progress.committed) => {
                return (image, snapshot);
            }
            Body::Progress(_) => {}
            Body::Refused(status) => panic!("refused: {status:?}"),
        }
    }
}

fn empty() -> Image {
    Image::empty(ClusterId(CLUSTER.to_owned()))
}

#[tokio::test]
async fn committed_metadata_survives_the_loss_of_the_leader() {
    let mut quorum = Quorum::new(3, &[]);
    quorum.start_all();
    let first = quorum.active().await;
    let epoch = bring_up(&quorum, 1).await;
    create(&mut quorum.client(first).await, "kept").await;
    quorum.agreed().await;
    // Every controller feeds the same.
    for id in [101, 102, 103] {
        let (image, _) = follow(&quorum, id, empty()).await;
        assert!(image.topic_by_name("kept").is_some());
        assert_eq!(image.broker(BrokerId(1)).map(|it| it.epoch.0), Some(epoch));
        image.check().expect("holds");
    }
    // A standby controller names the active one.
    let other = *quorum.ports.keys().find(|id| **id != first).expect("another");
    let refused = quorum.client(other).await.administer(topic("no", TIMEOUT_MS)).await.expect("answers");
    let status = refused.into_inner().status.expect("a status");
    assert_eq!(status.error_code, i32::from(ErrorCode::NotController.code()));
    assert_eq!(status.active_controller, Some(first));
    assert_eq!(status.active_endpoint, format!("127.0.0.1:{}", quorum.ports[&first]));

    quorum.stop(first).await;
    let second = quorum.active().await;
    create(&mut quorum.client(second).await, "later").await;
    quorum.start(first);
    quorum.agreed().await;
    assert!(quorum.running[&first].image().topic_by_name("later").is_some());

    quorum.stop_all().await;
    quorum.start_all();
    let third = quorum.active().await;
    let image = quorum.running[&third].image();
    assert!(image.topic_by_name("kept").is_some() && image.topic_by_name("later").is_some());
    assert_eq!(image.broker(BrokerId(1)).map(|it| it.epoch.0), Some(epoch));
    quorum.stop_all().await;
}

#[tokio::test]
async fn nothing_changes_while_the_majority_is_missing() {
    let mut quorum = Quorum::new(3, &[SHORT_FETCH_TIMEOUT]);
    quorum.start_all();
    let leader = quorum.active().await;
    bring_up(&quorum, 1).await;
    quorum.agreed().await;
    for id in [101, 102, 103].into_iter().filter(|id| *id != leader) {
        quorum.stop(id).await;
    }
    let committed = quorum.running[&leader].status().committed;
    let response = quorum.client(leader).await.administer(topic("lost", 3000)).await.expect("answers");
    let status = response.into_inner().status.expect("a status");
    let codes = [ErrorCode::RequestTimedOut, ErrorCode::NotController].map(|code| i32::from(code.code()));
    assert!(codes.contains(&status.error_code), "{status:?}");
    assert!(status.message.contains("outcome is unknown"), "{status:?}");
    until("the leader steps down", || (!quorum.leads(leader)).then_some(())).await;
    let refused = quorum.client(leader).await.administer(topic("no", TIMEOUT_MS)).await.expect("answers");
    let status = refused.into_inner().status.expect("a status");
    assert_eq!(status.error_code, i32::from(ErrorCode::NotController.code()));
    assert!(status.not_executed && status.message.ends_with("nothing was done"), "{status:?}");
    assert_eq!(quorum.running[&leader].status().committed, committed);
    let reasons = quorum.running[&leader].surface().not_ready_because();
    assert!(reasons[0].contains("majority"), "{reasons:?}");
    quorum.start_all();
    let active = quorum.active().await;
    create(&mut quorum.client(active).await, "again").await;
    quorum.stop_all().await;
}

#[tokio::test]
async fn snapshots_take_the_place_of_old_entries() {
    let more = [("metadata.log.max.record.bytes.between.snapshots", "4000")];
    let mut quorum = Quorum::new(3, &more);
    quorum.start_all();
    let active = quorum.active().await;
    bring_up(&quorum, 1).await;
    quorum.agreed().await;
    let away = *quorum.ports.keys().find(|id| **id != active).expect("another");
    quorum.stop(away).await;
    let mut client = quorum.client(active).await;
    for n in 0..60 {
        create(&mut client, &format!("t{n}")).await;
    }
    until("a snapshot", || (quorum.running[&active].status().log_start.0 > 1).then_some(())).await;
    // A broker that comes late, and a controller that was away, start from the snapshot.
    let (image, snapshot) = follow(&quorum, active, empty()).await;
    assert!(snapshot && image.topics().len() == 60);
    quorum.start(away);
    quorum.agreed().await;
    assert!(quorum.running[&away].status().log_start.0 > 1, "it was sent a snapshot");
    assert_eq!(quorum.running[&away].image(), quorum.running[&active].image());
    quorum.stop_all().await;
    quorum.start_all();
    let active = quorum.active().await;
    assert_eq!(quorum.running[&active].image().topics().len(), 60);
    quorum.stop_all().await;
}

#[tokio::test]
async fn leadership_is_transferred_before_shutdown() {
    let mut quorum = Quorum::new(3, &[]);
    quorum.start_all();
    let leader = quorum.active().await;
    quorum.agreed().await;
    quorum.running[&leader].hand_over().await;
    assert!(!quorum.leads(leader));
    let next = quorum.active().await;
    assert_ne!(next, leader);
    quorum.stop_all().await;
}

#[tokio::test]
async fn a_wiped_controller_is_admitted_again() {
    let mut quorum = Quorum::new(3, &[]);
    quorum.start_all();
    let active = quorum.active().await;
    let before = quorum.agreed().await;
    let wiped = *quorum.ports.keys().find(|id| **id != active).expect("another");
    quorum.stop(wiped).await;
    std::fs::remove_dir_all(quorum.data.path().join(wiped.to_string())).expect("wiped");
    quorum.start(wiped);
    until("it counts again", || {
        let status = quorum.running[&active].status();
        let voter = status.voters.iter().find(|it| it.id.0 == wiped)?;
        // Until the admission is committed, the status may still describe the old directory.
        (status.committed.0 > before && voter.counts && voter.match_end == Some(status.committed))
            .then_some(())
    })
    .await;
    quorum.agreed().await;
    // And now it takes the place of another one in a majority.
    let other = *quorum.ports.keys().find(|id| **id != active && **id != wiped).expect("the third");
    quorum.stop(other).await;
    bring_up(&quorum, 1).await;
    quorum.stop_all().await;
}

#[tokio::test]
async fn the_quorum_is_described_and_foreign_callers_are_rejected() {
    let mut quorum = Quorum::new(3, &[]);
    quorum.start_all();
    let active = quorum.active().await;
    bring_up(&quorum, 7).await;
    let end = quorum.agreed().await;
    let mut client = quorum.client(active).await;
    // The leader learns a follower's log end from its next fetch.
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    let metadata = loop {
        let metadata = client.administer(order(wire::DescribeQuorum {}, TIMEOUT_MS)).await.expect("answers");
        let metadata = response::<wire::DescribeQuorum>(metadata);
        if metadata.voters.iter().all(|it| it.log_end_offset == end) || tokio::time::Instant::now() > deadline
        {
            break metadata;
        }
    };
    assert_eq!((metadata.leader, metadata.high_watermark), (active, end));
    assert_eq!(metadata.voters.len(), 3);
    assert!(
        metadata.voters.iter().all(|it| it.log_end_offset == end && it.last_caught_up_ms > 0),
        "{metadata:?}"
    );
    assert!(metadata.observers.iter().any(|it| it.node_id == 7 && it.last_fetch_ms > 0), "{metadata:?}");
    let mut foreign = registration(9, 9);
    foreign.caller.as_mut().expect("a caller").cluster_id = "another".to_owned();
    let refused = client.register_broker(foreign).await.expect("answers").into_inner();
    let status = refused.status.expect("a status");
    assert_eq!(status.error_code, i32::from(ErrorCode::InconsistentClusterId.code()));
    assert!(status.message.contains("another") && status.message.contains(CLUSTER), "{status:?}");
    quorum.stop_all().await;
}

#[tokio::test]
async fn a_node_from_before_the_previous_release_is_refused_with_advice() {
    let mut quorum = Quorum::new(1, &[]);
    quorum.start_all();
    let active = quorum.active().await;
    let epoch = bring_up(&quorum, 7).await;
    let has_advice = |text: &str| text.contains("Roll the cluster to 0.8.0 first");

    // A broker that is registered already is refused too.
    let mut old = heartbeat(7, epoch, 0);
    old.caller.as_mut().expect("a caller").max_feature_level = 2;
    let refused = quorum.client(active).await.heartbeat(old).await.expect("answers").into_inner();
    let status = refused.status.expect("a status");
    assert!(has_advice(&status.message), "{status:?}");

    let hello = raft::Hello {
        cluster_id: CLUSTER.to_owned(),
        node_id: active + 1,
        to: active,
        protocol_level: PROTOCOL_LEVEL,
        max_feature_level: 2,
        ..raft::Hello::default()
    };
    let hello =
        raft::Envelope { body: Some(raft::envelope::Body::Hello(hello)), ..raft::Envelope::default() };
    let address = format!("http://127.0.0.1:{}", quorum.ports[&active]);
    let mut peer = raft::raft_client::RaftClient::connect(address).await.expect("connects");
    let refused = peer.exchange(tokio_stream::once(hello)).await.expect_err("too old");
    assert!(has_advice(refused.message()), "{refused}");

    bring_up(&quorum, 8).await;
    quorum.stop_all().await;
}

#[tokio::test]
async fn a_directory_that_is_taken_or_foreign_is_refused_by_name() {
    let mut quorum = Quorum::new(1, &[]);
    quorum.start_all();
    quorum.active().await;
    let refusal = |settings| match Controller::start(&settings) {
        Err(error @ (StartError::Directory(_) | StartError::Quorum(_))) => error.to_string(),
        Err(other) => panic!("another error: {other}"),
        Ok(_) => panic!("it started"),
    };
    let text = refusal(quorum.settings(101));
    assert!(text.contains("in use by another process"), "{text}");
    quorum.stop(101).await;
    let mut settings = quorum.settings(101);
    settings.cluster_id = Some("another".to_owned());
    let text = refusal(settings);
    assert!(text.contains("another") && text.contains(CLUSTER), "{text}");
    let mut settings = quorum.settings(101);
    settings.id = minikafka_model::ControllerId(102);
    let text = refusal(settings);
    assert!(text.contains("101") && text.contains("102"), "{text}");
    let mut settings = quorum.settings(101);
    settings.voters.insert(minikafka_model::ControllerId(102), "127.0.0.1:1".to_owned());
    let text = refusal(settings);
    assert!(text.contains("controller.quorum.voters"), "{text}");
}
