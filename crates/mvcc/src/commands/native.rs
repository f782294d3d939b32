//! Native commands: restores, time marks, limits by prefix and holds.

use quorate_kv_api::{
    CommandResponse, Difference, HoldRequest, KvError, NativeCommand, PutRequest, RestoreRequest,
    Restored, TxnResponse,
};

use crate::RequestError;
use crate::commands::execute::Execution;
use crate::keys::source::Source as _;
use crate::past::check_readable;
use crate::past::differences::{DiffQuery, has_other_version, read_page};

impl Execution<'_, '_> {
    /// Executes a native command that its caller may make.
    pub(super) fn native(
        &mut self,
        command: &NativeCommand,
    ) -> Result<CommandResponse, RequestError> {
        command.validate()?;
        if command.written_key().is_some() {
            self.cluster.alarms.check_write()?;
        }
        match command {
            NativeCommand::Restore(request) => {
                return Ok(TxnResponse::from(self.restore(request)?).into());
            }
            NativeCommand::MarkTime(mark) => self.cluster.timeline.mark(mark, self.head),
            NativeCommand::SetLimits(request) => {
                self.cluster.accounts.set(&*self.changeset, &request.prefix, request.limits)?;
            }
            NativeCommand::HoldHistory(request) => self.hold(request)?,
            _ => return Err(KvError::MalformedCommand.into()),
        }
        Ok(self.header().into())
    }

    /// Applies the differences between the current revision and the requested one, page by page.
    /// The changes of this command are newer than both, so they do not affect later pages.
    fn restore(&mut self, request: &RestoreRequest) -> Result<Restored, RequestError> {
        check_readable(self.head, request.revision)?;
        let current = self.head.revision;
        let back_to = |to| DiffQuery { span: request.span(), from: current, to };
        if let Some(revision) = request.unchanged_since {
            check_readable(self.head, revision)?;
            if has_other_version(&*self.changeset, back_to(revision), PAGE_RECORDS)? {
                return Err(KvError::ChangedSince { revision }.into());
            }
        }
        let mut restored = Restored::default();
        let mut rest = Some(back_to(request.revision));
        while let Some(query) = rest {
            let page = read_page(&*self.changeset, &query, PAGE_RECORDS)?;
            for difference in page.differences {
                self.put_back(difference, &mut restored)?;
            }
            rest = page.next.map(|next| query.continued(next));
        }
        assert_eq!(restored.put + restored.deleted, self.changes(), "each key changes once");
        restored.revision = self.revision();
        Ok(restored)
    }

    fn put_back(&mut self, wanted: Difference, counts: &mut Restored) -> Result<(), RequestError> {
        match wanted.after {
            // A lock or registration must not come back without its owner.
            Some(_) if wanted.has_lease_ended => counts.skipped += 1,
            Some(old) => {
                self.put(&PutRequest::new(wanted.key, old.value).lease(old.lease))?;
                counts.put += 1;
            }
            None => {
                if let (Some(header), record) = self.old(&wanted.key, false)? {
                    self.delete(&wanted.key, &header, &record)?;
                    counts.deleted += 1;
                }
            }
        }
        Ok(())
    }

    fn hold(&mut self, request: &HoldRequest) -> Result<(), RequestError> {
        self.cluster.holds.check_room(&*self.changeset, &request.key)?;
        if self.changeset.live_header(&request.key)?.is_none() {
            let position = (self.head.revision + 1).to_string();
            self.put(&PutRequest::new(request.key.clone(), position))?;
        }
        // The hold cannot be rolled back, so no refusal may follow it.
        self.cluster.accounts.check()?;
        Ok(self.cluster.holds.set(&*self.changeset, request)?)
    }
}

/// The number of keys that a restore compares before it changes them.
const PAGE_RECORDS: usize = 1_000;
