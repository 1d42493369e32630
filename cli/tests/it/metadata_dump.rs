//! Prints metadata logs and snapshots with `log dump` and `kafka-dump-log.sh`: those of each release, and made-up ones
//! with the records of `tests/oracle/metadata_dump`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use minikafka_kafka_tools::metadata_dump::{MetadataSegment, RecordLine, holds_metadata};
use minikafka_kafka_tools::{RecordText, batch_text, dump_segment};
use minikafka_metadata::quota::{EntityName, QuotaEntity, QuotaType, QuotaValue};
use minikafka_metadata::{
    BrokerChange, BrokerDirectory, CodecError, ConfigResource, DirectoryKind, DirectoryVersion,
    DisplacedReplica, Displacement, FormerDirectory, Image, Listener, PartitionChange, PartitionState,
    Position, Record, RegisterBroker, decode_each, encode_records, encode_snapshot,
};
use minikafka_model::acl::{Acl, Operation, ResourceType};
use minikafka_model::batch::{BatchBuilder, CompressionType};
use minikafka_model::scram::{ScramCredential, ScramMechanism};
use minikafka_model::{
    BrokerEpoch, BrokerId, ClusterId, ControllerId, DirectoryId, Founding, IncarnationId, LeaderEpoch,
    MetadataOffset, PartitionIndex, ProducerId, Term, TopicId, TopicPartition, Uuid, WallMs,
};
use minikafka_node::OsDisk;
use minikafka_quorum::MetadataLog;
use minikafka_quorum::dump::{LOG_DIR, SnapshotFile, decode_entry};
use minikafka_raft::{Entry, Payload, VoterSet, VotersAt};
use minikafka_storage::Disk;
use minikafka_storage::dump::{BatchDump, SalvageReader, Salvaged, SegmentReader};
use regex::Regex;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::isolated::minikafka;

const SEGMENT: &str = "00000000000000000000.log";
const DECODER: &str = "kafka-dump-log.sh --cluster-metadata-decoder --files";
const PAYLOAD_ONLY: &str = "kafka-dump-log.sh --cluster-metadata-decoder --skip-record-metadata --files";
/// Every way to print a file's records.
const FORMS: [&str; 7] = [
    "log dump",
    "log dump --json",
    "log dump --json --records",
    DECODER,
    PAYLOAD_ONLY,
    "kafka-dump-log.sh --print-data-log --files",
    "kafka-dump-log.sh --offsets-decoder --files",
];
const PASSWORD: &str = "correct-horse-battery";

struct Printed {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

fn print(command: &str, path: &Path) -> Printed {
    let path = path.to_string_lossy();
    let output = minikafka(&command.split(' ').chain([&*path]).collect::<Vec<_>>());
    let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
    let printed =
        Printed { code: output.status.code(), stdout: text(output.stdout), stderr: text(output.stderr) };
    assert!(!printed.stderr.contains("panicked"), "{command} {path}: {}", printed.stderr);
    printed
}

/// The lines of `log dump --json`.
fn objects(path: &Path) -> Vec<Value> {
    let printed = print("log dump --json", path);
    assert_eq!(printed.code, Some(0), "{}", printed.stderr);
    printed.stdout.lines().map(|line| serde_json::from_str(line).expect("an object")).collect()
}

fn items(path: &Path) -> Vec<Value> {
    objects(path).iter().filter_map(|object| object["metadata"].as_array().cloned()).flatten().collect()
}

/// The text after `payload: ` in each line that has it.
fn payloads(text: &str) -> Vec<&str> {
    text.lines().filter_map(|line| Some(line.split_once(" payload: ")?.1)).collect()
}

fn tests_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests")
}

fn recorded(name: &str) -> String {
    fs::read_to_string(tests_dir().join("oracle/metadata_dump").join(name)).expect("a recording")
}

fn files_in(directory: &Path, suffix: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path());
    let files: BTreeSet<PathBuf> = paths.filter(|path| path.to_string_lossy().ends_with(suffix)).collect();
    files.into_iter().collect()
}

fn voters() -> VoterSet {
    let id = ControllerId(101);
    VoterSet([(id, DirectoryId(Uuid(7)))].into(), [(id, "controller:9093".to_owned())].into())
}

/// A controller's directory.
struct Controller {
    directory: TempDir,
    log: MetadataLog,
}

impl Controller {
    /// The log has the voters at offset 0, a new term at offset 1, and then one entry for each payload.
    fn with_payloads(payloads: impl IntoIterator<Item = Payload>) -> Controller {
        let directory = tempfile::tempdir().expect("a directory");
        let disk: Arc<dyn Disk> = Arc::new(OsDisk::BY_PATH);
        let mut log = MetadataLog::open(&disk, directory.path(), WallMs(1)).expect("a log");
        let payloads = [Payload::Voters(voters()), Payload::NoOp].into_iter().chain(payloads);
        let entry = |(offset, payload)| {
            let term = Term(if offset == 0 { 1 } else { 2 });
            Entry { offset: MetadataOffset(offset), term, payload }
        };
        log.append(&(0..).zip(payloads).map(entry).collect::<Vec<_>>(), WallMs(1)).expect("appended");
        log.sync().expect("synced");
        Controller { directory, log }
    }

    fn with(records: &[Record]) -> Controller {
        Controller::with_payloads([Payload::Command(encode_records(records))])
    }

    fn segment(&self) -> PathBuf {
        self.directory.path().join(LOG_DIR).join(SEGMENT)
    }

