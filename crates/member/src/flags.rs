//! The flags: those of etcd, with their meaning here.

/// A flag, which can be set on the command line, in the environment and in the configuration file.
#[derive(Debug)]
pub(crate) struct Flag {
    /// Its name without dashes.
    pub(crate) name: &'static str,
    /// Its default. `true` and `false` mark a switch, which needs no value.
    pub(crate) default: &'static str,
    pub(crate) meaning: FlagEffect,
}

/// The effect of a flag.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FlagEffect {
    /// It is supported; the text explains it.
    Heeded(&'static str),
    /// It is accepted for compatibility with etcd, but has no effect; the text says why.
    Without(&'static str),
    /// Only its default is permitted, because ignoring another value would be dangerous; the text
    /// says why.
    Fixed(&'static str),
}

/// A group of flags.
pub(crate) struct Section {
    pub(crate) title: &'static str,
    pub(crate) flags: &'static [Flag],
}

const fn flag(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, default, meaning: FlagEffect::Heeded(help) }
}

const fn without(name: &'static str, default: &'static str, reason: &'static str) -> Flag {
    Flag { name, default, meaning: FlagEffect::Without(reason) }
}

const fn fixed(name: &'static str, default: &'static str, reason: &'static str) -> Flag {
    Flag { name, default, meaning: FlagEffect::Fixed(reason) }
}

impl Flag {
    /// Returns whether the flag means `true` when it has no value.
    pub(crate) fn is_switch(&self) -> bool {
        ["true", "false"].contains(&self.default)
    }

    /// Returns the environment variable with the same meaning.
    #[cfg(test)]
    pub(crate) fn variable(&self) -> String {
        format!("ETCD_{}", self.name.replace('-', "_").to_uppercase())
    }
}

/// Returns the flag with this name, or with this former name.
pub(crate) fn find(name: &str) -> Option<&'static Flag> {
    let name = match name {
        "log-output" => "log-outputs",
        "experimental-snapshot-catch-up-entries" => "snapshot-catchup-entries",
        other => other,
    };
    let stable = name.strip_prefix("experimental-");
    all().find(|flag| flag.name == name || Some(flag.name) == stable)
}

/// Returns the flag that an environment variable sets.
pub(crate) fn of_variable(variable: &str) -> Option<&'static Flag> {
    find(&variable.strip_prefix("ETCD_")?.replace('_', "-").to_lowercase())
}

/// Returns every flag.
pub(crate) fn all() -> impl Iterator<Item = &'static Flag> {
    SECTIONS.iter().flat_map(|section| section.flags)
}

const ONE_FOLDER: &str = "log and state are in the data folder";
const ENGINE: &str = "the state uses another engine, which needs no such setting";
const V2_STAYS: &str = "the v2 API is permanently supported, see --enable-v2";
const NO_PROXY: &str = "this program is always a member, never a proxy";
const NO_TRACES: &str = "there are no traces, only log events and metrics";
const NO_ROTATION: &str = "rotation is up to the program that stores the output";
const TLS_VERSION: &str = "TLS 1.3 is always offered, and all cipher suites have ECDHE and AEAD";
const NEW_CONNECTIONS: &str = "the discovery connects again at least once a minute";
const PEER_TIMEOUTS: &str = "connections between members have their own timeouts";
const NO_DOWNGRADE: &str = "there is no downgrade to a version of etcd";
const NO_SELF_CALLS: &str = "the JSON API calls the member without a connection";
const ALWAYS: &str = "this is always done";

