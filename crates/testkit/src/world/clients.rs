//! Calls of clients, and their responses.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::backend::is_local_txn;
use quorate_kv_api::{
    AlarmResponse, KvError, Limits, Proposal, ResponseHeader, V2Read, V2Wait, check_v2_path,
};
use quorate_mvcc::RequestError;
use quorate_raft_node::core::{Input, ProposeError};

use super::World;
use super::steps::ReadSteps;
use crate::coverage::{features_of, refusal_name};
use crate::member::Ticket;
use crate::oracle::history::{Call, CallEnd, Record};
use crate::response::{LogReply, ReadData};
use crate::sabotage::Sabotage;
use crate::timeline::describe_record;
use crate::violation::Violation;
use crate::world::queue::Event;

impl World<'_> {
    /// Makes the call of a planned operation.
    pub(super) fn operation(&mut self, index: usize) -> Result<(), Violation> {
        let plan = self.plan;
        let operation = &plan.operations[index];
        let slot = self.slot(operation.member);
        let call = operation.request.call(&self.members[slot].seen, self.history.len());
        if self.is_quiet_for(&call) {
            self.queue.push(self.quiet_until, Event::Operation(index));
            return Ok(());
        }
        self.call_of_client(slot, call, PLAN_LIMITS, operation.timeout)?;
        Ok(())
    }

    /// Makes a call for a user's code, with the usual limits of a member; returns the ticket of the
    /// call. It may have ended already.
    pub(super) fn call_of_actor(
        &mut self,
        slot: usize,
        call: Call,
        timeout: Duration,
    ) -> Result<Ticket, Violation> {
        self.call(slot, call, Limits::default(), timeout)
    }

    pub(super) fn call(
        &mut self,
        slot: usize,
        call: Call,
        limits: Limits,
        timeout: Duration,
    ) -> Result<Ticket, Violation> {
        let deadline = self.members[slot].local_time(self.now) + timeout;
        let ticket = self.record_call(slot, &call, limits);
        if let Some(cause) = refusal(&call, &limits) {
            self.end_call(ticket, CallEnd::Refused(cause));
            return Ok(ticket);
        }
        let member = &self.members[slot];
        if member.running.is_none() || member.enrollment.is_lost {
            // Responses of a member that has lost its data have no guarantees.
            self.end_call(ticket, CallEnd::Failed);
            return Ok(ticket);
        }
        let by_clock = call.is_content_with_clock() && self.plan.clocks_keep_rates();
        let now = member.local_time(self.now);
        let is_confirmed = member.running.as_ref().is_some_and(|it| {
            let has_lease = it.core.serves_lease_reads_until().is_some_and(|end| now < end);
            it.core.serves_reads_at_once() || (by_clock && has_lease)
        });
        match call {
            Call::Write(_) if !self.admits(slot, ticket)? => {}
            Call::Write(payload) => {
                self.notify(slot, Input::Propose { ticket, payload, deadline });
            }
            call if call.is_parked() => self.park(slot, ticket, timeout)?,
            call if is_served_locally(&call) || self.reads_without_asking(slot) => {
                self.serve(slot, ticket)?;
            }
            _ if is_confirmed => {
                self.read_floors.called(ticket, self.consensus.commit());
                self.permit_read(slot, ticket)?;
            }
            _ => self.notify(slot, Input::Read { ticket, deadline, by_clock }),
        }
        Ok(ticket)
    }

    /// Records the start of a call.
    pub(super) fn record_call(&mut self, slot: usize, call: &Call, limits: Limits) -> Ticket {
        let ticket = self.history.len();
        self.counts.operations += 1;
        self.recorder.call(self.now, slot, call);
        self.history.push(Record {
            member: slot,
            incarnation: self.members[slot].incarnation,
            limits,
            call: call.clone(),
            called: self.now,
            ended: None,
        });
        ticket
    }

    fn reads_without_asking(&self, slot: usize) -> bool {
        match self.sabotage {
            Some(Sabotage::ReadUnconfirmed) => true,
            Some(Sabotage::ReadAsLeader) => self.members[slot].last.leads,
            _ => false,
        }
    }

    /// Handles the response to a command, or the rejection of a read.
    pub(super) fn on_response(
        &mut self,
        ticket: Ticket,
        result: Result<LogReply, ProposeError>,
    ) -> Result<(), Violation> {
        match result {
            Ok(reply) => {
                self.consensus.acknowledged(reply.index.get(), &self.holdings)?;
                self.end_call(ticket, CallEnd::Reply(reply));
                self.crash_all_after(ticket);
            }
            Err(ProposeError::ResponseLost) => {
                self.counts.responses_lost += 1;
                self.notify_actor_of_cause(ticket, ProposeError::ResponseLost);
                self.end_call(ticket, CallEnd::Lost);
            }
            Err(ProposeError::OutcomeUnknown)
                if self.sabotage != Some(Sabotage::UnknownIsFailure) =>
            {
                self.check_notified_in_time(ticket)?;
                self.notify_actor_of_cause(ticket, ProposeError::OutcomeUnknown);
                self.end_call(ticket, CallEnd::Unknown);
            }
            Err(cause) => {
                self.notify_actor_of_cause(ticket, cause);
                self.end_call(ticket, CallEnd::Failed);
            }
        }
        Ok(())
    }

    /// Checks that a call does not wait until its deadline although its member has applied the
    /// command. Only commands that a single call has made can be distinguished.
    fn check_notified_in_time(&self, ticket: Ticket) -> Result<(), Violation> {
        let record = &self.history[ticket];
        let Call::Write(payload) = &record.call else { return Ok(()) };
        let Some(running) = &self.members[record.member].running else { return Ok(()) };
        let applied = running.core.probe().applied.index;
        let is_same =
            |other: &&Record| matches!(&other.call, Call::Write(other) if other == payload);
        let is_late = self.applied.has_applied(payload, applied)
            && self.history.iter().filter(is_same).count() == 1;
        Violation::unless(!is_late, "answered-late", || {
            let asked = describe_record(record);
            format!("found nothing until the deadline, expected a response: {asked}")
        })
        .map_err(|violation| violation.about(ticket))
    }

    /// Reads from the member's own state, after it was permitted to.
    pub(super) fn serve(&mut self, slot: usize, ticket: Ticket) -> Result<(), Violation> {
        #[cfg(feature = "mutants")]
        crate::mutants::run_as(Some(slot));
        if let Some(running) = self.running(slot).filter(|it| it.machine.awaits_repair()) {
            running.repair.held_reads.push(ticket);
            return Ok(());
        }
        if !self.admits(slot, ticket)? {
            return Ok(());
        }
        let call = self.history[ticket].call.clone();
        let now = self.members[slot].local_time(self.now);
        let Some(running) = self.running(slot) else { return Ok(()) };
        let reader = running.machine.kv.store().reader();
        let mut steps = ReadSteps::new(self.plan.limits.step_records_max);
        let result = match &call {
            Call::Write(_) => return Ok(()),
            Call::Range(read) => steps.range(&reader, read).map(ReadData::Range),
            Call::ReadTxn(txn) => steps.txn(&reader, txn).map(ReadData::Txn),
            Call::Hash(revision) => steps.hash(&reader, *revision).map(ReadData::Hash),
            Call::LeaseTimeToLive(request) => {
                steps.time_to_live(&reader, request, now).map(ReadData::LeaseTimeToLive)
            }
            Call::Leases => Ok(ReadData::Leases(reader.leases(now))),
            Call::Alarms => {
                let header = ResponseHeader::at(reader.revision());
                Ok(ReadData::Alarms(AlarmResponse { header, alarms: reader.alarms() }))
            }
            Call::Members => {
                let header = ResponseHeader::at(reader.revision());
                Ok(ReadData::Members(reader.members().response(header)))
            }
            Call::Watch(query) | Call::WatchNow(query) => {
                reader.watch_now(query).map(ReadData::Watch)
            }
            Call::Collected(_) => Ok(ReadData::Collected),
            Call::V2(read) => steps.v2(&reader, read, now).map(ReadData::V2),
            // The response comes from where the call waits.
            Call::V2Wait(_) => return Ok(()),
        };
        steps.count(&mut self.counts);
        if let Ok(ReadData::LeaseTimeToLive(found)) = &result {
            self.check_time_left(slot, found)?;
        }
        self.found(slot, ticket, result)
    }

    /// Handles the result of a read from the state of a member.
    pub(super) fn found(
        &mut self,
        slot: usize,
        ticket: Ticket,
        result: Result<ReadData, RequestError>,
    ) -> Result<(), Violation> {
        let result = match result {
            Ok(found) => Ok(found),
            Err(RequestError::Refused(cause)) => Err(cause),
            Err(error) => {
                let detail = format!("member {}: {error}", slot + 1);
                return Err(Violation::new("state-readable", detail));
            }
        };
        self.end_call(ticket, CallEnd::Read(result));
        Ok(())
    }

    /// Ends a call. This is the only place where that happens.
    pub(super) fn end_call(&mut self, ticket: Ticket, ending: CallEnd) {
        let record = &mut self.history[ticket];
        let seen = &mut self.members[record.member].seen;
        match &ending {
            CallEnd::Reply(reply) => seen.learn_reply(reply),
            CallEnd::Read(Ok(found)) => seen.learn_found(found),
            _ => {}
        }
        match &ending {
            CallEnd::Reply(_) | CallEnd::Read(_) | CallEnd::Refused(_) => {
                self.counts.operations_done += 1;
            }
            CallEnd::Failed => self.counts.operations_failed += 1,
            CallEnd::Unknown | CallEnd::Lost => self.counts.operations_unknown += 1,
        }
        self.trace.fold(ticket as u64);
        self.recorder.call_end(self.now, ticket, &ending);
        let record = &mut self.history[ticket];
        self.trace
            .line(self.now, || format!("call {ticket} at {} ends: {ending:?}", record.member));
        record.ended = Some((self.now, ending));
        self.restricted.remove(&ticket);
        self.notify_actor(ticket);
        self.notify_watcher(ticket);
    }

    /// Counts the features of the calls that a store responded to, and the causes of refusals.
    pub(crate) fn features(&self) -> BTreeMap<&'static str, u64> {
        let mut counts = BTreeMap::new();
        for record in &self.history {
            let (names, refused) = match record.ending() {
                Some(CallEnd::Reply(reply)) => {
                    (features_of(&record.call), reply.result.as_ref().err())
                }
                Some(CallEnd::Read(result)) => (features_of(&record.call), result.as_ref().err()),
                Some(CallEnd::Refused(cause)) => (Vec::new(), Some(cause)),
                Some(CallEnd::Failed | CallEnd::Unknown | CallEnd::Lost) | None => continue,
            };
            for name in names.into_iter().chain(refused.map(refusal_name)) {
                *counts.entry(name).or_default() += 1;
            }
        }
        counts
    }

    /// Ends the calls that wait at a member at the end of its incarnation.
    pub(super) fn abandon_calls(&mut self, slot: usize) {
        let incarnation = self.members[slot].incarnation;
        // Calls wait for a few seconds at most, so the open ones are near the end.
        let first = self.history.len().saturating_sub(CALLS_OPEN_MAX);
        for ticket in first..self.history.len() {
            let record = &self.history[ticket];
            if record.ended.is_none() && (record.member, record.incarnation) == (slot, incarnation)
            {
                let write = matches!(record.call, Call::Write(_));
                self.end_call(ticket, if write { CallEnd::Unknown } else { CallEnd::Failed });
            }
        }
    }
}

