//! The tables of a file that only replicas have.

use serde::Deserialize;

use super::{Time, without_echo};

/// One key for each method of `Replicas`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WrittenReplicas {
    pub(crate) dns: Option<String>,
    pub(crate) stateful_set: Option<String>,
    pub(crate) list: Option<Vec<String>>,
    pub(crate) name: Option<String>,
    pub(crate) former_name: Option<String>,
    pub(crate) first_ordinal: Option<u32>,
    pub(crate) voters: Option<usize>,
    pub(crate) standbys: Option<usize>,
    pub(crate) leader_zone: Option<String>,
    pub(crate) replace_after: Option<Time>,
    pub(crate) forget_after: Option<Time>,
    pub(crate) may_create: Option<bool>,
    pub(crate) without_volumes: Option<bool>,
    pub(crate) without_archive: Option<bool>,
    pub(crate) may_lose_data_after: Option<Time>,
    pub(crate) grace_period: Option<Time>,
    pub(crate) metrics_at: Option<String>,
}

/// One key for each method of `Archive`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WrittenArchive {
    pub(crate) url: String,
    #[serde(default, deserialize_with = "without_echo")]
    pub(crate) key: Option<String>,
    pub(crate) unencrypted: Option<bool>,
    pub(crate) interval: Option<Time>,
    pub(crate) keep: Option<usize>,
    pub(crate) loss_max: Option<Time>,
}
