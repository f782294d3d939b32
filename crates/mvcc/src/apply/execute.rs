//! Execution of a single command.

use std::cell::Cell;

use quorate_kv_api::room::FullStore;
use quorate_kv_api::{Caller, CommandRow, ResponseHeader};
use quorate_types::CommandId;

use crate::RequestError;
use crate::apply::changeset::Changeset;
use crate::apply::cluster_state::ClusterState;
use crate::apply::job_groups::JobChanges;
use crate::keys::FollowUp;
use crate::keys::record::Revision;
use crate::keys::response::ResponseRoom;
use crate::tables::meta::Head;
use crate::v2::V2Writer;

/// A command that can be executed.
pub(crate) trait Execute: CommandRow {
    /// Executes the command. A change increases the revision by one. If the command fails after its
    /// first change, the caller must roll back its changes.
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<Self::Response, RequestError>;

    /// Returns whether the alarm `Corrupt` blocks the command, because it could increase the
    /// difference between members with different data.
    fn changes_content(&self) -> bool {
        true
    }
}

/// The execution of one command. All its changes share one main revision, unless it is a group.
pub(crate) struct Execution<'a, 'p> {
    /// Keys and leases.
    pub(crate) changeset: &'a mut Changeset<'p>,
    /// The head of the store before the command.
    pub(crate) head: &'a mut Head,
    /// Members, alarms and the hash comparison.
    pub(crate) cluster: &'a mut ClusterState,
    /// The v2 store.
    pub(crate) v2: &'a mut V2Writer,
    /// The id of the command.
    pub(crate) id: CommandId,
    /// The caller of the command.
    pub(crate) caller: Caller,
    /// The mark of the command's member, if that knew of no room.
    pub(super) full: Option<FullStore>,
    /// The bytes of the current keys and leases that the command has added, less those it has
    /// ended.
    pub(super) growth: i64,
    /// The space left in the response.
    pub(crate) room: ResponseRoom,
    /// The labelled jobs that the command has changed.
    pub(super) jobs: JobChanges,
    /// What follows from the command in a revision of its own.
    pub(super) deferred: FollowUp,
    /// The last version from before the command that was found to have no timer, and has got none.
    pub(super) untimed: Cell<Option<Revision>>,
    /// The head after the command, if that has skipped revisions.
    pub(super) jumped: Option<Head>,
    /// The number of changes so far, which is the sub revision of the next change.
    changes: i64,
}

impl<'a, 'p> Execution<'a, 'p> {
    pub(crate) fn new(
        changeset: &'a mut Changeset<'p>,
        head: &'a mut Head,
        (cluster, v2): (&'a mut ClusterState, &'a mut V2Writer),
        id: CommandId,
        room: ResponseRoom,
    ) -> Self {
        Self {
            changeset,
            head,
            cluster,
            v2,
            id,
            caller: Caller::default(),
            full: None,
            growth: 0,
            room,
            jobs: JobChanges::default(),
            deferred: FollowUp::new(),
            untimed: Cell::new(None),
            jumped: None,
            changes: 0,
        }
    }

    /// Returns the revision that ranges within the command see.
    pub(crate) fn revision(&self) -> i64 {
        if self.changes > 0 { self.head.revision + 1 } else { self.head.revision }
    }

    pub(crate) fn header(&self) -> ResponseHeader {
        ResponseHeader::at(self.revision())
    }

    /// Returns the number of changes so far.
    pub(crate) fn changes(&self) -> i64 {
        self.changes
    }

    /// Begins to count the changes of the next revision.
    pub(super) fn reset_changes(&mut self) {
        self.changes = 0;
        self.growth = 0;
    }

    /// Returns the revision for the next change.
    pub(crate) fn next_revision(&mut self) -> Revision {
        let revision = Revision::new(self.head.revision + 1, self.changes);
        self.changes += 1;
        revision
    }
}
