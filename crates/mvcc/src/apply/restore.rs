//! Restores: keys get the values that they had at an earlier revision.

use quorate_kv_api::protocol::Command;
use quorate_kv_api::{
    Caller, CommandRequest as _, DiffQuery, Difference, GuardedRestoreRequest, KvError, PutRequest,
    Restored,
};

use crate::apply::execute::Execution;
use crate::history::check_readable;
use crate::history::differences::{has_other_version, read_page};
use crate::{Operation, RequestError};

impl Execution<'_, '_> {
    /// Applies the differences between the current revision and the requested one.
    pub(super) fn restore(
        &mut self,
        caller: &Caller,
        request: &GuardedRestoreRequest,
    ) -> Result<Restored, RequestError> {
        match self.is_guarded() {
            true => self.cluster.alarms.check_intact()?,
            false => self.cluster.alarms.check_write()?,
        }
        check_readable(self.head, request.restore.revision)?;
        if let Some(revision) = request.restore.unchanged_since {
            check_readable(self.head, revision)?;
            if has_other_version(&*self.changeset, self.back_to(request, revision), PAGE_RECORDS)? {
                return Err(KvError::ChangedSince { revision }.into());
            }
        }
        self.check_restore(caller, request)?;
        let mut restored = Restored::default();
        self.visit_differences(request, |execution, difference| {
            match execution.restores(request, &difference) {
                true => execution.put_back(difference, &mut restored)?,
                false => restored.skipped += 1,
            }
            Ok(())
        })?;
        assert_eq!(restored.put + restored.deleted, self.changes(), "each key changes once");
        restored.revision = self.revision();
        Ok(restored)
    }

    /// Checks the puts of a restore before any of them is made: their space, and their leases.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M252, M256))]
    fn check_restore(
        &mut self,
        caller: &Caller,
        request: &GuardedRestoreRequest,
    ) -> Result<(), RequestError> {
        let taken = self.cluster.timeline.restored_size().saturating_sub(request.restored_size);
        let room = request.room.map(|room| room.saturating_sub(taken));
        let room = if self.cluster.alarms.is_full() { Some(0) } else { room };
        if room.is_none() && (!request.includes_leased || caller.is_application()) {
            return Ok(());
        }
        let mut cost = 0;
        self.visit_differences(request, |execution, difference| {
            let is_restored = execution.restores(request, &difference);
            let Some(old) = difference.after.filter(|_| is_restored) else { return Ok(()) };
            let put = PutRequest::new(old.key, old.value).lease(old.lease);
            cost += space_of(&put);
            if put.lease != 0 {
                execution.authorize(caller, Operation::Apply(&Command::Put(put)))?;
            }
            if room.is_some_and(|room| cost > room) { Err(KvError::NoSpace.into()) } else { Ok(()) }
        })?;
        self.cluster.timeline.note_restore(room.map_or(0, |_| cost));
        Ok(())
    }

    /// Returns whether a restore changes a key that differs. A key with a lease stands for its
    /// owner: it must neither come back without the owner, nor vanish under it.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M250))]
    fn restores(&self, request: &GuardedRestoreRequest, difference: &Difference) -> bool {
        match (self.is_guarded(), request.includes_leased) {
            _ if difference.has_lease_ended => false,
            (false, _) => true,
            (true, true) => !difference.is_bookkeeping,
            (true, false) => !difference.is_skipped(),
        }
    }

    /// Reads the differences page by page. The changes of this command are newer than both
    /// revisions, so they do not affect later pages.
    fn visit_differences(
        &mut self,
        request: &GuardedRestoreRequest,
        mut visit: impl FnMut(&mut Self, Difference) -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        let mut rest = Some(self.back_to(request, request.restore.revision));
        while let Some(query) = rest {
            let has_hold = |key: &[u8]| Ok(self.cluster.holds.all.contains_key(key));
            let page = read_page(&*self.changeset, &has_hold, &query, PAGE_RECORDS)?;
            for difference in page.differences {
                visit(self, difference)?;
            }
            rest = page.next.map(|next| query.continued(next));
        }
        Ok(())
    }

    fn back_to(&self, request: &GuardedRestoreRequest, to: i64) -> DiffQuery {
        DiffQuery { span: request.restore.span(), from: self.head.revision, to }
    }

    fn put_back(&mut self, wanted: Difference, counts: &mut Restored) -> Result<(), RequestError> {
        if let Some(old) = wanted.after {
            let ttl = self.former_ttl(&old)?;
            self.put_expiring(&PutRequest::new(wanted.key, old.value).lease(old.lease), ttl)?;
            counts.put += 1;
        } else if let (Some(header), record) = self.old(&wanted.key, false)? {
            self.delete(&wanted.key, &header, &record)?;
            counts.deleted += 1;
        }
        Ok(())
    }
}

/// Returns the space of a put. A single one may count its value once, as in etcd. But each value
/// is in two tables, and a restore may have as many as the store.
fn space_of(put: &PutRequest) -> u64 {
    put.space_cost() + put.value.len() as u64
}

/// The number of keys that a restore compares before it changes them.
const PAGE_RECORDS: usize = 1_000;
