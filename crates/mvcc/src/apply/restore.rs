//! Restores and undos: keys get the values that they had at an earlier revision.

use quorate_kv_api::room::FullStore;
use quorate_kv_api::undo::{
    ConflictRule, ExpiryChanges, UndoOptions, UndoneKeys, is_restored, needs_expiry_check,
};
use quorate_kv_api::{
    Caller, Command, CommandRequest as _, DiffPage, DiffQuery, Difference, GuardedRestoreRequest,
    KeySpan, KeyValue, KvError, PutRequest, Restored, jobs,
};
use quorate_types::since;

use crate::apply::execute::Execution;
use crate::history::check_readable;
use crate::history::differences::{DiffRules, has_other_version, read_page};
use crate::keys::record::{KeyTtl, decode_live};
use crate::keys::source::Source as _;
use crate::{Operation, RequestError, StoreError};

impl Execution<'_, '_> {
    /// Applies the differences between the current revision and the requested one.
    pub(super) fn restore(
        &mut self,
        caller: &Caller,
        request: &GuardedRestoreRequest,
    ) -> Result<Restored, RequestError> {
        match self.follows(since::GUARDED_RESTORES) {
            true => self.cluster.alarms.check_intact()?,
            false => self.cluster.alarms.check_write()?,
        }
        let undone = match &request.undo {
            Some(undo) => Some(self.keys_to_undo(request, undo)?),
            None => self.check_revisions(request).map(|()| None)?,
        };
        self.check_restore(caller, request, undone.as_ref())?;
        let mut restored = Restored::default();
        self.visit_keys(request, undone.as_ref(), |execution, difference, is_restored| {
            match is_restored {
                true => execution.put_back(difference, &mut restored)?,
                false => restored.skipped += 1,
            }
            Ok(())
        })?;
        assert_eq!(restored.put + restored.deleted, self.changes(), "each key changes once");
        restored.revision = self.revision();
        Ok(restored)
    }

    fn check_revisions(&self, request: &GuardedRestoreRequest) -> Result<(), RequestError> {
        check_readable(self.head, request.restore.revision)?;
        let Some(revision) = request.restore.unchanged_since else { return Ok(()) };
        check_readable(self.head, revision)?;
        match has_other_version(&*self.changeset, self.back_to(request, revision), PAGE_RECORDS)? {
            true => Err(KvError::ChangedSince { revision }.into()),
            false => Ok(()),
        }
    }

    /// Finds the first keys of an undo, and refuses conflicts for which the caller has no rule.
    fn keys_to_undo(
        &mut self,
        request: &GuardedRestoreRequest,
        undo: &UndoOptions,
    ) -> Result<UndoneKeys, RequestError> {
        for range in &undo.ranges {
            check_readable(self.head, range.last)?;
            check_readable(self.head, range.after)?;
        }
        let undone = self.read_undone(undo, &request.restore.span())?;
        let mut first = None;
        let mut count = 0;
        self.visit_undone(request, undo, &undone, |execution, difference, conflicts| {
            if conflicts
                && undo.rule_for(&difference.key) == ConflictRule::Refuse
                && execution.restores(request, difference)
            {
                first.get_or_insert_with(|| difference.key.to_vec());
                count += 1;
            }
            Ok(())
        })?;
        match first {
            Some(key) => Err(KvError::UndoConflict { key, count }.into()),
            None => Ok(undone),
        }
    }

