//! Settings of the TCP transport.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{ByteSize, ClusterId, MemberId};

use super::pace::WaitBudget;
use super::security::Security;
use super::tuning::TcpTuning;
use crate::{BULK_SIZE_MAX, MESSAGE_SIZE_MAX, TransportError};

/// The most peers of one member. Every peer costs two threads and a queue; Raft clusters have at
/// most a dozen voters, so this leaves room for learners.
pub const PEER_COUNT_MAX: usize = 64;

/// The most incoming connections that have not completed their handshake. Each occupies a thread
/// for up to the handshake's timeout.
pub const HANDSHAKE_COUNT_MAX: u32 = 256;

/// Settings of a [`TcpTransport`](super::TcpTransport). Create them with [`TcpConfig::new`] and
/// change the fields that should differ. Values outside their range are refused by
/// [`TcpConfig::validate`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TcpConfig {
    /// This member's cluster. Connections of any other cluster are refused.
    pub cluster: ClusterId,
    /// This member.
    pub member: MemberId,
    /// The address to listen on: `host:port`, or several, separated by commas. With port 0, the
    /// operating system chooses the port. No default.
    pub listen: String,
    /// How connections are authenticated and encrypted. No default, so that a transport without TLS
    /// is always an explicit choice.
    pub security: Security,
    /// The peers' addresses, `host:port`, resolved again for every connection; empty for a peer
    /// that may connect to this member, but not the other way round. Default none; at most
    /// [`PEER_COUNT_MAX`], without this member itself. Changed later by `set_peers`.
    pub peers: BTreeMap<MemberId, String>,
    /// The longest message, and the longest header of a bulk stream, in bytes. Longer ones are not
    /// sent, and a peer that sends one is disconnected, so all members must have the same value.
    /// Default and largest [`MESSAGE_SIZE_MAX`], smallest 1 byte.
    pub message_size_max: ByteSize,
    /// The longest bulk stream that this member accepts, in bytes. One that is announced to be
    /// longer is refused at once. Default [`BULK_SIZE_MAX`]; with 0, only empty streams are
    /// accepted.
    pub bulk_size_max: ByteSize,
    /// Limits and timeouts of connections.
    pub tuning: TcpTuning,
    /// The seed of the random backoff, combined with the member's id. Default 0; any value.
    pub seed: u64,
}

impl TcpConfig {
    /// Returns the defaults for `member` of `cluster`, listening on `listen`, without peers.
    pub fn new(
        cluster: ClusterId,
        member: MemberId,
        listen: impl Into<String>,
        security: Security,
    ) -> Self {
        Self {
            cluster,
            member,
            listen: listen.into(),
            security,
            peers: BTreeMap::new(),
            message_size_max: MESSAGE_SIZE_MAX,
            bulk_size_max: BULK_SIZE_MAX,
            tuning: TcpTuning::default(),
            seed: 0,
        }
    }

    /// Returns settings for tests that need no others.
    #[cfg(test)]
    pub(super) fn unprotected() -> Self {
        let cluster = ClusterId::new(1);
        let member = MemberId::new(2);
        Self::new(cluster, member, "127.0.0.1:0", Security::Insecure)
    }

    /// Checks every field.
    ///
    /// # Errors
    ///
    /// [`TransportError::InvalidConfig`] with the first field that is outside its range.
    pub fn validate(&self) -> Result<(), TransportError> {
        self.validate_peers()?;
        self.validate_sizes()?;
        self.validate_times()
    }

    /// Returns the limits for slow peers.
    pub(super) fn pace(&self) -> WaitBudget {
        WaitBudget::new(self.tuning.progress_timeout, self.tuning.progress_rate_min)
    }

    fn validate_peers(&self) -> Result<(), TransportError> {
        let count = self.peers.len();
        check("peers", count <= PEER_COUNT_MAX, count, "at most 64")?;
        let own = self.peers.contains_key(&self.member);
        check("peers", !own, self.member, "members other than this one")?;
        check("listen", !self.listen.is_empty(), "nothing", "host:port")
    }

    fn validate_sizes(&self) -> Result<(), TransportError> {
        let size = self.message_size_max;
        let good = size.bytes() >= 1 && size <= MESSAGE_SIZE_MAX;
        check("message_size_max", good, size, "1 B to 33 MiB")?;
        let count = self.tuning.queue_count_max;
        check("queue_count_max", count >= 1, count, "at least 1")?;
        let queue = self.tuning.queue_size_max;
        check("queue_size_max", queue >= size, queue, "at least message_size_max")?;
        let rate = self.tuning.progress_rate_min;
        check("progress_rate_min", rate.bytes() >= 1, rate, "at least 1 B")?;
        let count = self.tuning.handshake_count_max;
        let good = (1..=HANDSHAKE_COUNT_MAX).contains(&count);
        check("handshake_count_max", good, count, "1 to 256")
    }

