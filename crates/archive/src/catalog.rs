//! The objects of an archive; see `docs/disk_format.md`.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use prost::Message as _;

use crate::segment::SegmentHead;

/// What an archive had at one time.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// The claim with the highest generation.
    pub claim: Option<Claim>,
    /// From the oldest data to the newest.
    pub backups: Vec<BackupName>,
    /// The last head of some chains, by generation. A base from which no restore leads there is
    /// left out.
    pub heads: BTreeMap<u64, SegmentHead>,
    /// The segment that is missing, or why the last one of a chain cannot be read. Its head is then
    /// that of the one before.
    pub damage: Option<String>,
    /// The objects that stand for the names under which it was claimed.
    pub(crate) names: Vec<String>,
    /// The seconds since 1970 at the listing.
    pub time: u64,
}

/// The right of one cluster to write in a generation.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Claim {
    /// The number of the generation.
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// The cluster that has the right.
    #[prost(fixed64, tag = "2")]
    pub cluster: u64,
    /// The cluster that has made the first claim for these data.
    #[prost(fixed64, tag = "3")]
    pub origin: u64,
    /// The last generation whose latest writes were given up; 0 for none.
    #[prost(uint64, tag = "4")]
    pub given_up: u64,
    /// The name of the service; empty for none.
    #[prost(string, tag = "5")]
    pub service: String,
    /// The revision of the cluster at the time of the claim.
    #[prost(int64, tag = "6")]
    pub revision: i64,
    /// The lease with which the generation begins; 0 for none.
    #[prost(uint32, tag = "7")]
    pub lease_seconds: u32,
}

/// A backup, and how far the segments after it lead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RestorePlan {
    /// The backup.
    pub backup: BackupName,
    /// The generation whose chain is replayed last.
    pub generation: u64,
    /// The entry that a restore must reach; 0 if any will do.
    pub index: u64,
    /// The revision that it has then.
    pub revision: i64,
    /// The seconds since 1970 at which that was saved.
    pub time: u64,
}

/// What the name of a backup says. Newer data sort later, whatever the clocks say.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct BackupName {
    /// Its generation; 0 if its cluster makes no claims.
    pub generation: u64,
    /// Whether it has all writes of that generation.
    pub is_final: bool,
    /// Its newest revision.
    pub revision: i64,
    /// The seconds since 1970.
    pub time: u64,
    /// The cluster that has written it. In generation 0: the first one that had its data.
    pub cluster: u64,
    /// Whether it is in the format of age.
    pub is_encrypted: bool,
}

impl Catalog {
    /// Returns whether it has no claim, no backup and no segment.
    pub fn is_blank(&self) -> bool {
        self.claim.is_none() && self.backups.is_empty() && self.heads.is_empty()
    }

    /// Returns whether a service with this name has used it.
    pub fn has_name(&self, service: &str) -> bool {
        self.claim.as_ref().is_some_and(|it| it.service == service)
            || self.names.contains(&object_of(service))
    }

    /// Returns the number of the last generation.
    pub fn generation(&self) -> u64 {
        let claimed = self.claim.as_ref().map_or(0, |claim| claim.generation);
        let shipped = self.heads.keys().next_back().copied().unwrap_or(0);
        claimed.max(shipped).max(self.backups.last().map_or(0, |backup| backup.generation))
    }

    /// Returns the last head of the last generation.
    pub fn last_head(&self) -> Option<&SegmentHead> {
        self.heads.get(&self.generation())
    }

    /// Returns what a seal of the last generation follows: its last head, or else its claim as a
    /// head with the number 0.
    pub fn chain_end(&self) -> Option<SegmentHead> {
        if let Some(head) = self.last_head() {
            return Some(head.clone());
        }
        let claim = self.claim.as_ref().filter(|claim| claim.generation == self.generation())?;
        Some(SegmentHead {
            generation: claim.generation,
            cluster: claim.cluster,
            revision: claim.revision,
            lease_seconds: claim.lease_seconds,
            is_encrypted: self.is_encrypted(),
            saved_generation: self.saved_generation(),
            ..SegmentHead::default()
        })
    }

    /// Takes a head that has been read or written since the listing.
    pub fn note_head(&mut self, head: &SegmentHead) {
        if self.heads.get(&head.generation).is_none_or(|known| known.number < head.number) {
            self.heads.insert(head.generation, head.clone());
        }
    }

    /// Returns the way to the newest data, through the backups that are usable.
    pub fn plan(&self, is_usable: impl Fn(&BackupName) -> bool) -> Option<RestorePlan> {
        let newest = *self.backups.iter().rfind(|backup| is_usable(backup))?;
        let first_later = newest.generation + u64::from(newest.is_final);
        let mut later = self.heads.range(first_later..).rev();
        let by_chain = later.find_map(|(_, head)| self.plan_along(head, &is_usable));
        Some(by_chain.unwrap_or(RestorePlan::of_backup(newest)))
    }

