use std::time::Duration;

use quorate_types::ByteSize;

use super::*;

const SERVICE: &str = "REPLICAS_DNS=peers:2380 SECRET=0123456789abcdef0123456789abcdef DATA=/data";

/// Reads variables without their common start. Later ones replace earlier ones, and one without a
/// value is removed.
fn read(text: &str) -> Result<ReplicaSettings, OpenError> {
    let variable = |word: &str| {
        let (name, value) = word.split_once('=').map_or((word, None), |it| (it.0, Some(it.1)));
        (format!("QUORATE_{name}").into(), value.map(|it| it.replace('~', " ").into()))
    };
    let all = std::collections::BTreeMap::<_, Option<_>>::from_iter(text.split(' ').map(variable));
    ReplicaSettings::from_variables(&Variables::new(
        all.into_iter().filter_map(|it| Some((it.0, it.1?))),
    ))
}

#[test]
fn variables_and_a_file_have_the_same_keys() {
    let variables = read(&format!(
        "{SERVICE} ZONE=north MEMORY=64~MiB LOG_KEEP_SIZE=1024 LIMITS_TXN_OPS_MAX=500 \
         KEEP_HISTORY_DURATION=1h KEEP_HISTORY_SIZE=8MiB ENGINE=checkpoint REPLICAS_VOTERS=5 \
         REPLICAS_WITHOUT_VOLUMES=TRUE REPLICAS_GRACE_PERIOD=1min\r REPLICAS_FORMER_NAME= \
         ARCHIVE_URL=s3://bucket/shop ARCHIVE_LOSS_MAX=10s CLIENT_URLS=http://a:1,~http://b:1,"
    ));
    let file = serde_json::from_str::<ReplicaSettings>(
        r#"{"data": "/data", "secret": "0123456789abcdef0123456789abcdef", "zone": "north",
            "memory": "64 MiB", "log_keep_size": 1024, "limits": {"txn_ops_max": 500},
            "keep_history": {"duration": "1h", "size": "8 MiB"}, "engine": "checkpoint",
            "client_urls": ["http://a:1", "http://b:1"],
            "replicas": {"dns": "peers:2380", "voters": 5, "without_volumes": true,
                         "grace_period": "60s", "former_name": ""},
            "archive": {"url": "s3://bucket/shop", "loss_max": "10s"}}"#,
    );
    let (variables, file) = (variables.unwrap(), file.unwrap());
    assert_eq!(variables.config.memory, Some(ByteSize::mib(64)));
    assert_eq!(variables.replicas.grace_period, Duration::from_secs(60));
    assert_eq!(variables.archive.as_ref().unwrap().lease(), Some(Duration::from_secs(10)));
    let without_names = ReplicaSettings { variables: BTreeSet::new(), ..variables };
    assert_eq!(format!("{without_names:?}"), format!("{file:?}"));
}

#[cfg(feature = "tls-no-provider")]
#[test]
fn a_choice_may_be_a_table() {
    let (own, accepted) = ("a".repeat(32), "b".repeat(32));
    let long = format!("SECRET SECURITY_SECRETS_OWN={own} SECURITY_SECRETS_ACCEPTED={accepted}");
    let [long, short] = [long, format!("SECRET={own} ACCEPTED_SECRET={accepted}")]
        .map(|changes| read(&format!("{SERVICE} {changes}")).unwrap().config);
    assert_eq!(format!("{long:?}"), format!("{short:?}"));
}

#[test]
fn variables_of_the_platform_change_nothing() {
    let others = "PORT=tcp://10.0.0.1:80 SERVICE_HOST=10.0.0.1 ARCHIVE_SERVICE_PORT=9000 \
                  REPLICAS_PORT_2380_TCP=x REPLICAS_DNS_SERVICE_HOST=x NAME_PORT=1 SEED=7 \
                  SECURITY_PORT=1 SECURITY_TLS_SERVICE_HOST=x LIMITS_PORT=1 ZONE= ACCEPTED_SECRET=";
    let with_others = read(&format!("{SERVICE} {others}")).unwrap();
    assert_eq!(format!("{with_others:?}"), format!("{:?}", read(SERVICE).unwrap()));
}