    /// Reads the first keys of a span that an undo concerns. No result depends on how many.
    fn read_undone(&self, undo: &UndoOptions, span: &KeySpan) -> Result<UndoneKeys, RequestError> {
        let mut undone = UndoneKeys::new(true).within(self.changeset.size_max());
        for range in &undo.ranges {
            let mut rest = Some(range.backwards(span.clone()));
            while let Some(query) = rest.and_then(|query| undone.narrowed(query)) {
                let page = self.read_differences(&query)?;
                for step in page.differences {
                    let mut current = None;
                    if let Some(record) = self.changeset.live(&step.key)? {
                        let header = decode_live(&step.key, &record)?;
                        current = Some(header.key_value(step.key.clone(), &record));
                    }
                    let earlier = undone.left_before(&step, &current);
                    let expiry = ExpiryChanges {
                        before_range: self.has_other_expiry(&earlier, &step.after)?,
                        since_found: self.has_other_expiry(&current, &step.after)?,
                        since_left: self.has_other_expiry(&current, &step.before)?,
                    };
                    undone.add(step, current, expiry);
                }
                rest = page.next.map(|next| query.continued(next));
            }
        }
        Ok(undone)
    }

    /// Returns whether two versions of a key are equal, except for their times to live.
    fn has_other_expiry(
        &self,
        one: &Option<KeyValue>,
        other: &Option<KeyValue>,
    ) -> Result<bool, StoreError> {
        if !needs_expiry_check(one, other) {
            return Ok(false);
        }
        self.with_diff_rules(|rules| rules.has_other_expiry(&*self.changeset, [one, other]))
    }

    /// Calls `visit` with the `first` keys of an undo and all others, and whether they conflict.
    fn visit_undone(
        &mut self,
        request: &GuardedRestoreRequest,
        undo: &UndoOptions,
        first: &UndoneKeys,
        mut visit: impl FnMut(&mut Self, &Difference, bool) -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        first
            .differences()
            .try_for_each(|(difference, conflicts)| visit(self, difference, conflicts))?;
        let mut rest = first.rest_of(request.restore.span());
        while let Some(span) = rest {
            let page = self.read_undone(undo, &span)?;
            page.differences()
                .try_for_each(|(difference, conflicts)| visit(self, difference, conflicts))?;
            rest = page.rest_of(span);
        }
        Ok(())
    }

    /// Checks the puts of a restore before any of them is made: their space, and their leases.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M252, M256))]
    fn check_restore(
        &mut self,
        caller: &Caller,
        request: &GuardedRestoreRequest,
        undone: Option<&UndoneKeys>,
    ) -> Result<(), RequestError> {
        let taken = self.cluster.timeline.restored_size().saturating_sub(request.restored_size);
        let room = request.room.map(|room| room.saturating_sub(taken));
        let room = if self.cluster.alarms.is_full() { Some(0) } else { room };
        if room.is_none() && (!request.includes_leased || caller.is_application()) {
            return Ok(());
        }
        let mut cost = 0;
        let mut freed = 0;
        // A restore that mostly deletes passes beyond its room. The reserve serves its few puts.
        let spare = if self.has_reserve() { FullStore::RESERVE_SIZE_MAX } else { 0 };
        self.visit_keys(request, undone, |execution, difference, is_restored| {
            if let Some(current) = difference.before.filter(|_| is_restored) {
                freed += space_of(&PutRequest::new(current.key, current.value));
            }
            let Some(old) = difference.after.filter(|_| is_restored) else { return Ok(()) };
            let put = PutRequest::new(old.key, old.value).lease(old.lease);
            cost += space_of(&put);
            if put.lease != 0 {
                execution.authorize(caller, Operation::Apply(&Command::Put(put)))?;
            }
            let is_too_large = room.is_some_and(|room| cost > room.max(spare));
            if is_too_large { Err(KvError::NoSpace.into()) } else { Ok(()) }
        })?;
        if room.is_some_and(|room| cost > room) && freed < 2 * cost {
            return Err(KvError::NoSpace.into());
        }
        self.cluster.timeline.note_restore(if room.is_some() { cost } else { 0 });
        Ok(())
    }

    /// Returns whether a restore changes a key that differs.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M250))]
    fn restores(&self, request: &GuardedRestoreRequest, difference: &Difference) -> bool {
        match self.follows(since::GUARDED_RESTORES) {
            true => is_restored(difference, request.includes_leased),
            false => !difference.has_lease_ended,
        }
    }