    /// Writes a snapshot up to offset 2 whose image has these encoded records.
    fn snapshot(&mut self, records: &[u8]) -> PathBuf {
        let mut empty = Image::empty(ClusterId("cluster".into()));
        empty.apply(Position { offset: MetadataOffset(1), term: Term(2) }, &[Record::NoOp]).expect("applied");
        let empty = encode_snapshot(&empty);
        let mut image = [&empty[..empty.len() - 4], records].concat();
        image.extend(crc32fast::hash(&image).to_be_bytes());

        let voters = VotersAt { offset: MetadataOffset(0), voters: voters() };
        self.log
            .take_snapshot(MetadataOffset(2), Term(2), &voters, &image.into(), WallMs(1))
            .expect("written");
        files_in(&self.directory.path().join(LOG_DIR), ".checkpoint").remove(0)
    }
}

fn uuid(text: &str) -> Uuid {
    text.parse().expect("a UUID")
}

fn config(resource: ConfigResource, key: &str, value: &str) -> Record {
    Record::Config { resource, key: key.into(), value: Some(value.into()) }
}

fn scram_user(user: &str) -> Record {
    let credential = ScramCredential {
        salt: b"the salt of the hash".to_vec(),
        stored_key: (100..132).collect(),
        server_key: (200..232).collect(),
        iterations: 4096,
    };
    Record::ScramCredential { user: user.into(), mechanism: ScramMechanism::Sha256, credential }
}

/// The records that Kafka wrote too, with the ids of the recording.
fn kafkas_records() -> Vec<Record> {
    let orders = TopicId(uuid("Uu2v4JsHRGWTQmhaIT1e1g"));
    let at = TopicPartition { topic: orders, partition: PartitionIndex(0) };
    let brokers = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
    let [first, second, third] =
        ["NddkyXvcEiLCBN1VK1qD_w", "kV6d2XZWDspGxZKXYWxhcA", "ItHZaKpWw2ANXkdSQcvIIA"]
            .map(|text| DirectoryId(uuid(text)));

    let all = brokers(&[1, 2, 3]);
    let created = PartitionState::created(all.clone(), vec![Some(first), Some(second), Some(third)], all);
    let shrunk = PartitionState { isr: brokers(&[1, 2]), elr: brokers(&[3]), ..created.clone() };
    let moved = PartitionState {
        replicas: brokers(&[2, 1]),
        directories: vec![Some(second), Some(first)],
        leader_epoch: LeaderEpoch(1),
        ..shrunk.clone()
    };

    let broker = BrokerId(3);
    let epoch = BrokerEpoch(12);
    let fencing = |fenced| {
        let fenced = Some(fenced);
        Record::BrokerChange(BrokerChange {
            broker,
            epoch,
            fenced,
            in_controlled_shutdown: None,
            log_dirs: None,
        })
    };
    let plaintext = "PLAINTEXT".to_owned();
    let listener = Listener {
        name: plaintext.clone(),
        host: "127.0.0.1".into(),
        port: 23404,
        security_protocol: plaintext,
    };
    let quota = |kind, value| {
        let entity = QuotaEntity { user: EntityName::Named("alice".into()), client_id: EntityName::Default };
        Record::ClientQuota { entity, kind, value }
    };
    vec![
        Record::FeatureLevel { name: "transaction.version".into(), level: 2 },
        Record::RegisterBroker(RegisterBroker {
            broker,
            epoch,
            incarnation: IncarnationId(uuid("bnK1R9jUQbScK2kcExnxkg")),
            listeners: vec![listener],
            rack: None,
            log_dirs: vec![third],
            fenced: true,
            in_controlled_shutdown: false,
        }),
        fencing(false),
        fencing(true),
        Record::UnregisterBroker { broker, epoch },
        Record::Topic { id: orders, name: "orders".into() },
        Record::PartitionChange(PartitionChange::between(at, &created, &shrunk)),
        Record::PartitionChange(PartitionChange::between(at, &shrunk, &moved)),
        Record::Partition { at, state: created },
        Record::RemoveTopic { id: TopicId(uuid("X66s9t5DQhG8lt26bZlW8g")) },
        Record::ClearElr { topic: Some(orders) },
        config(ConfigResource::ClusterDefault, "min.insync.replicas", "1"),
        config(ConfigResource::Topic(orders), "retention.ms", "1000000"),
        Record::Config { resource: ConfigResource::Topic(orders), key: "retention.ms".into(), value: None },
        config(ConfigResource::Broker(BrokerId(1)), "listener.name.plaintext.ssl.key.password", PASSWORD),
        config(ConfigResource::Broker(BrokerId(1)), "vendor.license", PASSWORD),
        scram_user("alice"),
        Record::RemoveScramCredential { user: "bob".into(), mechanism: ScramMechanism::Sha256 },
        Record::Acl(Acl::allow("User:bob", Operation::Read, ResourceType::Topic, "orders")),
        Record::RemoveAcl(Acl::allow("User:bob", Operation::Read, ResourceType::Topic, "orders")),
        quota(QuotaType::Produce, Some(QuotaValue(1_048_576.0))),
        quota(QuotaType::Request, None),
        Record::ProducerIds { broker: BrokerId(2), epoch: BrokerEpoch(10), next: ProducerId(1000) },
        Record::NoOp,
    ]
}