#[test]
fn an_error_names_its_variable_and_no_secret() {
    for (changes, expected) in [
        ("REPLICAS_DNS", "REPLICAS_DNS: it is not set"),
        ("REPLICAS_DNS", "set QUORATE_ALONE to memory"),
        ("REPLICAS_DNS=peers", "REPLICAS_DNS: \"peers\", expected name:port"),
        ("REPLICAS_LIST=a:1", "REPLICAS_DNS: set only one"),
        ("SECRET", "SECRET: it is not set"),
        ("SECRET=", "SECRET: it is empty"),
        ("SECRET=hunter2", "QUORATE_SECRET: "),
        ("SECRET SECURITY=hunter2", "QUORATE_SECURITY: "),
        ("SECURITY=insecure", "SECURITY: it excludes QUORATE_SECRET"),
        ("SECRET SECURITY=insecure SECURITY_SECRET=hunter2", "QUORATE_SECURITY: "),
        ("SECRET SECURITY_TLS_KEY=k", "SECURITY_TLS_AUTHORITIES: "),
        ("DATA", "DATA: it is not set"),
        ("REPLICAS_VOTERS=three", "REPLICAS_VOTERS: "),
        ("REPLICAS_VOTERS=-1", "REPLICAS_VOTERS: "),
        ("REPLICAS_VOTERS=9", "REPLICAS_VOTERS: 9, expected"),
        ("REPLICAS_MAY_CREATE=maybe", "REPLICAS_MAY_CREATE: it is \"maybe\""),
        ("REPLICAS_GRACE_PERIOD=30", "REPLICAS_GRACE_PERIOD: "),
        ("REPLICAS_METRICS_AT=9464", "REPLICAS_METRICS_AT: "),
        ("ELECTION_TIMEOUT=1ns", "ELECTION_TIMEOUT: "),
        ("MEMORY=plenty", "MEMORY: "),
        ("ARCHIVE=s3://bucket", "ARCHIVE: it is a table; set QUORATE_ARCHIVE_URL"),
        ("ARCHIVE_LOSS_MAX=10s", "ARCHIVE_URL: it is not set"),
        ("ARCHIVE_URL=ftp://x", "ARCHIVE_URL: "),
        ("ARCHIVE_URL=/archive ARCHIVE_LOSS_MAX=1s", "ARCHIVE_LOSS_MAX: "),
        ("ALONE=memory", "ALONE: it excludes"),
        ("REPLICAS_DNS DATA ALONE=true", "ALONE: it is \"true\""),
        ("REPLICAS_DNS DATA SECRET ALONE=memory LISTEN=0.0.0.0:4380", "SECRET: it is not set"),
        ("REPLICAS_MAY_LOSE_DATA_AFTER=1s", "MAY_LOSE_DATA_AFTER: "),
        ("REPLICAS_DNS REPLICAS_LIST=a:1,b:1,c:1 REPLICAS_MAY_LOSE_DATA_AFTER=9s", "fixed"),
        ("ARCHIVE_URL=/archive REPLICAS_MAY_LOSE_DATA_AFTER=9s", "beside an archive"),
    ] {
        let started = read(&format!("{SERVICE} {changes}")).and_then(ReplicaSettings::start);
        let error = started.expect_err(changes);
        assert!(matches!(error, OpenError::Variable { .. }), "{changes}: {error}");
        let text = error.to_string();
        assert!(text.contains(expected) && !text.contains("hunter2"), "{changes}: {text}");
    }
}

#[test]
fn data_are_in_memory_only_by_choice() {
    let is_in_memory = |text: &str| matches!(read(text).unwrap().config.data, Data::Memory(_));
    assert!(is_in_memory("ALONE=memory") && !is_in_memory("ALONE=./data"));
    assert!(is_in_memory(&format!("{SERVICE} DATA REPLICAS_MAY_LOSE_DATA_AFTER=15s")));
    assert!(!is_in_memory(&format!("{SERVICE} REPLICAS_MAY_LOSE_DATA_AFTER=15s")));
}