    fn validate_times(&self) -> Result<(), TransportError> {
        for (field, value) in [
            ("connect_timeout", self.tuning.connect_timeout),
            ("handshake_timeout", self.tuning.handshake_timeout),
            ("backoff_min", self.tuning.backoff_min),
            ("backoff_max", self.tuning.backoff_max),
            ("write_timeout", self.tuning.write_timeout),
            ("progress_timeout", self.tuning.progress_timeout),
            ("keep_alive_interval", self.tuning.keep_alive_interval),
        ] {
            check_time(field, value, Duration::from_mins(5), "1 ms to 5 min")?;
        }
        let hour = Duration::from_hours(1);
        check_time("idle_timeout", self.tuning.idle_timeout, hour / 2, "1 ms to 30 min")?;
        check_time("bulk_idle_timeout", self.tuning.bulk_idle_timeout, hour, "1 ms to 1 h")?;
        check_time(
            "bulk_answer_timeout",
            self.tuning.bulk_answer_timeout,
            hour * 24,
            "1 ms to 24 h",
        )?;
        let backoff = format!("{:?}", self.tuning.backoff_min);
        check(
            "backoff_min",
            self.tuning.backoff_min <= self.tuning.backoff_max,
            backoff,
            "at most backoff_max",
        )?;
        let idle = format!("{:?}", self.tuning.idle_timeout);
        let good = self.tuning.idle_timeout >= self.tuning.keep_alive_interval * 2;
        check("idle_timeout", good, idle, "at least twice keep_alive_interval")
    }
}

fn check_time(
    field: &'static str,
    value: Duration,
    max: Duration,
    expected: &'static str,
) -> Result<(), TransportError> {
    let good = value >= Duration::from_millis(1) && value <= max;
    check(field, good, format!("{value:?}"), expected)
}

fn check(
    field: &'static str,
    good: bool,
    found: impl ToString,
    expected: &'static str,
) -> Result<(), TransportError> {
    if good {
        return Ok(());
    }
    Err(TransportError::InvalidConfig { field, found: found.to_string(), expected })
}

const _: () = assert!(
    PEER_COUNT_MAX == 64 && HANDSHAKE_COUNT_MAX == 256,
    "the messages of `validate` name the limits"
);

#[cfg(test)]
mod tests {
    use super::*;

    fn config_is_invalid(change: impl Fn(&mut TcpConfig), expected: &str) {
        let mut config = TcpConfig::unprotected();
        assert!(config.validate().is_ok(), "the defaults are valid");
        change(&mut config);
        let error = config.validate().expect_err("the change is invalid");
        assert_eq!(error.to_string(), expected);
    }

    #[test]
    fn errors_name_the_invalid_field() {
        let long = Duration::from_secs(100_000);
        let zero = Duration::ZERO;
        config_is_invalid(
            |c| c.listen.clear(),
            "invalid listen: found nothing, expected host:port",
        );
        config_is_invalid(
            |c| c.message_size_max = ByteSize::new(0),
            "invalid message_size_max: found 0 B, expected 1 B to 33 MiB",
        );
        config_is_invalid(
            |c| c.tuning.queue_count_max = 0,
            "invalid queue_count_max: found 0, expected at least 1",
        );
        config_is_invalid(
            |c| c.tuning.queue_size_max = ByteSize::mib(32),
            "invalid queue_size_max: found 32 MiB, expected at least message_size_max",
        );
        config_is_invalid(
            |c| c.tuning.progress_rate_min = ByteSize::new(0),
            "invalid progress_rate_min: found 0 B, expected at least 1 B",
        );
        config_is_invalid(
            |c| c.tuning.handshake_count_max = 257,
            "invalid handshake_count_max: found 257, expected 1 to 256",
        );
        config_is_invalid(
            |c| c.tuning.connect_timeout = zero,
            "invalid connect_timeout: found 0ns, expected 1 ms to 5 min",
        );
        config_is_invalid(
            |c| c.tuning.bulk_answer_timeout = long,
            "invalid bulk_answer_timeout: found 100000s, expected 1 ms to 24 h",
        );
        config_is_invalid(
            |c| c.tuning.backoff_min = Duration::from_secs(3),
            "invalid backoff_min: found 3s, expected at most backoff_max",
        );
        config_is_invalid(
            |c| c.tuning.idle_timeout = Duration::from_secs(1),
            "invalid idle_timeout: found 1s, expected at least twice keep_alive_interval",
        );
    }

    #[test]
    fn the_number_of_peers_is_limited() {
        config_is_invalid(
            |c| drop(c.peers.insert(c.member, "127.0.0.1:1".to_owned())),
            "invalid peers: found 0000000000000002, expected members other than this one",
        );
        config_is_invalid(
            |c| c.peers = (10..75).map(|id| (MemberId::new(id), String::new())).collect(),
            "invalid peers: found 65, expected at most 64",
        );
    }
}