fn every_kind() -> Vec<Record> {
    let jaas =
        format!("org.apache.kafka.common.security.plain.PlainLoginModule required password=\"{PASSWORD}\";");
    let directories = vec![FormerDirectory { id: DirectoryId(Uuid(7)), was_duplicate: true }];
    let version = DirectoryVersion { id: DirectoryId(Uuid(5)), incarnation: Some(IncarnationId(Uuid(6))) };
    let ours = [
        config(ConfigResource::ClusterDefault, "listener.name.a.plain.sasl.jaas.config", &jaas),
        config(ConfigResource::ClusterDefault, "group/billing/unknown.key", PASSWORD),
        config(ConfigResource::Topic(TopicId(Uuid(9))), "unknown.key", PASSWORD),
        config(ConfigResource::ClusterDefault, "group/a/b/consumer.session.timeout.ms", "50000"),
        Record::Founding(Founding::new(Uuid(7), WallMs(5))),
        Record::FormerDirectories { broker: BrokerId(3), directories },
        Record::BrokerDirectory {
            broker: BrokerId(3),
            directory: BrokerDirectory { version, kind: DirectoryKind::Former, is_verified: true },
        },
        Record::Displacement {
            at: TopicPartition { topic: TopicId(Uuid(9)), partition: PartitionIndex(0) },
            displacement: Displacement {
                replicas: vec![DisplacedReplica { broker: BrokerId(3), left_in: version }],
                ..Displacement::default()
            },
        },
    ];
    kafkas_records().into_iter().chain(ours).collect()
}

/// The SCRAM keys in some records, and [`PASSWORD`]. A salt of a few bytes would be found anywhere.
fn secrets_of(records: &[Record]) -> BTreeSet<Vec<u8>> {
    let mut secrets = BTreeSet::from([PASSWORD.as_bytes().to_vec()]);
    for record in records {
        if let Record::ScramCredential { credential, .. } = record {
            let keys = [&credential.salt, &credential.stored_key, &credential.server_key];
            secrets.extend(keys.into_iter().filter(|key| key.len() >= 12).cloned());
        }
    }
    secrets
}

/// Whether the text has the start of a secret: plain, in base64 at any alignment, in hex or as a list of bytes.
fn reveals(text: &str, secret: &[u8]) -> bool {
    let start = &secret[..12];
    let each = |format: fn(&u8) -> String| start.iter().map(format).collect::<Vec<_>>();
    let mut forms = vec![
        String::from_utf8_lossy(start).into_owned(),
        each(|byte| format!("{byte:02x}")).concat(),
        each(|byte| format!("{byte:02X}")).concat(),
    ];
    for separator in [",", ", "] {
        forms.push(each(u8::to_string).join(separator));
        forms.push(each(|byte| byte.cast_signed().to_string()).join(separator));
    }
    for skipped in 0..3 {
        forms.extend([STANDARD_NO_PAD, URL_SAFE_NO_PAD].map(|base64| base64.encode(&start[skipped..][..9])));
    }
    forms.iter().any(|form| text.contains(form))
}

fn assert_hidden(file: &Path, secrets: &BTreeSet<Vec<u8>>) {
    for form in FORMS {
        let Printed { stdout, stderr, .. } = print(form, file);
        let text = stdout + &stderr;
        assert!(text.contains("ffset") || text.contains("snapshot"), "{form} {}: {text}", file.display());
        assert!(!secrets.iter().any(|secret| reveals(&text, secret)), "{form} {}: {text}", file.display());
    }
}

#[test]
fn the_search_for_secrets_finds_them_in_a_topic() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join(SEGMENT);
    let secret = PASSWORD.as_bytes();
    let hex: String = secret.iter().map(|byte| format!("{byte:02x}")).collect();
    for value in
        [PASSWORD.to_owned(), STANDARD_NO_PAD.encode(format!("x{PASSWORD}")), hex, format!("{secret:?}")]
    {
        let mut batch = BatchBuilder::new();
        batch.push(1, Some(&[0; 4]), Some(value.as_bytes()), &[]);
        fs::write(&file, batch.build(CompressionType::None, None).expect("a batch")).expect("written");
        assert!(reveals(&print("log dump --records", &file).stdout, secret), "{value}");
    }

    let refused = print(DECODER, &file);
    assert!(
        refused.code == Some(1) && refused.stderr.contains("is not part of a metadata log. Only controllers")
    );
}

#[test]
fn every_kind_of_record_is_printed_under_its_name() {
    let is_readable = |number: &u16| {
        let [high, low] = number.to_be_bytes();
        let frame = [high, low, 1, 0, 0, 0, 0];
        !matches!(decode_each(&frame).next(), Some(Err(CodecError::UnknownType { .. })))
    };
    let records = every_kind();
    let kinds: BTreeSet<u16> = records.iter().map(Record::type_number).collect();
    assert_eq!(kinds, (0..=u16::MAX).filter(is_readable).collect(), "`every_kind` lacks a record");

    let controller = Controller::with(&records);
    let items = items(controller.directory.path());
    assert_eq!(items.len(), 2 + records.len());
    for (item, record) in items[2..].iter().zip(&records) {
        let name = item["type"].as_str().expect("a name");
        assert_eq!(name.replace('_', ""), record.type_name().to_uppercase());
    }

    let id = Uuid(7).to_string();
    let endpoints = json!([{"host": "controller", "port": 9093}]);
    let voter = json!({"voterId": 101, "voterDirectoryId": id, "endpoints": endpoints});
    assert_eq!(
        items[0],
        json!({"type": "KRAFT_VOTERS", "version": 0, "data": {"version": 0, "voters": [voter]}})
    );
    assert_eq!(
        items[1],
        json!({"type": "LEADER_CHANGE", "version": 0, "data": {"version": 0, "leaderEpoch": 2}})
    );
    let [.., unnamed, group, founding, former, _directory, _displacement] = &items[..] else {
        panic!("too few records")
    };
    assert!(unnamed["data"]["resourceName"].is_null() && unnamed["data"]["topicId"] == Uuid(9).to_string());
    let key = "consumer.session.timeout.ms";
    assert_eq!(
        group["data"],
        json!({"resourceType": 32, "resourceName": "a/b", "name": key, "value": "50000"})
    );
    assert_eq!(founding["data"], json!({"foundingId": id, "timestamp": 5}));
    assert_eq!(
        former["data"],
        json!({"brokerId": 3, "directories": [{"directoryId": id, "wasDuplicate": true}]})
    );

    for form in ["log dump", DECODER, PAYLOAD_ONLY] {
        let text = print(form, &controller.segment()).stdout;
        let lines: Vec<Value> =
            payloads(&text).iter().map(|line| serde_json::from_str(line).expect("JSON")).collect();
        assert_eq!(lines, items[2..], "{form}");
    }
}

