use super::*;
use crate::container::sources::PROTOCOL_MAP;

fn completed(env: &[(&str, &str)], file: Option<&str>) -> Settings {
    let env = env.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    let settings = complete(&env, file, "box", Path::new("/nonexistent")).expect("complete");
    let derived = &settings.properties[file.map_or(0, str::len)..];
    assert!(derived.lines().filter(|it| it.starts_with("listeners=")).count() <= 1, "{derived}");
    settings
}

/// Returns the effective value, which is the last one.
fn line<'a>(settings: &'a Settings, key: &str) -> Option<&'a str> {
    settings.properties.lines().rev().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}

#[test]
fn the_default_is_one_combined_node() {
    let settings = completed(&[], None);
    assert_eq!(settings.role, Role::Node);
    assert_eq!(line(&settings, "listeners"), Some("PLAINTEXT://:9092,CONTROLLER://:9093"));
    assert_eq!(line(&settings, "advertised.listeners"), Some("PLAINTEXT://localhost:9092"));
    assert_eq!(line(&settings, "controller.quorum.voters"), Some("1@localhost:9093"));
    assert_eq!(line(&settings, "minikafka.cluster.id"), Some(CLUSTER_ID));
    assert_eq!(line(&settings, "log.dirs"), Some(DATA));
    assert!(settings.warnings.is_empty());
}

#[test]
fn a_secured_single_node_derives_a_controller_on_loopback() {
    let controller = |more: &[(&str, &str)]| {
        let secured = [("KAFKA_ADVERTISED_LISTENERS", "SASL_PLAINTEXT://kafka:9092")];
        let settings = completed(&[&secured, more].concat(), None);
        let listener = line(&settings, "listeners").and_then(|all| all.rsplit(',').next());
        [listener, line(&settings, VOTERS)].map(|value| value.unwrap_or("as given").to_owned())
    };
    const VOTERS_VARIABLE: &str = "KAFKA_CONTROLLER_QUORUM_VOTERS";
    assert_eq!(controller(&[]), ["CONTROLLER://localhost:9093", "1@localhost:9093"]);
    assert_eq!(controller(&[(VOTERS_VARIABLE, "1@kafka:7")]), ["CONTROLLER://localhost:7", "1@localhost:7"]);
    for named in [("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", "kafka:9093"), (VOTERS_VARIABLE, "1@a:9093,")]
    {
        assert_eq!(controller(&[named]), ["CONTROLLER://localhost:9093", "1@localhost:9093"], "{named:?}");
    }

    // Other nodes need the controller if there are several voters, or if the user has listed its listener.
    assert_eq!(controller(&[(VOTERS_VARIABLE, "1@a:7,2@b:7,3@c:7")]), ["CONTROLLER://:7", "as given"]);
    let listed = ("KAFKA_LISTENERS", "SASL_PLAINTEXT://:9092,CONTROLLER://:7");
    assert_eq!(controller(&[listed, (VOTERS_VARIABLE, "1@kafka:7")]), ["as given", "as given"]);
}

#[test]
fn only_missing_settings_are_derived() {
    let settings = completed(
        &[
            ("KAFKA_PROCESS_ROLES", "broker"),
            ("KAFKA_BROKER_ID", "3"),
            ("KAFKA_ADVERTISED_LISTENERS", "INSIDE://kafka3:19092,HOST://127.0.0.1:9096"),
            ("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", "101@controller1:9093"),
            ("CLUSTER_ID", "c"),
            ("KAFKA_HEAP_OPTS", "-Xmx1g"),
            ("KAFKA_RACK", " "),
        ],
        None,
    );
    assert_eq!(settings.role, Role::Broker);
    assert_eq!(line(&settings, "node.id"), Some("3"));
    assert_eq!(line(&settings, "listeners"), Some("INSIDE://:19092,HOST://:9096"));
    assert_eq!(line(&settings, "inter.broker.listener.name"), Some("INSIDE"));
    assert_eq!(
        line(&settings, "listener.security.protocol.map"),
        Some("CONTROLLER:PLAINTEXT,HOST:PLAINTEXT,INSIDE:PLAINTEXT")
    );
    assert_eq!(line(&settings, "minikafka.cluster.id"), Some("c"));
    for key in ["process.roles", "advertised.listeners", "controller.quorum.voters"] {
        assert_eq!(line(&settings, key), None, "{key}");
    }
    assert_eq!(settings.warnings.len(), 1);
    assert!(settings.warnings[0].ends_with("image: KAFKA_HEAP_OPTS"), "{:?}", settings.warnings);
    for name in ["KAFKA_HEAP_OPTS", "KAFKA_BROKER_ID", "KAFKA_RACK", "CLUSTER_ID"] {
        assert!(settings.consumed_variables.contains(&name.to_owned()), "{name}");
    }
}

