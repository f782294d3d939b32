//! Commands about cluster health: alarms and the comparison of the members' hashes.

use quorate_kv_api::{
    AlarmRequest, AlarmResponse, CommandResponse, HashMarkRequest, HashReportRequest,
    ResponseHeader,
};

use crate::RequestError;
use crate::cluster::comparison::HashMark;
use crate::commands::execute::{Execute, Execution};

impl Execute for AlarmRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<CommandResponse, RequestError> {
        let alarms = execution.cluster.alarms.apply(self)?;
        Ok(AlarmResponse { header: execution.header(), alarms }.into())
    }

    fn changes_content(&self) -> bool {
        false
    }
}

/// Starts a hash comparison at the log entry being applied.
impl Execute for HashMarkRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<CommandResponse, RequestError> {
        let index = execution.head.applied.index.get();
        let revision = execution.head.revision;
        execution.cluster.comparison.begin(HashMark { index, revision });
        Ok(ResponseHeader::at(revision).into())
    }

    fn changes_content(&self) -> bool {
        false
    }
}

/// Records a member's hash and raises the `Corrupt` alarm for members that differ.
impl Execute for HashReportRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<CommandResponse, RequestError> {
        for member in execution.cluster.comparison.add(self) {
            execution.cluster.alarms.raise_corrupt(member);
        }
        Ok(ResponseHeader::at(execution.revision()).into())
    }

    fn changes_content(&self) -> bool {
        false
    }
}