/// Applies the differences of docs/reference/differences.md to the payloads in the output of either tool.
fn without_differences(output: &str) -> BTreeSet<String> {
    let differences = [
        // Only in Kafka.
        (r#""isMigratingZkBroker":false,|"features":\[[^]]*\],|"id":"[^"]*","#, ""),
        ("(REMOVE_ACCESS_CONTROL_ENTRY_RECORD).*", "$1"),
        (r#""(salt|storedKey|serverKey)":"[^"]*""#, r#""$1":"[hidden]""#),
        (r#""hunter\d""#, r#""[hidden]""#),
        // Only here.
        (r#"(PARTITION_CHANGE_RECORD.*),"leaderEpoch":\d+,"partitionEpoch":\d+"#, "$1"),
        (r#",("topicName":("orders"|null))\}"#, "}"),
        (r#"((CONFIG|CLEAR_ELR)_RECORD.*),"topicId":"[^"]*""#, "$1"),
    ];
    let mut text = payloads(output).join("\n");
    for (pattern, replacement) in differences {
        text = Regex::new(pattern).expect("a pattern").replace_all(&text, replacement).into_owned();
    }
    text.lines().map(str::to_owned).collect()
}

/// The kinds of lines in an output, without their numbers, paths and JSON.
fn shapes(text: &str) -> BTreeSet<String> {
    let varying = Regex::new(r"-?\d+|\{.*|true|false").expect("a pattern");
    let lines = text.lines().filter(|line| !line.starts_with("$ ") && !line.starts_with("Dumping "));
    lines.map(|line| varying.replace_all(line, "_").into_owned()).collect()
}

#[test]
fn a_log_is_printed_as_kafka_prints_it() {
    let records = kafkas_records();
    let controller = Controller::with(&records);
    for (form, recording) in [(DECODER, "log.txt"), (PAYLOAD_ONLY, "log-skip-record-metadata.txt")] {
        let kafka = recorded(recording);
        let expected = without_differences(&kafka);
        let ours = print(form, &controller.segment());
        assert_eq!((ours.code, payloads(&ours.stdout).len()), (Some(0), records.len()));
        for payload in without_differences(&ours.stdout) {
            assert!(expected.contains(&payload), "{payload}");
        }

        // Kafka's static quorum stores no voters.
        let mut lines = shapes(&ours.stdout);
        lines.retain(|line| !line.ends_with("headerKeys: [] KRaftVoters _"));
        assert_eq!(lines, shapes(&kafka));
    }
}

#[test]
fn a_snapshot_is_printed_as_kafka_prints_it_but_without_batches() {
    let orders = TopicId(uuid("Uu2v4JsHRGWTQmhaIT1e1g"));
    let records = [
        Record::Topic { id: orders, name: "orders".into() },
        config(ConfigResource::Topic(orders), "min.insync.replicas", "3"),
        Record::ProducerIds { broker: BrokerId(0), epoch: BrokerEpoch(0), next: ProducerId(1000) },
        scram_user("alice"),
    ];
    let mut controller = Controller::with(&[]);
    let snapshot = controller.snapshot(&encode_records(&records));
    for (form, recording) in [(DECODER, "snapshot.txt"), (PAYLOAD_ONLY, "snapshot-skip-record-metadata.txt")]
    {
        let kafka = recorded(recording);
        let expected = without_differences(&kafka);
        let ours = print(form, &snapshot).stdout;
        assert_eq!(payloads(&ours).len(), records.len());
        assert!(without_differences(&ours).is_subset(&expected), "{ours}");
        assert!(ours.contains("\nSnapshot end offset: 2, epoch: 2\n"), "{ours}");
    }
    let kafka = shapes(&recorded("snapshot-skip-record-metadata.txt"));
    assert!(shapes(&print(PAYLOAD_ONLY, &snapshot).stdout).is_subset(&kafka));

    let object = &objects(&snapshot)[0];
    assert!(object["kind"] == "metadata-snapshot" && object["endOffset"] == 2 && object["committed"] == true);
}

/// The records in the files of a metadata log.
fn stored_records(snapshots: &[PathBuf], segments: &[PathBuf]) -> Vec<Record> {
    let mut encoded: Vec<_> = snapshots
        .iter()
        .map(|file| SnapshotFile::read(&OsDisk::BY_PATH, file).expect("a snapshot").records)
        .collect();
    for segment in segments {
        let mut reader = SegmentReader::open(&OsDisk::BY_PATH, segment).expect("a segment");
        while let Some(batch) = reader.next_batch().expect("read") {
            if let Payload::Command(records) = decode_entry(&batch.bytes).expect("an entry").payload {
                encoded.push(records);
            }
        }
    }
    encoded.iter().flat_map(|bytes| decode_each(bytes)).map(|record| record.expect("a record")).collect()
}

#[test]
fn the_metadata_of_each_release_is_printed_without_its_secrets() {
    let archives = files_in(&tests_dir().join("upgrade"), ".tar.gz");
    for version in 1..=9 {
        assert!(archives.iter().any(|archive| archive.ends_with(format!("format-{version}-killed.tar.gz"))));
    }

    let mut with_keys = 0;
    for archive in archives {
        let data = tempfile::tempdir().expect("a directory");
        let tar = Command::new("tar").arg("-xzf").arg(&archive).arg("-C").arg(data.path()).status();
        assert!(tar.expect("tar runs").success());
        let controller = files_in(data.path(), "").into_iter().find(|node| node.join(LOG_DIR).is_dir());
        let controller = controller.expect("a controller");
        let snapshots = files_in(&controller.join(LOG_DIR), ".checkpoint");
        let segments = files_in(&controller.join(LOG_DIR), ".log");
        let records = stored_records(&snapshots, &segments);

        let items = items(&controller);
        let name = archive.display();
        let kinds =
            items.iter().map(|item| item["type"].as_str().unwrap_or_else(|| panic!("{name}: {item}")));
        let printed: Vec<_> =
            kinds.filter(|kind| kind.ends_with("_RECORD")).map(|kind| kind.replace('_', "")).collect();
        let stored: Vec<_> = records.iter().map(|record| record.type_name().to_uppercase()).collect();
        assert!(!stored.is_empty() && printed == stored, "{name}");

        // Only a topic that was removed before the snapshot can have lost its name.
        let removals = items.iter().filter(|item| item["type"] == "REMOVE_TOPIC_RECORD");
        let removed: Vec<&Value> = removals.map(|item| &item["data"]["topicId"]).collect();
        for data in items.iter().map(|item| &item["data"]).filter(|data| data["partitionId"].is_i64()) {
            assert!(data["topicName"].is_string() || removed.contains(&&data["topicId"]), "{name}: {data}");
        }

        let secrets = secrets_of(&records);
        if secrets.len() > 1 {
            with_keys += 1;
            let files = snapshots.iter().chain(&segments);
            files
                .filter(|file| fs::metadata(file).is_ok_and(|file| file.len() > 0))
                .for_each(|file| assert_hidden(file, &secrets));
        }
    }
    assert!(with_keys >= 12, "formats 4 to 9 have a SCRAM user, but only {with_keys} archives had keys");
}

#[test]
fn secrets_are_hidden_in_a_log_a_snapshot_and_their_copies() {
    let records = every_kind();
    let mut controller = Controller::with(&records);
    let snapshot = controller.snapshot(&encode_records(&records));
    let elsewhere = tempfile::tempdir().expect("a directory");
    for (file, name) in [(controller.segment(), SEGMENT), (snapshot, "copy.checkpoint")] {
        assert!(reveals(&String::from_utf8_lossy(&fs::read(&file).expect("read")), PASSWORD.as_bytes()));
        let copy = elsewhere.path().join(name);
        fs::copy(&file, &copy).expect("copied");
        assert_hidden(&file, &secrets_of(&records));
        assert_hidden(&copy, &secrets_of(&records));
        assert_eq!(items(&copy), items(&file));
    }
}

#[test]
fn damaged_entries_are_reported_and_stay_hidden() {
    let records = [config(ConfigResource::ClusterDefault, "ssl.key.password", PASSWORD), scram_user("alice")];
    let controller = Controller::with(&records);
    let intact = fs::read(controller.segment()).expect("read");
    let position = objects(&controller.segment())[2]["position"].as_u64().expect("a position") as usize;
    let (start, entry) = intact.split_at(position);

    // One copy of the entry for each byte, except the length and the magic, which end the segment.
    let mut damaged = start.to_vec();
    for index in (0..entry.len()).filter(|index| !matches!(index, 8..12 | 16)) {
        for bits in [0x01, 0x40, 0xff] {
            let mut copy = entry.to_vec();
            copy[index] ^= bits;
            damaged.extend(copy);
        }
    }
    // A wrong key length moves the password into the key.
    let mut moved = BatchBuilder::new();
    moved.push(1, Some(PASSWORD.as_bytes()), Some(b"x"), &[]);
    let mut moved = moved.build(CompressionType::None, None).expect("a batch").to_vec();
    moved[17] ^= 1;
    damaged.extend(moved);
    damaged.extend(&entry[..entry.len() - 1]);

    let elsewhere = tempfile::tempdir().expect("a directory");
    for file in [controller.segment(), elsewhere.path().join(SEGMENT)] {
        fs::write(&file, &damaged).expect("written");
        assert_hidden(&file, &secrets_of(&records));

        let printed = print("log dump", &file);
        assert!(printed.stdout.contains("payload: Error at 2, skipping. the entry is damaged: "));
        assert!(printed.stderr.contains(&format!("Found {} invalid bytes at the end", entry.len() - 1)));
        for batch in objects(&file).iter().filter(|batch| batch["isvalid"] == false) {
            assert!(batch["metadata"][0]["error"].is_string() && batch["metadata"][1].is_null(), "{batch}");
        }
    }
}

/// What the tools print of a segment, as text and as JSON. A process for each flipped bit would take minutes.
fn printed_in_process(file: &Path) -> String {
    let mut out = Vec::new();
    let each = |batch| {
        out.extend(batch_text(&batch, RecordText::All).bytes());
        serde_json::to_writer(&mut out, &batch).expect("JSON");
    };
    dump_segment(file, true, each).expect("dumped");
    if !holds_metadata(file).expect("read") {
        let mut reader = SalvageReader::open(&OsDisk::BY_PATH, file).expect("opened");
        while let Some(part) = reader.next_part().expect("read") {
            if let Salvaged::Intact(batch) | Salvaged::Damaged(batch) = part {
                let batch = BatchDump::of(batch.position, &batch.header, &batch.bytes, true);
                out.extend(batch_text(&batch, RecordText::All).bytes());
            }
        }
    }
    if let Some(mut segment) = MetadataSegment::open(file).expect("opened") {
        while let Some(entry) = segment.next_entry().expect("read") {
            entry.write_text(&mut out, RecordLine::WithCommit).expect("written");
            serde_json::to_writer(&mut out, &entry).expect("JSON");
        }
    }
    String::from_utf8(out).expect("UTF-8")
}

/// A batch of one record in a leader epoch.
fn batch_of(epoch: i32, key: Option<&[u8]>, value: &[u8]) -> Vec<u8> {
    let mut batch = BatchBuilder::new();
    batch.push(1, key, Some(value), &[]);
    let mut batch = batch.build(CompressionType::None, None).expect("a batch").to_vec();
    batch[12..16].copy_from_slice(&epoch.to_be_bytes());
    batch
}

#[test]
fn no_flipped_byte_reveals_the_secrets_of_a_copied_segment() {
    let records = [config(ConfigResource::ClusterDefault, "ssl.key.password", PASSWORD), scram_user("alice")];
    let secrets = secrets_of(&records);
    let several = fs::read(Controller::with(&records).segment()).expect("read");
    let mut segments = vec![several.clone()];
    for records in [&records[..], &records[..1], &records[1..]] {
        let payload = Payload::Command(encode_records(records));
        let value = [&[payload.kind()][..], &payload.content()].concat();
        // Entries of format version 1 have no key.
        segments.extend([batch_of(2, Some(&2_i32.to_be_bytes()), &value), batch_of(2, None, &value)]);
    }

    let elsewhere = tempfile::tempdir().expect("a directory");
    let file = elsewhere.path().join(SEGMENT);
    for (number, intact) in segments.iter().enumerate() {
        for index in 0..intact.len() {
            for bits in [0x01, 0x02, 0x08, 0x80, 0xff] {
                let mut damaged = intact.clone();
                damaged[index] ^= bits;
                fs::write(&file, damaged).expect("written");
                let text = printed_in_process(&file);
                let is_hidden = !secrets.iter().any(|secret| reveals(&text, secret));
                assert!(is_hidden, "segment {number}, byte {index} ^ {bits:#x}: {text}");
            }
        }
    }

    for (mut damaged, index) in [(several, 15), (segments[1].clone(), 15), (segments[1].clone(), 70)] {
        damaged[index] ^= 1;
        fs::write(&file, damaged).expect("written");
        assert_hidden(&file, &secrets);
    }
}

#[test]
fn reading_past_damage_reveals_no_secret() {
    let records = [config(ConfigResource::ClusterDefault, "ssl.key.password", PASSWORD), scram_user("alice")];
    let segment = fs::read(Controller::with(&records).segment()).expect("read");
    let elsewhere = tempfile::tempdir().expect("a directory");
    for name in [SEGMENT, "00000000000000000000.0.torn"] {
        let file = elsewhere.path().join(name);
        fs::write(&file, &segment[20..]).expect("written");

        let dump = print("log dump --records", &file).stdout;
        assert!(
            dump.contains("| offset: ") && !secrets_of(&records).iter().any(|secret| reveals(&dump, secret)),
            "{dump}"
        );
        let export = print("log dump --export", &file);
        assert_eq!((export.code, &*export.stdout), (Some(2), ""), "{}", export.stderr);
    }
}

#[test]
fn a_topic_is_printed_even_if_it_is_damaged_or_resembles_entries() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join(SEGMENT);
    let term = 2_i32.to_be_bytes();
    let order = batch_of(2, None, b"an order.");
    let mut damaged = order.clone();
    damaged[17] ^= 1;
    let entry = batch_of(2, Some(&term), &[&[2][..], &encode_records(&[Record::NoOp])].concat());
    for bytes in [
        batch_of(2, Some(&term), b"an order."),
        [&damaged[..], &order].concat(),
        [&entry[..], &order, &order].concat(),
        damaged,
    ] {
        fs::write(&file, bytes).expect("written");
        let text = print("log dump --records", &file).stdout;
        assert!(text.contains("payload: an order."), "{text}");
    }
}

#[test]
fn the_user_information_of_a_url_is_hidden() {
    let key = "listener.name.plaintext.sasl.oauthbearer.jwks.endpoint.url";
    for (url, shown) in [
        (format!("https://u:{PASSWORD}@host/keys"), "https://[hidden]@host/keys"),
        (format!("https://{PASSWORD}@host"), "https://[hidden]@host"),
        (format!("https://u:a@/#,://{PASSWORD}@host"), "https://[hidden]@host"),
        (format!("https://u:{PASSWORD}@a,https://u:{PASSWORD}@b"), "https://[hidden]@b"),
        ("https://host:8443/keys".to_owned(), "https://host:8443/keys"),
    ] {
        let records = [config(ConfigResource::Broker(BrokerId(1)), key, &url)];
        let mut controller = Controller::with(&records);
        let snapshot = controller.snapshot(&encode_records(&records));
        for file in [controller.segment(), snapshot] {
            assert_eq!(items(&file).last().expect("a record")["data"]["value"], shown);
            assert!(!reveals(&print(DECODER, &file).stdout, PASSWORD.as_bytes()));
        }
    }
}

#[test]
fn a_segment_that_was_copied_in_is_not_called_committed() {
    let founding = |id| Founding::new(Uuid(id), WallMs(5));
    let founded = |id| Controller::with(&[Record::Founding(founding(id))]);
    let mut controller = founded(7);
    let payload = || Payload::Command(encode_records(&[Record::NoOp]));
    let append = |log: &mut MetadataLog, term| {
        let entry = Entry { offset: MetadataOffset(3), term: Term(term), payload: payload() };
        log.append(&[entry], WallMs(1)).and_then(|()| log.sync()).expect("appended");
    };
    append(&mut controller.log, 2);
    let saved = fs::read(controller.segment()).expect("read");
    controller.log.truncate(MetadataOffset(3), WallMs(1)).expect("truncated");
    append(&mut controller.log, 3);
    let own = fs::read(controller.segment()).expect("read");

    let vote = json!({"term": 3, "voted": false, "voters_offset": 0, "checksum": 0});
    let slot = json!({
        "version": 1, "sequence": 1, "cluster_id": "cluster", "node_id": 101, "directory_id": 7, "voter_id": 7,
        "synced_end": 4, "committed_end": 4, "founding": founding(7), "vote": vote, "formatting": false,
    })
    .to_string();
    let line = format!("{:08x} {slot}\n", crc32fast::hash(slot.as_bytes()));
    fs::write(controller.directory.path().join("quorum-checkpoint"), line).expect("written");

    let log_dir = controller.directory.path().join(LOG_DIR);
    let assert_committed = |name: &str, bytes: &[u8], expected: &[bool], warning: &str| {
        let file = log_dir.join(name);
        fs::write(&file, bytes).expect("written");
        let stderr = print("log dump", &file).stderr;
        assert!(stderr.contains(warning) && stderr.is_empty() == warning.is_empty(), "{stderr}");
        assert_eq!(Vec::from_iter(objects(&file).iter().map(|batch| batch["committed"] == true)), expected);
    };
    let foreign = fs::read(founded(8).segment()).expect("read");
    let mut damaged = own.clone();
    damaged[15] ^= 2;
    assert_committed(SEGMENT, &saved, &[true, true, true, false], "confirms the terms from offset 3 on");
    assert_committed(SEGMENT, &foreign, &[false; 3], "is from another cluster");
    assert_committed(SEGMENT, &damaged, &[false, true, true, true], "offset 0 is damaged");
    assert_committed(SEGMENT, &own, &[true; 4], "");

    // A snapshot drops the first terms from leader-epoch-checkpoint.
    controller.snapshot(&[]);
    assert_committed(SEGMENT, &own, &[true; 4], "");
    assert_committed(SEGMENT, &saved, &[true, true, true, false], "confirms the terms from offset 3 on");
    for name in ["backup.log", "0.log"] {
        assert_committed(name, &saved, &[false; 4], "its name is not an offset");
    }
    fs::remove_file(log_dir.join("leader-epoch-checkpoint")).expect("removed");
    assert_committed(SEGMENT, &own, &[false; 4], "leader-epoch-checkpoint: no such file");
}

#[test]
fn records_of_a_newer_release_are_named_and_skipped() {
    let secret = encode_records(&[config(ConfigResource::ClusterDefault, "ssl.key.password", PASSWORD)]);
    let changed = |index: usize, byte| {
        let mut record = secret.to_vec();
        record[index] = byte;
        record
    };
    let no_op = encode_records(&[Record::NoOp]).to_vec();
    let records = [changed(0, 9), changed(2, 7), changed(1, 2), no_op, changed(3, 0xff)].concat();
    let mut controller = Controller::with_payloads([Payload::Command(records.clone().into())]);
    let snapshot = controller.snapshot(&records);

    let expected =
        ["written by a newer one", "has version 7", "is damaged", "NO_OP_RECORD", "end inside the record"];
    for file in [controller.segment(), snapshot] {
        assert_hidden(&file, &secrets_of(&[]));
        let text = print(DECODER, &file).stdout;
        assert_eq!(payloads(&text).len(), expected.len(), "{text}");
        assert!(payloads(&text).iter().zip(expected).all(|(line, part)| line.contains(part)), "{text}");
    }
}

#[test]
fn a_snapshot_that_cannot_be_read_says_why() {
    let mut controller = Controller::with(&[]);
    let snapshot = controller.snapshot(&encode_records(&every_kind()));
    let intact = fs::read(&snapshot).expect("read");
    let mut newer = intact[..intact.len() - 4].to_vec();
    newer[7] += 1;
    newer.extend(crc32fast::hash(&newer).to_be_bytes());

    let assert_refused = |file: &Path, why: &str| {
        for form in ["log dump", DECODER] {
            let Printed { code, stdout, stderr } = print(form, file);
            assert!(
                code == Some(1) && stderr.contains(why) && payloads(&stdout).is_empty(),
                "{form}: {stderr}"
            );
        }
    };
    for (bytes, why) in [
        (&intact[..10], "is truncated"),
        (&intact[..intact.len() - 1], "does not match its checksum"),
        (&newer[..], "not a metadata snapshot that this version reads"),
    ] {
        fs::write(&snapshot, bytes).expect("written");
        assert_refused(&snapshot, why);
    }
    fs::File::create(&snapshot).and_then(|file| file.set_len(2 << 30)).expect("a sparse file");
    assert_refused(&snapshot, "a metadata snapshot has at most");

    let kafkas = tests_dir().join("oracle/disk/clean").join(LOG_DIR);
    for file in [kafkas.join(SEGMENT), files_in(&kafkas, ".checkpoint").remove(0)] {
        assert_refused(&file, "belongs to the metadata log of Apache Kafka");
    }
}

#[test]
fn user_text_cannot_control_the_terminal() {
    let text = "a\x1b[2J\u{9b}\x7f\u{202e}\r\n| offset: 9\t\"\\中";
    let id = TopicId(Uuid(9));
    let entity = QuotaEntity { user: EntityName::Absent, client_id: EntityName::Named(text.into()) };
    let records = [
        Record::Topic { id, name: text.into() },
        config(ConfigResource::Topic(id), "cleanup.policy", text),
        Record::Acl(Acl::allow(text, Operation::Read, ResourceType::Group, text)),
        Record::ClientQuota { entity, kind: QuotaType::Fetch, value: Some(QuotaValue(f64::NAN)) },
        scram_user(text),
    ];
    let mut controller = Controller::with(&records);
    let snapshot = controller.snapshot(&encode_records(&records));
    for file in [controller.segment(), snapshot] {
        for form in FORMS {
            let printed = print(form, &file).stdout;
            let is_control = |c: char| (c.is_control() && c != '\n') || c == '\u{202e}';
            assert!(
                !printed.contains(is_control) && !printed.contains("\n| offset: 9"),
                "{form}: {printed:?}"
            );
        }
        let line: Value = serde_json::from_str(payloads(&print(DECODER, &file).stdout)[1]).expect("JSON");
        assert!(line["data"]["resourceName"] == text && line["data"]["value"] == text, "{line}");
        assert!(items(&file).contains(&line));
    }
}

#[test]
fn an_entry_counts_as_committed_only_below_the_stored_commit_offset() {
    let data = tempfile::tempdir().expect("a directory");
    let archive = tests_dir().join("upgrade/release-0.4.0-stopped.tar.gz");
    assert!(
        Command::new("tar")
            .arg("-xzf")
            .arg(archive)
            .arg("-C")
            .arg(data.path())
            .status()
            .expect("tar")
            .success()
    );
    let stored = fs::read_to_string(data.path().join("controller-101/quorum-checkpoint")).expect("read");
    let (_, slot) = stored.lines().next().and_then(|line| line.split_once(' ')).expect("a slot");
    let commit_offset = Regex::new(r#""committed_end":\d+"#).expect("a pattern");

    let controller = Controller::with(&[Record::NoOp]);
    let checkpoint = controller.directory.path().join("quorum-checkpoint");
    let assert_committed = |expected: Value, warning: &str| {
        let batches = objects(controller.directory.path());
        assert_eq!(Value::from_iter(batches.iter().map(|batch| batch["committed"].clone())), expected);
        for form in ["log dump", DECODER] {
            let stderr = print(form, &controller.segment()).stderr;
            assert!(stderr.contains(warning) && stderr.is_empty() == warning.is_empty(), "{form}: {stderr}");
        }
    };
    assert_committed(json!([null, null, null]), "The files cannot tell which entries are committed");
    fs::write(&checkpoint, "damaged").expect("written");
    assert_committed(json!([null, null, null]), "no slot matches its checksum");
    for (end, expected, warning) in [
        (None, json!([null, null, null]), "has a commit offset"),
        (Some(2), json!([true, true, null]), "has not seen the entries from offset 2 on committed"),
        (Some(3), json!([true, true, true]), ""),
    ] {
        let line = commit_offset.replace(slot, format!(r#""committed_end":{}"#, json!(end)));
        fs::write(&checkpoint, format!("{:08x} {line}\n", crc32fast::hash(line.as_bytes())))
            .expect("written");
        assert_committed(expected, warning);
    }

    // No checksum covers an entry's offset.
    let mut bytes = fs::read(controller.segment()).expect("read");
    let position = objects(&controller.segment())[2]["position"].as_u64().expect("a position") as usize;
    bytes[position + 7] = 0;
    fs::write(controller.segment(), bytes).expect("written");
    assert_committed(json!([true, true, null]), "offset 2 is missing or has a damaged offset");
}

#[test]
fn a_name_is_found_in_the_snapshot_and_released_fields_stay() {
    let id = TopicId(Uuid(9));
    let mut controller = Controller::with(&[Record::RemoveTopic { id }]);
    assert!(items(&controller.segment())[2]["data"]["topicName"].is_null());
    controller.snapshot(&encode_records(&[Record::Topic { id, name: "orders".into() }]));
    assert_eq!(items(&controller.segment())[2]["data"]["topicName"], "orders");

    let printed = print("log dump --json --records", &controller.segment()).stdout;
    let batch: Value = serde_json::from_str(printed.lines().last().expect("a batch")).expect("JSON");
    assert!(batch["baseOffset"] == 2 && batch["partitionLeaderEpoch"] == 2 && batch["isvalid"] == true);
    assert!(
        batch["records"][0]["payload"] == "[hidden]" && batch["records"][0]["key"] == "\0\0\0\x02",
        "{batch}"
    );
    assert!(objects(&controller.segment())[2]["records"].is_null());
}

#[test]
fn looking_in_the_wrong_place_leads_to_the_log() {
    let data = tempfile::tempdir().expect("a directory");
    let controller = data.path().join("controller-102");
    let broker = data.path().join("broker-1");
    fs::create_dir_all(controller.join(LOG_DIR)).and_then(|()| fs::create_dir(&broker)).expect("created");

    let cluster = print("log dump", data.path());
    assert!(cluster.code == Some(2) && cluster.stderr.contains(&format!("one of: {}", controller.display())));
    let segment = broker.join(LOG_DIR).join(SEGMENT);
    for (form, path, code) in [
        ("log dump", &broker, 2),
        ("log dump", &broker.join(LOG_DIR), 3),
        ("log dump", &segment, 3),
        (DECODER, &segment, 1),
    ] {
        let printed = print(form, path);
        assert_eq!(printed.code, Some(code), "{form} {}", path.display());
        assert!(
            printed.stderr.contains("`minikafka log dump minikafka-data/controller-101`"),
            "{}",
            printed.stderr
        );
    }
}