#[test]
fn a_mounted_file_overrides_only_the_defaults() {
    let file = "process.roles=controller\nnode.id = 101\nlisteners=C://:1\ncontroller.listener.names=C\n";
    let settings = completed(&[("KAFKA_NODE_ID", "102")], Some(file));
    assert_eq!(settings.role, Role::Controller);
    assert!(settings.properties.starts_with(file), "its lines keep their numbers");
    assert_eq!(settings.properties.matches("node.id").count(), 1);
    assert_eq!(line(&settings, "listener.security.protocol.map"), Some("C:PLAINTEXT"));
    assert_eq!(line(&settings, "advertised.listeners"), None);
}

#[test]
fn a_controller_advertises_nothing_and_listens_on_its_own_name() {
    let env = [("KAFKA_PROCESS_ROLES", "controller"), ("KAFKA_CONTROLLER_LISTENER_NAMES", "QUORUM")];
    let settings = completed(&env, None);
    assert_eq!(line(&settings, "listeners"), Some("QUORUM://:9093"));
    assert_eq!(line(&settings, "advertised.listeners"), None);
    assert_eq!(line(&settings, "inter.broker.listener.name"), None);
    assert_eq!(line(&settings, "controller.quorum.voters"), None);
}

#[test]
fn a_listener_without_a_host_is_advertised_by_the_name_of_the_container() {
    const BOTH: &str = "PLAINTEXT://:9092,CONTROLLER://:9093";
    const THREE: &str = "1@a:9093,2@b:9093,3@c:9093";
    for (env, file, wanted) in [
        // Bitnami's compose files.
        (
            vec![("KAFKA_CFG_LISTENERS", BOTH), ("KAFKA_CFG_ADVERTISED_LISTENERS", "PLAINTEXT://:9092")],
            None,
            Some("PLAINTEXT://box:9092"),
        ),
        (vec![("KAFKA_LISTENERS", BOTH)], None, Some("PLAINTEXT://box:9092")),
        (vec![], Some("listeners=PLAINTEXT://:9092,controller://:9093"), Some("PLAINTEXT://box:9092")),
        (vec![], Some("advertised.listeners=A\\://:1,B://h:2"), Some("A://box:1,B://h:2")),
        (vec![("KAFKA_LISTENERS", "PLAINTEXT://10.0.0.1:9092,CONTROLLER://:9093")], None, None),
        // A node of a larger cluster, with no listeners configured.
        (vec![("KAFKA_CONTROLLER_QUORUM_VOTERS", THREE)], None, Some("PLAINTEXT://box:9092")),
        (vec![("KAFKA_PROCESS_ROLES", "broker")], None, Some("PLAINTEXT://box:9092")),
    ] {
        let settings = completed(&env, file);
        let found = settings.properties.lines().skip_while(|line| !line.starts_with('#'));
        let found = found.filter_map(|line| line.strip_prefix("advertised.listeners=")).next();
        assert_eq!(found, wanted, "{env:?} {file:?}");
        for name in ["KAFKA_ADVERTISED_LISTENERS", "KAFKA_CFG_ADVERTISED_LISTENERS"] {
            let stays_out = settings.consumed_variables.contains(&name.to_owned());
            let is_set = env.iter().any(|(set, _)| *set == name);
            assert!(!is_set || stays_out == wanted.is_some(), "{name} is stronger than the file: {env:?}");
        }
    }
}

