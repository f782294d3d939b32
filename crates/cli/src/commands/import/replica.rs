//! An import that receives the changes of its source through a watch.

use std::time::{Duration, Instant};

use quorate::migration::Import;
use quorate_kv_api::{
    AlarmRequest, AlarmResponse, Event, HashKvRequest, HashKvResponse, LeaseLeasesResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, StoredAuth, StoredChange, StoredLease,
};
use tonic::{Code, Status, Streaming};

use super::download;
use crate::failure::Failure;
use crate::progress;
use crate::remote::messages::{AuthStatus, NameList, WatchResponse};
use crate::remote::{Remote, StopReason};
use crate::source::Scratch;

/// An import and its watch on one connection.
pub(super) struct Replica<'a> {
    import: &'a mut Import,
    remote: &'a Remote,
    watch: Streaming<WatchResponse>,
    /// The revision of the last event, and the number of its events so far.
    position: (i64, i64),
}

/// Returns whether the source no longer has the revisions that the copy needs.
pub(super) fn is_overtaken(stop: &StopReason) -> bool {
    matches!(stop, StopReason::Call(status) if status.code() == Code::OutOfRange)
}

impl<'a> Replica<'a> {
    pub(super) fn new(import: &'a mut Import, remote: &'a Remote) -> Result<Self, StopReason> {
        let position = (import.revision(), 0);
        let watch = remote.watch(position.0 + 1)?;
        Ok(Self { import, remote, watch, position })
    }

    pub(super) fn revision(&self) -> i64 {
        self.import.revision()
    }

    pub(super) fn flush(&self) -> Result<(), StopReason> {
        Ok(self.import.flush()?)
    }

    /// Adds events for `duration`, or until the revision `last` is complete.
    pub(super) fn receive(&mut self, duration: Duration, last: i64) -> Result<(), StopReason> {
        let begun = Instant::now();
        while self.revision() < last
            && let Some(left) = duration.checked_sub(begun.elapsed())
            && let Some(response) = self.remote.within(left, self.watch.message())
        {
            let response = response?.ok_or_else(|| Status::unavailable("the watch has ended"))?;
            if response.compact_revision != 0 {
                return Err(overtaken());
            }
            if response.is_canceled {
                return Err(Status::unavailable(response.cancel_reason).into());
            }
            let is_complete = !response.is_fragment && !response.events.is_empty();
            response.events.into_iter().try_for_each(|event| self.add(event))?;
            if is_complete {
                self.import.advance(self.position.0)?;
            }
        }
        Ok(())
    }

    /// Adds events until the revision `last` is complete.
    pub(super) fn catch_up(&mut self, last: i64) -> Result<(), StopReason> {
        while self.revision() < last {
            let before = self.position;
            self.receive(SILENCE_MAX, last)?;
            if self.position == before && self.revision() < last {
                return Err(Status::deadline_exceeded("the watch sends no events").into());
            }
        }
        Ok(())
    }

    /// Compares the hashes of both sides at the current revision of the source, and returns that
    /// revision and the hash.
    pub(super) fn verify(&mut self) -> Result<(i64, u32), StopReason> {
        let _spinner = progress::spinner("comparing hashes");
        let mut difference = String::new();
        // A member that is behind, or is compacting, can return another hash for a moment.
        for _ in 0..COMPARISONS_MAX {
            let theirs: HashKvResponse =
                self.remote.call("Maintenance/HashKV", HashKvRequest::default())?;
            let revision = if theirs.hash_revision > 0 {
                theirs.hash_revision
            } else {
                theirs.header.revision
            };
            self.catch_up(revision)?;
            let ours = self.import.hash(revision, theirs.compact_revision)?;
            if ours == Some(theirs.hash) {
                return Ok((revision, theirs.hash));
            }
            let ours = ours.map_or("unknown".to_owned(), |hash| hash.to_string());
            difference =
                format!("at revision {revision} its hash is {ours} instead of {}", theirs.hash);
            self.receive(Duration::from_secs(1), i64::MAX)?;
        }
        let failure = Failure::new(format!("the copy differs from the source: {difference}"));
        Err(failure.advice(DIFFERENT).into())
    }

    /// Copies what a watch does not report: leases, alarms and users, and of a source that runs
    /// Quorate also the timers of its keys and its other rows.
    pub(super) fn copy_the_rest(&mut self, scratch: &Scratch) -> Result<(), StopReason> {
        if self.import.has_own_rows()? {
            self.import.replace_own_rows(&mut download(self.remote, scratch)?.0)?;
        }
        let auth = self.auth(scratch)?;
        let alarms: AlarmResponse =
            self.remote.call("Maintenance/Alarm", AlarmRequest::default())?;
        let listed: LeaseLeasesResponse = self.remote.call("Lease/LeaseLeases", ())?;
        let mut leases = Vec::new();
        for id in listed.leases.into_iter().map(|lease| lease.id) {
            let request = LeaseTimeToLiveRequest { id, keys: false };
            let lease: LeaseTimeToLiveResponse =
                self.remote.call("Lease/LeaseTimeToLive", request)?;
            let remaining_ttl = lease.ttl.max(RECONNECTION_SECONDS).min(lease.granted_ttl);
            // Otherwise it was revoked meanwhile.
            if lease.granted_ttl > 0 {
                leases.push(StoredLease { id, ttl: lease.granted_ttl, remaining_ttl });
            }
        }
        Ok(self.import.replace(&leases, &alarms.alarms, &auth)?)
    }

    /// Returns the current users. Only a snapshot has the hashes of their passwords, so another one
    /// is fetched if they may have changed.
    fn auth(&self, scratch: &Scratch) -> Result<StoredAuth, StopReason> {
        let ours = self.import.auth()?;
        let has_none =
            |method| self.remote.call::<NameList>(method, ()).map(|it| it.names.is_empty());
        let is_current = match self.remote.call::<AuthStatus>("Auth/AuthStatus", ()) {
            Ok(theirs) => (theirs.is_enabled, theirs.revision) == (ours.is_enabled, ours.revision),
            // etcd 3.4 does not report its auth revision.
            Err(status) if status.code() == Code::Unimplemented => {
                let is_empty = ours.users.is_empty() && ours.roles.is_empty();
                is_empty && has_none("Auth/UserList")? && has_none("Auth/RoleList")?
            }
            Err(status) => return Err(status.into()),
        };
        Ok(if is_current { ours } else { download(self.remote, scratch)?.0.summary().auth.clone() })
    }

    fn add(&mut self, event: Event) -> Result<(), StopReason> {
        let (current, count) = self.position;
        if event.revision() != current {
            // Each revision has an event. Old versions of etcd drop a deletion at the compact
            // revision without notice.
            if event.revision() != current + 1 {
                return Err(overtaken());
            }
            if count > 0 {
                self.import.advance(current)?;
            }
            self.position = (current + 1, 0);
        }
        self.import.add(StoredChange { sub: self.position.1, event })?;
        self.position.1 += 1;
        Ok(())
    }
}

fn overtaken() -> StopReason {
    Status::out_of_range("the source has compacted revisions that are not copied yet").into()
}

pub(super) const DIFFERENT: &str = "Check that the members of the source agree, with `etcdctl \
    endpoint hashkv --cluster`. Then remove the new folder and repeat the import.";

/// A watch that is behind and sends nothing for this long is opened again.
const SILENCE_MAX: Duration = Duration::from_secs(60);

const COMPARISONS_MAX: usize = 3;

/// No lease loses its keys before its holder had this long to reach the new cluster, or its whole
/// time to live.
const RECONNECTION_SECONDS: i64 = 60;