/// Returns whether a member responds from its own state without a quorum, by the rule of the
/// production code.
fn is_served_locally(call: &Call) -> bool {
    match call {
        Call::ReadTxn(txn) => is_local_txn(txn),
        _ => call.is_local(),
    }
}

/// Returns the error of an invalid request, as the client of a real member does before it sends
/// anything.
pub(super) fn refusal(call: &Call, limits: &Limits) -> Option<KvError> {
    let checked = match call {
        Call::Write(payload) => match Proposal::decode(payload) {
            Some(Proposal { command: Some(command), .. }) => command.validate(limits),
            Some(_) => Err(KvError::MalformedCommand),
            // Real clients only send commands; here the state machine must reject other bytes.
            None => Ok(()),
        },
        Call::Range(read) => read.range.validate(limits),
        Call::ReadTxn(txn) => txn.validate(limits),
        Call::V2(V2Read { path, .. }) | Call::V2Wait(V2Wait { path, .. }) => check_v2_path(path),
        _ => Ok(()),
    };
    checked.err()
}

/// Limits for planned operations: lower than usual, so that some operations exceed them.
const PLAN_LIMITS: Limits = Limits {
    txn_ops_max: 40,
    request_bytes_max: 8_192,
    key_bytes_max: 1_024,
    value_bytes_max: 8_192,
    lease_ttl_min: 1,
    watches_max: 100,
};

/// More calls than can be open at once.
const CALLS_OPEN_MAX: usize = 20_000;