#[test]
fn the_only_bootstrap_server_is_the_only_controller() {
    // Kafka 4's config/server.properties.
    let stock = "process.roles=broker,controller\nnode.id=1\n\
            controller.quorum.bootstrap.servers=localhost:9093\n\
            listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ninter.broker.listener.name=PLAINTEXT\n\
            advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
            controller.listener.names=CONTROLLER\n\
            listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,\
            SASL_PLAINTEXT:SASL_PLAINTEXT\n";
    let settings = completed(&[], Some(stock));
    assert_eq!(line(&settings, VOTERS), Some("1@localhost:9093"));
    assert!(settings.warnings.is_empty());
    const NAME: &str = "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS";
    for (roles, servers, wanted, warnings) in [
        ("broker,controller", "box:9093", Some("7@box:9093"), 0),
        // The name could be this container's service or another node.
        ("controller", "kafka:9093", Some("7@kafka:9093"), 1),
        ("controller", "a:9093,b:9093", None, 0),
        ("broker", "a:9093", None, 0),
    ] {
        let env = [("KAFKA_PROCESS_ROLES", roles), ("KAFKA_NODE_ID", "7"), (NAME, servers)];
        let settings = completed(&env, None);
        assert_eq!(line(&settings, VOTERS), wanted, "{servers}");
        assert_eq!(settings.warnings.len(), warnings, "{:?}", settings.warnings);
    }
}

