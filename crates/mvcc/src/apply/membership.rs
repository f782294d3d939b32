//! Membership commands. They do not change the stored data, so no alarm blocks them: resolving an
//! alarm may require a membership change.

use quorate_kv_api::generation::{GenerationRequest, JumpRequest};
use quorate_kv_api::{
    KvError, MemberPublishRequest, MembersChangeRequest, MembersFoundRequest, MembersResponse,
    ResponseHeader, VersionRequest,
};

use crate::RequestError;
use crate::apply::execute::{Execute, Execution};
use crate::members::jumps::jump_distance;

impl Execute for MembersFoundRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        let index = execution.head.applied.index.get();
        execution.cluster.members_mut().found(self, index)?;
        Ok(ResponseHeader::at(execution.revision()))
    }

    fn changes_content(&self) -> bool {
        false
    }
}

impl Execute for MembersChangeRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<MembersResponse, RequestError> {
        let index = execution.head.applied.index.get();
        let header = execution.header();
        let members = execution.cluster.members_mut();
        members.change(self, index)?;
        Ok(members.response(header))
    }

    fn changes_content(&self) -> bool {
        false
    }
}

/// Updates the attributes of a member. A member can publish only its own.
impl Execute for MemberPublishRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        let published = self.member.as_ref().ok_or(KvError::InvalidMember)?;
        if published.id != execution.id.origin.get() {
            return Err(KvError::InvalidMember.into());
        }
        execution.cluster.members_mut().publish(published)?;
        Ok(ResponseHeader::at(execution.revision()))
    }

    fn changes_content(&self) -> bool {
        false
    }
}

impl Execute for VersionRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        execution.cluster.members_mut().raise_version(self.version)?;
        Ok(ResponseHeader::at(execution.revision()))
    }

    fn changes_content(&self) -> bool {
        false
    }
}

impl Execute for GenerationRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        if execution.cluster.members().generation == self.from && self.to != self.from {
            execution.cluster.members_mut().generation = self.to;
        }
        Ok(execution.header())
    }

    fn changes_content(&self) -> bool {
        false
    }
}

/// It changes no key, so it makes its revision itself.
impl Execute for JumpRequest {
    fn execute(&self, execution: &mut Execution<'_, '_>) -> Result<ResponseHeader, RequestError> {
        if !execution.cluster.members().awaits_jump {
            return Ok(execution.header());
        }
        let distance = jump_distance(execution.head.revision.unsigned_abs(), self.time_us);
        let head = execution.head.after_gap(distance)?;
        if execution.cluster.replay_end.is_some_and(|end| head.revision > end) {
            return Err(KvError::Frozen.into());
        }
        execution.cluster.members_mut().awaits_jump = false;
        execution.v2.jump(self.time_us);
        execution.jumped = Some(head);
        Ok(ResponseHeader::at(head.revision))
    }

    fn changes_content(&self) -> bool {
        false
    }
}