/// All flags in the order of `--help`.
pub(crate) const SECTIONS: &[Section] = &[
    Section {
        title: "Member",
        flags: &[
            flag("name", "default", "Name of this member, which must be unique in the cluster."),
            flag("data-dir", "", "Folder of its data; the default is NAME.quorate."),
            flag(
                "heartbeat-interval",
                "100",
                "Milliseconds between two heartbeats of a leader. Must be equal on all members.",
            ),
            flag(
                "election-timeout",
                "1000",
                "Milliseconds without a leader before a member requests votes. At least five \
                 heartbeat intervals. Must be equal on all members.",
            ),
            flag(
                "listen-peer-urls",
                "http://localhost:2380",
                "URLs to listen on for other members.",
            ),
            flag("listen-client-urls", "http://localhost:2379", "URLs to listen on for clients."),
            flag(
                "snapshot-count",
                "10000",
                "Applied log entries that are kept for slow members; a member further behind gets \
                 a snapshot.",
            ),
            flag(
                "quota-backend-bytes",
                "0",
                "Bytes on disk after which writes are refused, until space was freed and the \
                 alarm cleared. 0: 2 GiB. Less than 0: no quota.",
            ),
            flag("max-txn-ops", "128", "Maximum number of operations in a transaction."),
            flag("max-request-bytes", "1572864", "Maximum size of a request in bytes."),
            without("wal-dir", "", ONE_FOLDER),
            without("max-snapshots", "5", "old snapshots are removed as soon as possible"),
            without("max-wals", "5", "old log files are removed as soon as possible"),
            without("initial-election-tick-advance", "true", "the first election begins at once"),
            without("backend-bbolt-freelist-type", "map", ENGINE),
            without("backend-batch-interval", "", ENGINE),
            without("backend-batch-limit", "0", ENGINE),
            without("memory-mlock", "false", ENGINE),
            without("socket-reuse-port", "false", "a port is only used by one process"),
            without("socket-reuse-address", "false", ALWAYS),
            without("snapshot-catchup-entries", "5000", "see --snapshot-count"),
            flag("max-learners", "32", "Most learners that clients may add."),
            flag("feature-gates", "", "NAME=true,NAME=false. Only CompactHashCheck has an effect."),
            without("raft-read-timeout", "5s", PEER_TIMEOUTS),
            without("raft-write-timeout", "5s", PEER_TIMEOUTS),
            without("downgrade-check-time", "5s", NO_DOWNGRADE),
            without("next-cluster-version-compatible", "false", NO_DOWNGRADE),
            without("experimental-stop-grpc-service-on-defrag", "false", ENGINE),
        ],
    },
    Section {
        title: "Clustering",
        flags: &[
            flag(
                "initial-advertise-peer-urls",
                "http://localhost:2380",
                "URLs of this member for the other members.",
            ),
            flag(
                "initial-cluster",
                "",
                "All members of a new cluster: name=URL,name=URL. A member with several URLs is \
                 listed once for each. The default is only this member.",
            ),
            flag(
                "initial-cluster-state",
                "new",
                "'new' bootstraps a cluster; 'existing' joins the cluster of the other members in \
                 --initial-cluster.",
            ),
            flag(
                "initial-cluster-token",
                "etcd-cluster",
                "Distinguishes clusters of members with equal names and URLs.",
            ),
            flag(
                "advertise-client-urls",
                "http://localhost:2379",
                "URLs of this member for clients.",
            ),
            flag("discovery", "", "URL of a token at a discovery service (v2 protocol)."),
            flag("discovery-token", "", "Token of a discovery through an etcd cluster (v3)."),
            flag("discovery-endpoints", "", "URLs of that cluster, or its hosts with ports."),
            flag("discovery-cacert", "", "Authority for the certificates of that cluster."),
            flag("discovery-cert", "", "Certificate that is presented to that cluster."),
            flag("discovery-key", "", "Its key."),
            flag("discovery-user", "", "User of that cluster: NAME or NAME:PASSWORD."),
            flag("discovery-password", "", "Password of that user."),
            flag(
                "discovery-insecure-transport",
                "true",
                "Whether endpoints without a scheme use no TLS, unless certificates are given.",
            ),
            without(
                "discovery-insecure-skip-tls-verify",
                "false",
                "certificates are always verified, see --discovery-cacert",
            ),
            flag("discovery-dial-timeout", "2s", "Time to connect; added to the request timeout."),
            flag("discovery-request-timeout", "5s", "Time after which a request is repeated."),
            without("discovery-keepalive-time", "2s", NEW_CONNECTIONS),
            without("discovery-keepalive-timeout", "6s", NEW_CONNECTIONS),
            flag("discovery-srv", "", "Domain with SRV records of the members."),
            flag("discovery-srv-name", "", "Suffix of the names of these records."),
            without("discovery-fallback", "exit", NO_PROXY),
            flag("discovery-proxy", "", "HTTP proxy between this member and the service."),
            without("strict-reconfig-check", "true", ALWAYS),
            without("pre-vote", "true", ALWAYS),
        ],
    },
    Section {
        title: "Identical replicas",
        flags: &[
            flag(
                "replicas",
                "",
                "Where the replicas are: dns=NAME:PORT, stateful-set=SERVICE:PORT or list=URL,URL.",
            ),
            flag("replicas-name", "", "Name of the service. By default its full DNS name."),
            flag("replicas-former-name", "", "Former name during a renaming; - for none."),
            flag("replicas-first-ordinal", "0", "Ordinal of the first pod of the StatefulSet."),
            flag("replicas-voters", "3", "Number of replicas that vote. The others stand by."),
            flag("replicas-leader-zone", "", "Zone in which the leader should be."),
            flag("replicas-replace-after", "30s", "Time after which an absent voter is replaced."),
            flag("replicas-forget-after", "10m", "Time after which an absent learner is removed."),
            flag("replicas-insecure", "false", "Whether plain text without a secret is meant."),
            flag("replicas-may-create", "true", "Whether empty replicas may create a cluster."),
            flag("replicas-without-volumes", "false", "Whether a data folder ends with its pod."),
            flag("replicas-grace-period", "30s", "Time from the stop signal until the kill."),
            flag("replicas-archive", "", "s3://BUCKET/PREFIX, gs://…, az://… or a shared folder."),
            flag("replicas-archive-key-file", "", "File of age-keygen that encrypts the archive."),
            flag("replicas-archive-interval", "15m", "Time between two backups in the archive."),
            flag("replicas-archive-keep", "24", "Least number of backups in the archive."),
            flag("replicas-archive-loss-max", "", "Longest time of writes that a crash may lose."),
            flag("replicas-archive-unencrypted", "false", "Whether to end the encryption."),
            flag("replicas-without-archive", "false", "Whether to end the use of an archive."),
            flag("zone", "", "Zone of this member. Replicas spread their voters over the zones."),
        ],
    },
    Section {
        title: "Maintenance and APIs",
        flags: &[
            flag(
                "auto-compaction-mode",
                "periodic",
                "'periodic' retains the history of a period, 'revision' a number of revisions.",
            ),
            flag(
                "auto-compaction-retention",
                "0",
                "Retained history: 10m, 1 (an hour), or a number of revisions. 0: all.",
            ),
            flag("keep-history", "0", "Age of the kept changes, such as 168h. 0: no such limit."),
            flag("keep-history-bytes", "1073741824", "Size of the kept changes, with that age."),
            flag(
                "compact-when-full",
                "false",
                "Compacts when space is short. Replicas do so by default.",
            ),
            flag("scrub-interval", "168h", "Time between two checks of all files. 0: never."),
            flag("memory", "", "Memory budget, such as 128MiB. Default: half of the container."),
            flag("hold-cluster-version", "", "Version that the cluster stays at, for a rollback."),
            flag(
                "replace-dead-members",
                "0",
                "Time after which a learner replaces a silent voter. 0: never.",
            ),
            flag(
                "enable-v2",
                "false",
                "Whether etcd's v2 API is served, too: /v2/keys, and /new for discovery.",
            ),
            without("v2-deprecation", "not-yet", V2_STAYS),
        ],
    },
    Section {
        title: "Security",
        flags: &[
            flag("cert-file", "", "Certificate for connections of clients (PEM)."),
            flag("key-file", "", "Its key."),
            flag(
                "client-cert-auth",
                "false",
                "Whether clients need a certificate. Its common name is their user.",
            ),
            flag("trusted-ca-file", "", "Authority for certificates of clients."),
            flag("client-crl-file", "", "Revoked certificates of clients."),
            flag("peer-cert-file", "", "Certificate for connections between members (PEM)."),
            flag("peer-key-file", "", "Its key."),
            flag("peer-client-cert-file", "", "Another certificate for connections to members."),
            flag("peer-client-key-file", "", "Its key."),
            flag(
                "peer-skip-client-san-verification",
                "false",
                "Whether connecting members may have certificates for other hosts.",
            ),
            without("client-cert-file", "", NO_SELF_CALLS),
            without("client-key-file", "", NO_SELF_CALLS),
            flag("peer-trusted-ca-file", "", "Authority for certificates of members."),
            flag("peer-crl-file", "", "Revoked certificates of members."),
            flag("peer-cert-allowed-cn", "", "Permitted common names of members."),
            flag("peer-cert-allowed-hostname", "", "Permitted host names of members."),
            flag(
                "peer-auto-tls",
                "false",
                "Whether members create their own certificates if there is no --peer-cert-file. \
                 Then --initial-cluster-token is the only secret of the cluster: anyone with that \
                 token can join.",
            ),
            flag("peer-accepted-token", "", "Second secret that --peer-auto-tls accepts."),
            without(
                "peer-client-cert-auth",
                "true",
                "members always authenticate each other with certificates",
            ),
            flag(
                "auto-tls",
                "false",
                "Whether a self-signed certificate is created if there is no --cert-file.",
            ),
            flag("client-cert-allowed-hostname", "", "Permitted host names of clients."),
            without("self-signed-cert-validity", "1", "such certificates need no renewal"),
            without("cipher-suites", "", TLS_VERSION),
            flag("tls-min-version", "TLS1.2", "TLS1.2 or TLS1.3, for clients."),
            without("tls-max-version", "", TLS_VERSION),
            flag(
                "cors",
                "",
                "Origins of web pages that may send requests, such as https://example.org, or *.",
            ),
            flag(
                "host-whitelist",
                "*",
                "Host names that are accepted in unencrypted HTTP requests of clients.",
            ),
            flag(
                "auth-token",
                "simple",
                "Tokens: simple, or jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=5m.",
            ),
            flag("auth-token-ttl", "300", "Seconds without use after which a simple token ends."),
            flag("bcrypt-cost", "10", "Cost of hashing new passwords, from 4 to 31."),
        ],
    },
    Section {
        title: "Console",
        flags: &[
            flag(
                "enable-console",
                "false",
                "Whether a console for browsers is served at /console of the client URLs.",
            ),
            flag("console-writable", "false", "Whether the console may make changes and backups."),
            flag(
                "console-remote-without-users",
                "false",
                "Whether browsers on other machines may use the console while authentication is \
                 disabled.",
            ),
        ],
    },
    Section {
        title: "Clients",
        flags: &[
            flag(
                "max-concurrent-streams",
                "16384",
                "Maximum number of concurrent requests on one connection.",
            ),
            flag("enable-grpc-gateway", "true", "Whether the JSON API below /v3/ is served."),
            flag(
                "watch-progress-notify-interval",
                "10m",
                "Interval of progress notifications for watches that request them.",
            ),
            flag("grpc-keepalive-min-time", "0s", "Shortest interval of client pings. 0: any."),
            flag("grpc-keepalive-interval", "2h", "Interval of pings to idle clients. 0: none."),
            flag("grpc-keepalive-timeout", "20s", "Timeout of these pings."),
            flag("listen-metrics-urls", "", "URLs that only serve metrics and health."),
            flag(
                "listen-client-http-urls",
                "",
                "URLs for JSON, metrics and health. Then --listen-client-urls only serve gRPC.",
            ),
        ],
    },
    Section {
        title: "Logging and monitoring",
        flags: &[
            flag("log-level", "info", "debug, info, warn or error."),
            flag("log-format", "console", "'console' for people, 'json' for programs."),
            flag("log-outputs", "default", "Any of stderr, stdout, systemd/journal and files."),
            without("logger", "zap", "events have only one format"),
            without("debug", "false", "see --log-level"),
            without("log-package-levels", "", "see --log-level"),
            without("enable-log-rotation", "false", NO_ROTATION),
            without("log-rotation-config-json", "", NO_ROTATION),
            without("metrics", "basic", "all metrics are always available"),
            without("enable-pprof", "false", "use a profiler of the operating system"),
            flag(
                "corrupt-check-time",
                "24h",
                "Interval at which the members compare their data. 0: never.",
            ),
            flag("warning-apply-duration", "300ms", "Requests that take longer are logged."),
            flag("warning-unary-request-duration", "300ms", "The same; the shorter one counts."),
            flag(
                "experimental-compact-hash-check-enabled",
                "false",
                "The same as the feature gate CompactHashCheck.",
            ),
            flag(
                "compact-hash-check-time",
                "1m",
                "With CompactHashCheck, the members compare their data at least this often.",
            ),
            without("experimental-initial-corrupt-check", "false", "see --corrupt-check-time"),
            without("experimental-enable-lease-checkpoint", "true", ALWAYS),
            without("experimental-enable-lease-checkpoint-persist", "true", ALWAYS),
            without("compaction-batch-limit", "1000", ENGINE),
            without("compaction-sleep-interval", "", ENGINE),
            without("bootstrap-defrag-threshold-megabytes", "0", ENGINE),
            without("experimental-txn-mode-write-with-shared-buffer", "true", ENGINE),
            without("experimental-enable-v2v3", "", V2_STAYS),
            without("enable-distributed-tracing", "false", NO_TRACES),
            without("distributed-tracing-address", "", NO_TRACES),
            without("distributed-tracing-service-name", "", NO_TRACES),
            without("distributed-tracing-instance-id", "", NO_TRACES),
            without("distributed-tracing-sampling-rate", "0", NO_TRACES),
        ],
    },
    Section {
        title: "Disaster recovery",
        flags: &[
            flag(
                "force-new-cluster",
                "false",
                "Creates a new cluster of only this member from its data, after a permanent loss \
                 of the quorum. Refused while others run. Has no effect if the data already \
                 belongs to a forced cluster: use the id of that cluster instead of 'true' to \
                 force another one.",
            ),
            fixed("unsafe-no-fsync", "false", "acknowledged data must be on the disk"),
            fixed("proxy", "off", NO_PROXY),
            without("proxy-failure-wait", "5000", NO_PROXY),
            without("proxy-refresh-interval", "30000", NO_PROXY),
            without("proxy-dial-timeout", "1000", NO_PROXY),
            without("proxy-write-timeout", "5000", NO_PROXY),
            without("proxy-read-timeout", "0", NO_PROXY),
        ],
    },
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn all_flags_of_etcd_are_known() {
        let lines = include_str!("../tests/etcd-flags.txt").lines();
        for line in lines.filter(|line| !line.starts_with('#')) {
            let (name, kind) = line.split_once(' ').expect("a name and a kind");
            assert_eq!(find(name).map(Flag::is_switch), Some(kind == "switch"), "{name}");
        }
    }

    #[test]
    fn flags_are_unique() {
        let names: BTreeSet<&str> = all().map(|flag| flag.name).collect();
        assert_eq!(names.len(), all().count());
    }

    #[test]
    fn variables_have_the_same_names_as_with_etcd() {
        let flag = find("initial-advertise-peer-urls").expect("it is there");
        assert_eq!(flag.variable(), "ETCD_INITIAL_ADVERTISE_PEER_URLS");
    }
}