#[test]
fn a_dynamic_quorum_is_refused_with_the_voters_to_set() {
    const FORMAT: &str = "STORAGE_FORMAT_ARGS";
    const SERVERS: &str = "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS";
    const LISTED: &str = "1@a:9093:JEXY6aqzQY-32P5TStzaFg,2@[::1]:9093:MvDxzVmcRsaTz33bUuRU6A";
    const ADVICE: &str = "KAFKA_CONTROLLER_QUORUM_VOTERS: 1@a:9093,2@[::1]:9093\n";
    let root = tempfile::tempdir().expect("a directory");
    let data = root.path().join("data");
    let attempt = |variables: &[(&str, &str)]| {
        let common = [(SERVERS, "a:9093,[::1]:9093"), ("KAFKA_LOG_DIRS", data.to_str().expect("text"))];
        let env = common.iter().chain(variables).map(|(name, value)| (name.to_string(), value.to_string()));
        complete(&env.collect(), None, "box", root.path()).map(|it| line(&it, VOTERS).map(str::to_owned))
    };
    let flags = format!("--initial-controllers {LISTED}");

    for (variable, value, advice) in [
        (FORMAT, flags.as_str(), ADVICE),
        (FORMAT, &format!("--ignore-formatted -I='{LISTED}'"), ADVICE),
        (FORMAT, &flags.replace(',', ",\n "), ADVICE),
        (FORMAT, "--standalone", "KAFKA_CONTROLLER_QUORUM_VOTERS: 1@HOST:PORT"),
        ("KAFKA_INITIAL_CONTROLLERS", LISTED, ADVICE),
    ] {
        let refusal = attempt(&[(variable, value)]).expect_err(value);
        assert!(refusal.starts_with(variable) && refusal.contains(advice), "{refusal}");
    }

    // With one bootstrap server or none, each node would have founded a quorum of its own.
    for servers in ["a:9093", ""] {
        assert!(attempt(&[(FORMAT, &flags), (SERVERS, servers)]).expect_err(servers).contains(ADVICE));
    }
    for sole in ["--standalone", "-I 1@a:9093:JEXY6aqzQY-32P5TStzaFg"] {
        assert_eq!(attempt(&[(FORMAT, sole), (SERVERS, "a:9093")]), Ok(Some("1@a:9093".to_owned())));
    }

    // Joining controllers, a broker, and a node that has followed the advice.
    assert_eq!(attempt(&[(FORMAT, "--no-initial-controllers"), (SERVERS, "a:9093")]), Ok(None));
    assert_eq!(attempt(&[(FORMAT, &flags), (SERVERS, "a:9093"), ("KAFKA_NODE_ID", "3")]), Ok(None));
    assert_eq!(attempt(&[(FORMAT, &flags), ("KAFKA_PROCESS_ROLES", "broker")]), Ok(None));
    assert_eq!(attempt(&[(FORMAT, &flags), ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@a:9093")]), Ok(None));

    let format = root.path().join("etc/kafka");
    std::fs::create_dir_all(&format).expect("a directory");
    std::fs::write(format.join("format.properties"), format!("quorum.flags={flags}\n")).expect("written");
    assert!(attempt(&[]).expect_err("the flags of kafka-storage").contains(ADVICE));

    // An earlier attempt has left an empty log. With records in it, the node knows its voters.
    let segment = data.join("__cluster_metadata-0/00000000000000000000.log");
    std::fs::create_dir_all(segment.parent().expect("a parent")).expect("a directory");
    std::fs::write(&segment, "").expect("written");
    assert!(attempt(&[]).is_err());
    std::fs::write(&segment, "records").expect("written");
    assert_eq!(attempt(&[]), Ok(None));
}

#[test]
fn unknown_roles_are_rejected() {
    let env = BTreeMap::from([("KAFKA_PROCESS_ROLES".to_owned(), "zookeeper".to_owned())]);
    let refusal = complete(&env, None, "box", Path::new("/nonexistent")).expect_err("no role");
    assert!(refusal.contains("zookeeper") && refusal.contains("KAFKA_PROCESS_ROLES"), "{refusal}");
}

#[test]
fn a_configuration_for_zookeeper_gets_a_controller_listener() {
    let env = [
        ("KAFKA_ZOOKEEPER_CONNECT", "localhost:2181"),
        ("KAFKA_LISTENERS", "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092"),
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT"),
    ];
    let settings = completed(&env, None);
    let keys: BTreeMap<_, _> =
        ["listeners", PROTOCOL_MAP, VOTERS].map(|key| (key, line(&settings, key).expect(key))).into();
    assert_eq!(keys["listeners"], format!("{},CONTROLLER://localhost:9094", env[1].1));
    assert_eq!(keys[PROTOCOL_MAP], format!("{},CONTROLLER:PLAINTEXT", env[2].1));
    assert_eq!(keys[VOTERS], "1@localhost:9094");
    assert!(env.iter().all(|(name, _)| settings.consumed_variables.iter().any(|it| it == name)));
}

/// A container with these variables and files. `/ROOT` in a value stands for its root.
fn container(env: &str, files: &[(&str, &str)]) -> Result<Settings, String> {
    let root = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let path = root.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let prefix = root.path().to_str().unwrap();
    let env = env.split_whitespace().filter_map(|it| it.split_once('='));
    let env = env.map(|(name, value)| (format!("KAFKA_{name}"), value.replace("/ROOT", prefix))).collect();
    let settings = complete(&env, None, "box", root.path())?;
    Ok(Settings { properties: settings.properties.replace(prefix, ""), ..settings })
}

#[test]
fn the_added_controller_listener_has_a_protocol_and_a_free_port() {
    let env = "ZOOKEEPER_CONNECT=z:2181 ADVERTISED_LISTENERS=A://kafka:9092,B://localhost:9093 \
        LISTENER_SECURITY_PROTOCOL_MAP=A:PLAINTEXT,B:PLAINTEXT";
    let settings = container(env, &[]).unwrap();
    assert_eq!(line(&settings, "listeners"), Some("A://:9092,B://:9093,CONTROLLER://localhost:9094"));
    assert_eq!(line(&settings, PROTOCOL_MAP), Some("A:PLAINTEXT,B:PLAINTEXT,CONTROLLER:PLAINTEXT"));
    assert!(settings.warnings[0].contains("a cluster of its own"));
    let advice = "PROCESS_ROLES=broker,controller NODE_ID=2 CONTROLLER_QUORUM_VOTERS=1@a:1,2@b:2,21@c:3";
    let settings = container(&format!("{env} {advice} LISTENERS=A://:9092,B://:9093"), &[]).unwrap();
    assert_eq!(line(&settings, "listeners"), Some("A://:9092,B://:9093,CONTROLLER://:2"));
    assert_eq!(settings.warnings, [""; 0]);
}

#[test]
fn one_of_several_zookeeper_brokers_is_refused() {
    let start = |env: &str| {
        container(&format!("CFG_ZOOKEEPER_CONNECT=zoo1:2181 {env}"), &[("old/meta.properties", "")])
    };
    for env in [
        "BROKER_ID=2",
        "BROKER_ID=103",
        "BROKER_ID=1 DEFAULT_REPLICATION_FACTOR=2",
        "ADVERTISED_LISTENERS=PLAINTEXT://kafka-2:9092",
    ] {
        assert!(start(env).unwrap_err().contains("KAFKA_CONTROLLER_QUORUM_VOTERS=9001@zoo1:2181\n"), "{env}");
    }
    for env in [
        "",
        "BROKER_ID=0",
        "BROKER_ID=42 OFFSETS_TOPIC_REPLICATION_FACTOR=1",
        "BROKER_ID=1001 ADVERTISED_LISTENERS=PLAINTEXT://10.0.0.2:9092",
        "BROKER_ID=2 LOG_DIRS=/ROOT/old",
        "ZOOKEEPER_CONNECT=zoo2:2181 ADVERTISED_LISTENERS=PLAINTEXT://kafka2:9092",
    ] {
        assert!(start(env).unwrap().warnings[0].contains("a cluster of its own"), "{env}");
    }
}

#[test]
fn each_zookeeper_server_gets_a_controller_with_the_brokers_topic_defaults() {
    let text = container("ZOOKEEPER_CONNECT=a:2181,b/kafka DEFAULT_REPLICATION_FACTOR=3", &[]).unwrap_err();
    assert!(
        text.contains("VOTERS: 9001@a:2181,9002@b:2181\n      KAFKA_DEFAULT_REPLICATION_FACTOR: \"3\"\n"),
        "{text}"
    );
    assert!(text.contains("KAFKA_NODE_ID: 9002\n") && text.contains("its own KAFKA_BROKER_ID"), "{text}");
}

#[test]
fn brokers_that_advertise_only_localhost_get_a_listener_for_each_other() {
    let own = "BROKER_ID=2 ADVERTISED_HOST_NAME=localhost ADVERTISED_PORT=9093";
    let pasted = "INTER_BROKER_LISTENER_NAME=MINIKAFKA";
    let refusal =
        |zookeeper: &str| container(&format!("{own} ZOOKEEPER_CONNECT={zookeeper}"), &[]).unwrap_err();
    assert!(refusal("zoo:2181").contains(pasted) && !refusal("localhost:2181").contains(pasted));

    let converted = format!("{own} {pasted} PROCESS_ROLES=broker CONTROLLER_QUORUM_VOTERS=9001@zoo:2181");
    let settings = container(&converted, &[]).unwrap();
    assert_eq!(line(&settings, "listeners"), Some("PLAINTEXT://:9092,MINIKAFKA://:9094"));
    assert_eq!(
        line(&settings, "advertised.listeners"),
        Some("PLAINTEXT://localhost:9093,MINIKAFKA://box:9094")
    );
}

#[test]
fn the_wait_for_brokers_is_skipped_only_if_no_broker_can_join() {
    for (env, is_closed) in [
        ("", true),
        ("ZOOKEEPER_CONNECT=z:2181 ADVERTISED_LISTENERS=A://kafka:9092", true),
        ("ADVERTISED_LISTENERS=A://kafka:9092", false),
        ("CONTROLLER_QUORUM_VOTERS=1@localhost:9093", false),
        ("CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=localhost:9093", false),
        ("DEFAULT_REPLICATION_FACTOR=3", false),
    ] {
        let settings = container(env, &[]).unwrap();
        assert_eq!(line(&settings, "minikafka.initial.brokers.wait.ms"), is_closed.then_some("0"), "{env}");
        assert_eq!(line(&settings, "offsets.topic.replication.factor"), None);
    }
}

#[test]
fn the_pasted_lines_keep_the_cluster_id_and_open_no_secured_broker() {
    let env = "ZOOKEEPER_CONNECT=zoo:2181 BROKER_ID=2 CLUSTER_ID=c ADVERTISED_LISTENERS=SASL_PLAINTEXT://localhost:9092";
    let text = container(env, &[]).unwrap_err();
    assert!(text.contains("KAFKA_CLUSTER_ID: \"c\"") && text.contains("a secured listener"), "{text}");
    assert!(!text.contains("=MINIKAFKA"), "{text}");
}

#[test]
fn the_web_ui_takes_no_port_of_its_node() {
    for port in ["9092", "9093", "9644"] {
        let settings = completed(&[("MINIKAFKA_UI_PORT", port)], None);
        assert_eq!(settings.web_ui, None);
        assert!(settings.warnings[0].contains(port));
    }
}

#[test]
fn the_web_ui_opens_no_fault_route_and_no_secured_node() {
    let with_ui = |env: &[(&str, &str)]| completed(&[&[("MINIKAFKA_UI_PORT", "9442")], env].concat(), None);
    let voters = ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@a:9093,2@b:9093");
    assert_eq!(line(&with_ui(&[]), HTTP_LISTEN), Some(CONTAINER_HTTP));
    assert_eq!(line(&with_ui(&[voters]), HTTP_LISTEN), Some(":9644"));

    assert_eq!(with_ui(&[("MINIKAFKA_UI_PORT", "tcp://10.0.0.7:9442")]), completed(&[], None));

    let with_faults = with_ui(&[voters, ("KAFKA_MINIKAFKA_LAB_FAULTS_ENABLE", "True")]);
    assert_eq!(line(&with_faults, HTTP_LISTEN), Some(CONTAINER_HTTP));

    let secured = with_ui(&[voters, ("KAFKA_ADVERTISED_LISTENERS", "SSL://a:9092")]);
    assert_eq!((&secured.web_ui, line(&secured, HTTP_LISTEN)), (&None, Some(CONTAINER_HTTP)));
    assert!(secured.warnings[0].contains("KAFKA_MINIKAFKA_HTTP_TOKEN"));
}

#[test]
fn secret_files_become_settings() {
    let env = "ADVERTISED_LISTENERS=SSL://a:1 SSL_KEYSTORE_FILENAME=a.jks SSL_KEYSTORE_CREDENTIALS=pass \
        SSL_TRUSTSTORE_FILENAME=absent";
    let settings = container(env, &[("etc/kafka/secrets/pass", "a\\b\r\n")]).unwrap();
    assert_eq!(line(&settings, "ssl.keystore.location"), Some("/etc/kafka/secrets/a.jks"));
    assert_eq!(line(&settings, "ssl.keystore.password"), Some(r"a\\b"));
    assert_eq!(line(&settings, "ssl.truststore.location"), None);
    assert!(container(env, &[]).unwrap_err().starts_with("KAFKA_SSL_KEYSTORE_CREDENTIALS: cannot read"));
}

#[test]
fn secret_files_serve_any_of_several_controller_listeners() {
    let env = "PROCESS_ROLES=broker NODE_ID=1 CONTROLLER_QUORUM_VOTERS=2@c:1 CONTROLLER_LISTENER_NAMES=C,D \
        LISTENERS=A://:1 LISTENER_SECURITY_PROTOCOL_MAP=A:PLAINTEXT,C:SSL,D:SSL SSL_TRUSTSTORE_FILENAME=t";
    let settings = container(env, &[("etc/kafka/secrets/t", "")]).unwrap();
    assert_eq!(line(&settings, "ssl.truststore.location"), Some("/etc/kafka/secrets/t"));
}

#[test]
fn bitnamis_default_password_is_used_only_on_request() {
    let start = |env: &str| {
        let jaas =
            "KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_a=b; };";
        container(
            &format!("CFG_LISTENERS=SASL_PLAINTEXT://:1 {env}"),
            &[("jaas", jaas), ("secret", "p1,p2\n")],
        )
    };
    assert!(start("").unwrap_err().contains("set KAFKA_CLIENT_PASSWORDS=bitnami"));
    let requested = start("CLIENT_PASSWORDS=bitnami").unwrap().properties;
    assert!(requested.contains("user_user") && requested.contains("bitnami"), "{requested}");
    let of_listener = "CFG_LISTENER_NAME_SASL_PLAINTEXT_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256";
    let listed = start(&format!("{of_listener} CLIENT_USERS=a CLIENT_PASSWORDS=p")).unwrap();
    assert!(listed.properties.contains("SCRAM-SHA-256=[name=a,password=p]"));
    for env in [
        "CFG_SASL_JAAS_CONFIG=x",
        "CFG_LISTENER_NAME_SASL_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG=x",
        "CFG_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256",
        "OPTS=-Djava.security.auth.login.config=/ROOT/jaas",
        "OPTS=-Djava.security.auth.login.config=/ROOT/missing",
        "MINIKAFKA_INITIAL_SCRAM_CREDENTIALS=SCRAM-SHA-256=[name=a,password=b]",
        "CLIENT_USERS=a;b CLIENT_PASSWORDS_FILE=/ROOT/secret",
    ] {
        assert!(!start(env).unwrap().properties.contains("bitnami"), "{env}");
    }
    assert!(start("CLIENT_USERS=a,b CLIENT_PASSWORDS=p").unwrap_err().contains("has 2 entries"));
}

#[test]
fn data_goes_to_a_volume_at_bitnamis_path_unless_there_is_some_already() {
    let mounts = ("proc/self/mounts", "overlay / overlay\n/dev/a /bitnami ext4\n");
    let directory =
        |files: &[(&str, &str)]| line(&container("", files).unwrap(), "log.dirs").unwrap().to_owned();
    assert_eq!(directory(&[mounts]), "/bitnami/kafka/data");
    assert_eq!(directory(&[mounts, ("var/lib/kafka/data/meta.properties", "")]), DATA);
    assert_eq!(directory(&[("proc/self/mounts", "/dev/a /bitnami/kafka/config ext4\n")]), DATA);
    for (files, wanted) in [(&[][..], "/other"), (&[("var/lib/kafka/data/meta.properties", "")], DATA)] {
        assert_eq!(line(&container("LOGS_DIRS=/other", files).unwrap(), "log.dirs"), Some(wanted));
    }
}

#[test]
fn keys_from_before_kafka_3_choose_the_id_and_the_address() {
    let env = "ZOOKEEPER_CONNECT=z:1 BROKER_ID=-1 PORT=7 ADVERTISED_PORT=8 ADVERTISED_HOST_NAME=h";
    let settings = container(env, &[]).unwrap();
    assert_eq!(line(&settings, "node.id"), Some("1001"));
    assert_eq!(line(&settings, "advertised.listeners"), Some("PLAINTEXT://h:8"));
    assert!(line(&settings, "listeners").unwrap().starts_with("PLAINTEXT://:7,"));
    let alone = container("CFG_PROCESS_ROLES=broker,controller", &[]).unwrap();
    assert_eq!(line(&alone, "advertised.listeners"), Some("PLAINTEXT://localhost:9092"));
}

#[test]
fn a_fixed_key_is_checked_and_does_not_reach_the_node() {
    let key = "0123456789abcdef";
    let settings = completed(&[("MINIKAFKA_UI_PORT", "9442"), ("MINIKAFKA_UI_KEY", key)], None);
    assert!(settings.consumed_variables.contains(&"MINIKAFKA_UI_KEY".to_owned()));
    assert!(settings.warnings.is_empty() && !format!("{settings:?}").contains(key));
    assert!(completed(&[("MINIKAFKA_UI_KEY", key)], None).warnings[0].contains("MINIKAFKA_UI_PORT=9442"));

    let long = key.repeat(17);
    for (bad, problem) in
        [(&key[1..], "too short"), (&long, "too long"), ("0123456789abcdef+/=", "character")]
    {
        let env = [("MINIKAFKA_UI_KEY".to_owned(), bad.to_owned())].into();
        let error = complete(&env, None, "box", Path::new("/nonexistent")).unwrap_err();
        assert!(error.contains(problem) && !error.contains(bad), "{error}");
    }
}

#[test]
fn any_character_may_separate_topics() {
    for separator in [" ", "\t", ";"] {
        let list = format!("a:1:1{separator}b:2:1");
        let env = [("KAFKA_CREATE_TOPICS", &*list), ("KAFKA_CREATE_TOPICS_SEPARATOR", separator)];
        assert_eq!(line(&completed(&env, None), "minikafka.create.topics"), Some("a:1:1,b:2:1"));
    }
}