    /// Returns the way to all that one chain has saved.
    ///
    /// It prefers the base, because a later backup may be that of a copy of the cluster.
    fn plan_along(
        &self,
        head: &SegmentHead,
        is_usable: impl Fn(&BackupName) -> bool,
    ) -> Option<RestorePlan> {
        if head.saved_index == 0 {
            return None;
        }
        let others = self.backups.iter().rev().copied().filter(|other| head.may_continue(other));
        let backup = head.base().into_iter().chain(others).find(is_usable)?;
        Some(RestorePlan {
            backup,
            generation: head.generation,
            index: head.saved_index,
            revision: head.saved_revision.max(backup.revision),
            time: if head.saved_index == head.last() { head.time } else { backup.time },
        })
    }

    /// Returns the generation with the newest saved data; 0 for none.
    pub fn saved_generation(&self) -> u64 {
        self.plan(|_| true).map_or(0, |plan| plan.generation)
    }

    /// Returns whether its newest data are encrypted.
    pub fn is_encrypted(&self) -> bool {
        let backup = self.backups.last();
        match self.heads.values().next_back() {
            Some(head) if backup.is_none_or(|backup| backup.generation <= head.generation) => {
                head.is_encrypted
            }
            _ => backup.is_some_and(|backup| backup.is_encrypted),
        }
    }

    /// Returns whether a backup is a final one of the last generation.
    pub fn ends_with(&self, backup: &BackupName) -> bool {
        backup.is_final && backup.generation == self.generation()
    }

    /// Returns the highest revision that it knows of.
    pub fn revision(&self) -> i64 {
        let claimed = self.claim.iter().map(|claim| claim.revision);
        let shipped = self.heads.values().map(|head| head.revision);
        let backed_up = self.backups.iter().map(|backup| backup.revision);
        claimed.chain(shipped).chain(backed_up).max().unwrap_or(0)
    }

    /// Returns how long before the listing something was written. That is unknown if it is dated
    /// after the listing, because one of the two clocks is wrong.
    pub fn age_of(&self, time: u64) -> Option<Duration> {
        let is_possible = time <= self.time.saturating_add(CLOCKS_DIFFER_BY_SECONDS);
        is_possible.then(|| Duration::from_secs(self.time.saturating_sub(time)))
    }
}

impl RestorePlan {
    /// Returns the plan that takes a backup, and whatever follows it in its generation.
    pub fn of_backup(backup: BackupName) -> Self {
        let BackupName { generation, revision, time, .. } = backup;
        Self { backup, generation, index: 0, revision, time }
    }
}

impl Claim {
    pub(crate) fn name_of(generation: u64) -> String {
        format!("{generation:010}.claim")
    }

    pub(crate) fn generation_in(name: &str) -> Option<u64> {
        let generation: u32 = name.strip_suffix(".claim")?.parse().ok()?;
        Some(generation.into()).filter(|it| Self::name_of(*it) == name)
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let body = [&[CLAIM_VERSION][..], &self.encode_to_vec()].concat();
        [&body[..], &crc32c::crc32c(&body).to_be_bytes()].concat()
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (body, sum) = bytes.split_last_chunk()?;
        let claim = Self::decode(body.strip_prefix(&[CLAIM_VERSION])?).ok();
        claim.filter(|_| crc32c::crc32c(body).to_be_bytes() == *sum)
    }
}

impl BackupName {
    /// Returns whether it can be the name of a backup of this cluster at this revision.
    pub fn describes(&self, cluster: u64, revision: i64) -> bool {
        self.revision == revision && (self.cluster == cluster || self.generation == 0)
    }

    /// Returns `None` for the name of any other object.
    pub fn parse(name: &str) -> Option<Self> {
        let mut parts = name.split('.').next()?.rsplit('-');
        let parsed = Self {
            revision: parts.next()?.parse().ok()?,
            time: parts.next()?.parse().ok()?,
            cluster: u64::from_str_radix(parts.next()?, 16).ok()?,
            generation: parts.next().map_or(Ok(0), str::parse::<u32>).ok()?.into(),
            is_final: name.contains(".final."),
            is_encrypted: name.ends_with(".age"),
        };
        (parsed.to_string() == name).then_some(parsed)
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { generation, cluster, time, revision, .. } = self;
        if *generation > 0 {
            write!(f, "{generation:010}-")?;
        }
        let kind = if self.is_final { ".final" } else { "" };
        let format = if self.is_encrypted { ".age" } else { "" };
        write!(f, "{cluster:016x}-{time}-{revision}{kind}.backup{format}")
    }
}

/// Returns the name of the object that records a name of the service.
pub(crate) fn object_of(service: &str) -> String {
    format!("{:08x}.service", crc32c::crc32c(service.as_bytes()))
}

const CLAIM_VERSION: u8 = 1;
/// Clocks that work differ by less.
const CLOCKS_DIFFER_BY_SECONDS: u64 = 5;