    /// Calls `visit` with each key that differs, and with whether it is changed.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M439))]
    fn visit_keys(
        &mut self,
        request: &GuardedRestoreRequest,
        undone: Option<&UndoneKeys>,
        mut visit: impl FnMut(&mut Self, Difference, bool) -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        let Some((undone, undo)) = undone.zip(request.undo.as_ref()) else {
            let query = self.back_to(request, request.restore.revision);
            return self.visit_differences(query, |execution, difference| {
                let is_restored = execution.restores(request, &difference);
                visit(execution, difference, is_restored)
            });
        };
        self.visit_undone(request, undo, undone, |execution, difference, conflicts| {
            let overwrites = undo.rule_for(&difference.key) == ConflictRule::Overwrite;
            let is_restored = execution.restores(request, difference) && (overwrites || !conflicts);
            visit(execution, difference.clone(), is_restored)
        })
    }

    /// Reads the differences page by page. The changes of this command are newer than both
    /// revisions, so they do not affect later pages.
    fn visit_differences(
        &mut self,
        query: DiffQuery,
        mut visit: impl FnMut(&mut Self, Difference) -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        let mut rest = Some(query);
        while let Some(query) = rest {
            let page = self.read_differences(&query)?;
            for difference in page.differences {
                visit(self, difference)?;
            }
            rest = page.next.map(|next| query.continued(next));
        }
        Ok(())
    }

    fn read_differences(&self, query: &DiffQuery) -> Result<DiffPage, StoreError> {
        self.with_diff_rules(|rules| read_page(&*self.changeset, rules, query, PAGE_RECORDS))
    }

    fn with_diff_rules<T>(&self, read: impl FnOnce(&DiffRules<'_>) -> T) -> T {
        let engine = &**self.changeset.shared.engine();
        let timer = |kv: &KeyValue| self.cluster.expiry.get(engine, &kv.key, kv.mod_revision);
        read(&DiffRules {
            has_hold: &|key| Ok(self.cluster.holds.all.contains_key(key)),
            timer: &timer,
            cluster_version: self.cluster.members().version(),
        })
    }

    fn back_to(&self, request: &GuardedRestoreRequest, to: i64) -> DiffQuery {
        DiffQuery { span: request.restore.span(), from: self.head.revision, to }
    }

    fn put_back(&mut self, wanted: Difference, counts: &mut Restored) -> Result<(), RequestError> {
        if self.has_labels() {
            let value = wanted.after.as_ref().map(|kv| kv.value.clone());
            self.jobs.note_restoring(self.changeset, &wanted.key, value)?;
        }
        if self.has_job_steps() {
            self.note_restored_job(&wanted)?;
        }
        if let Some(old) = wanted.after {
            let ttl = self.former_ttl(&old)?.or_else(|| self.ttl_of_untimed_job(&wanted.key));
            self.put_expiring(&PutRequest::new(wanted.key, old.value).lease(old.lease), ttl)?;
            counts.put += 1;
        } else if let (Some(header), record) = self.old(&wanted.key, false)? {
            self.delete(&wanted.key, &header, &record)?;
            counts.deleted += 1;
        }
        Ok(())
    }

    /// Makes a restored job due if it waits or is claimed, and its timer is unknown, as that of an
    /// old version is after an import. Only a timer ends those states.
    fn ttl_of_untimed_job(&self, key: &[u8]) -> Option<KeyTtl> {
        let (folder, id) = jobs::split(key, jobs::LATER).or(jobs::split(key, jobs::TAKEN))?;
        let is_job = self.has_job_steps() && self.jobs.is_restored(folder, id);
        is_job.then_some(KeyTtl { ttl_ms: 1, is_job })
    }
}

/// Returns the space of a put. A single one may count its value once, as in etcd. But each value
/// is in two tables, and a restore may have as many as the store.
fn space_of(put: &PutRequest) -> u64 {
    put.space_cost() + put.value.len() as u64
}

/// The number of keys that a restore compares before it changes them.
const PAGE_RECORDS: usize = 1_000;
