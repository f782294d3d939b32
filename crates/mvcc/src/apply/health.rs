//! Commands about cluster health: alarms and the comparison of the members' hashes.

use quorate_kv_api::{
    AlarmRequest, AlarmResponse, HashMarkRequest, HashReportRequest, ResponseHeader,
};
use quorate_types::since;

use crate::RequestError;
use crate::apply::execute::{Execute, Execution};
use crate::members::comparison::{HashMark, HashVerdict, UNKNOWN_MEMBER};

impl Execute for AlarmRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<AlarmResponse, RequestError> {
        let alarms = execution.cluster.alarms.apply(self)?;
        Ok(AlarmResponse { header: execution.header(), alarms })
    }

    fn changes_content(&self) -> bool {
        false
    }
}

/// Starts a hash comparison at the log entry being applied.
impl Execute for HashMarkRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        let index = execution.head.applied.index.get();
        let revision = execution.head.revision;
        let members = execution.cluster.members().clone();
        if execution.follows(since::HASH_MAJORITY) && execution.cluster.comparison.end(&members) {
            execution.cluster.alarms.raise_corrupt(UNKNOWN_MEMBER);
        }
        execution.cluster.comparison.begin(HashMark { index, revision });
        Ok(ResponseHeader::at(revision))
    }

    fn changes_content(&self) -> bool {
        false
    }
}

/// Records a member's hash. Members that differ from a majority repair themselves. Without a
/// majority, and in clusters of earlier versions, a difference raises the `Corrupt` alarm.
impl Execute for HashReportRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        let is_by_majority = execution.follows(since::HASH_MAJORITY);
        let cluster = &mut *execution.cluster;
        let members = cluster.members().clone();
        if is_by_majority {
            match cluster.comparison.vote(self, &members) {
                Some(HashVerdict::Undecided) => cluster.alarms.raise_corrupt(UNKNOWN_MEMBER),
                Some(HashVerdict::Decided) => cluster.alarms.clear_corrupt(UNKNOWN_MEMBER),
                None => {}
            }
        } else {
            for member in cluster.comparison.add(self) {
                cluster.alarms.raise_corrupt(member);
            }
        }
        Ok(ResponseHeader::at(execution.revision()))
    }

    fn changes_content(&self) -> bool {
        false
    }
}
