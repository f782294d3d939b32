//! Commands on their way to consensus, and the limits that this member enforces for them.

use std::sync::Arc;
use std::time::Duration;

use quorate_client::protocol::shared_payload;
use quorate_kv_api::receipts::WriteTag;
use quorate_kv_api::room::FullStore;
use quorate_kv_api::{Api, Caller, Constraint};
use quorate_kv_api::{Command, KvError, Response};
use quorate_mvcc::{LimitedPrefixes, Operation, Reader};
use quorate_types::since;

use super::MemberBackend;
use crate::client::base::backend::Backend as _;
use crate::client::base::pending::Pending;
use crate::error::Error;
use crate::member::admission::Rates;
use crate::member::{CommandResult, Member};

impl MemberBackend {
    /// Proposes a command once the member has started, unless this member refuses it.
    pub(crate) fn write(
        &self,
        command: Command,
        tag: Option<WriteTag>,
        timeout: Duration,
    ) -> Result<Pending<Response>, Error> {
        if self.member.startup.is_open() || self.passes_startup(&command) {
            return self.propose(command, tag, timeout);
        }
        let size = command.encoded_len();
        Ok(self.after_startup(timeout, size, move |backend, left| {
            backend.propose(command, tag, left).unwrap_or_else(|it| Pending::ready(Err(it)))
        }))
    }

    /// Returns whether a command does not wait for the start, because it needs no current keys or
    /// is refused anyway.
    fn passes_startup(&self, command: &Command) -> bool {
        let awaits_jump = self.member.reader().is_ok_and(|reader| reader.members().awaits_jump());
        let is_served = command.leaves_data_unchanged() || !awaits_jump;
        (command.overtakes() && is_served) || lacks_lease(&self.member)
    }

    fn propose(
        &self,
        mut command: Command,
        tag: Option<WriteTag>,
        timeout: Duration,
    ) -> Result<Pending<Response>, Error> {
        // A client takes the refusal of a withdrawal for the result of its write.
        let mut rated = None;
        let mut full = None;
        if !matches!(command, Command::Withdraw(_)) {
            if lacks_lease(&self.member) {
                return Err(KvError::Frozen.into());
            }
            let counted = self.counted_write(&mut command)?;
            // The state machine does not judge what a command only counts as.
            let is_judged = counted.is_none();
            let counted = counted.as_ref().unwrap_or(&command);
            full = self.check_room(counted, is_judged, timeout)?;
            rated = self.check_prefixes(counted, is_judged, &mut full)?;
        }
        let mut proposed_ms = 0;
        if command.may_start_timers() {
            proposed_ms = self.member.startup.time_of_day_ms(self.member.now());
        }
        let owner = if tag.is_none() { self.owner_of_lease(&command) } else { None };
        let caller = owner.as_ref().unwrap_or(self.caller());
        let mut payload = shared_payload(&command, caller, tag.as_ref(), proposed_ms);
        if let Some(full) = full {
            payload = full.mark(&payload);
        }
        let proposed = self.member.driver.propose(command.name(), payload, timeout);
        let may_be_repeated = matches!(command, Command::Extended(_) | Command::Group(_));
        let Some(prefixes) = rated.filter(|_| may_be_repeated) else {
            return Ok(self.pending(proposed, respond));
        };
        Ok(self.pending(proposed, move |member, response: CommandResult| {
            member.admission.refund(&Rates::of_repeated(&prefixes, &command, response.as_ref()));
            respond(member, response)
        }))
    }

    /// Returns the caller of a grant together with the user of the replica, which has to keep the
    /// lease when it gives up its data and becomes a remote client.
    fn owner_of_lease(&self, command: &Command) -> Option<Caller> {
        let user = self.member.replica_user.as_ref()?;
        if !matches!(command, Command::LeaseGrant(_) | Command::SessionGrant(_)) {
            return None;
        }
        let reader = self.member.reader().ok()?;
        let is_recorded = reader.members().version() >= since::LEASE_OWNERS
            && reader.auth().realm(Api::V3).user(user).is_some();
        is_recorded.then(|| self.caller().narrowed(Constraint::User(user.clone())))
    }

    /// Returns the write that a command counts as for the quota and for rates, if that is another.
    fn counted_write(&self, command: &mut Command) -> Result<Option<Command>, Error> {
        let member = &self.member;
        let counted = member.memory.limit().counted_write(&*member.reader()?, command);
        if let Command::GuardedRestore(request) = command {
            member.measure_room();
            // Counting a restore takes time, and one cannot be much larger than the state.
            let room = member.room.measured.lock().bytes();
            let room = room.filter(|room| room / 8 <= member.size());
            request.room = request.room.into_iter().chain(room).min();
        }
        counted.map_err(|error| member.read_error(error))
    }

    /// Refuses a command for which a disk, the memory or the quota has no room, unless it may make
    /// room. Such a one gets a mark, by which the state machine judges it.
    fn check_room(
        &self,
        command: &Command,
        is_judged: bool,
        timeout: Duration,
    ) -> Result<Option<FullStore>, Error> {
        let member = &self.member;
        if !member.has_room_for_copies(command)? {
            return Err(KvError::NoSpace.into());
        }
        let exceeds_quota = member.memory.quota.lacks_room(command, || member.size_for_quota());
        let lacks_room = exceeds_quota
            || !member.has_room_for(command.space_cost())
            || !member.has_memory_for(command);
        // Its transactions are then sent one by one, and the first ones may fit.
        if lacks_room && matches!(command, Command::Group(_)) {
            return Err(KvError::NoSpace.into());
        }
        let reader = member.reader()?;
        let has_alarm = reader.has_space_alarm() && command.space_cost() > 0;
        if !self.caller().is_application() {
            self.caller().validate()?;
            // The state machine decides, but a caller without the permission must raise no alarm.
            // An old cluster takes changes of its members, and does not check their callers.
            if exceeds_quota || has_alarm || reader.members().version() < since::USERS {
                self.gate.pass(&reader, Operation::Apply(command), || Ok(()))?;
            }
            let size = || member.size_for_quota();
            // In a full store, the reserve limits the leases of sessions.
            let is_of_reserve =
                matches!(command, Command::SessionGrant(_)) && (lacks_room || has_alarm);
            if !is_of_reserve {
                member.memory.steady_quota().check_leases(&reader, self.caller(), command, size)?;
            }
        }
        if !lacks_room && !has_alarm {
            return Ok(None);
        }
        // An operator may have just cleared the alarm at another member, so the log decides.
        // Without one, writes that cannot pass stay out of the log.
        let awaits_log =
            !lacks_room && (!member.fullness.ends_alarm || !command.has_plain_writes());
        if awaits_log || (is_judged && self.may_make_room(&reader, command)?) {
            return Ok(Some(FullStore { follows_alarm: !lacks_room, ..member.full_mark() }));
        }
        drop(reader);
        if exceeds_quota {
            member.raise_space_alarm(timeout);
        }
        Err(KvError::NoSpace.into())
    }

    fn may_make_room(&self, reader: &Reader, command: &Command) -> Result<bool, Error> {
        reader.may_make_room(command).map_err(|error| self.member.read_error(error.into()))
    }

    /// Checks the old versions of the prefixes of a command, and counts it against their writes per
    /// second. Returns the limited prefixes if it was counted.
    fn check_prefixes(
        &self,
        command: &Command,
        is_judged: bool,
        full: &mut Option<FullStore>,
    ) -> Result<Option<Arc<LimitedPrefixes>>, Error> {
        let Ok(reader) = self.member.reader() else { return Ok(None) };
        let Some(prefixes) = reader.limited_prefixes() else { return Ok(None) };
        let size = || self.member.size_for_quota();
        let mut share =
            self.member.memory.steady_quota().check_old_versions(&reader, command, size);
        // For a prefix with too many old versions, the store is full.
        if share.is_err() && is_judged && self.may_make_room(&reader, command)? {
            *full = Some(self.member.full_mark().for_old_versions(command));
            share = Ok(());
        }
        let rates = Rates::of(&prefixes, command);
        if rates.is_empty() && share.is_ok() {
            return Ok(None);
        }
        // A caller without the permission must not use up the writes of others. The state machine
        // refuses it, unless a grant is on its way to this member.
        let caller = self.caller();
        if !caller.is_application()
            && let Err(denied) = reader.authorized(caller, Operation::Apply(command), || Ok(()))
        {
            // The state machine would apply the other transactions of a group.
            let is_group = matches!(command, Command::Group(_));
            return if is_group { Err(self.member.read_error(denied)) } else { Ok(None) };
        }
        share.map_err(|error| self.member.read_error(error))?;
        self.member.admission.admit_write(&rates, self.member.now())?;
        Ok(Some(prefixes))
    }
}

fn respond(member: &Member, response: CommandResult) -> Result<Response, Error> {
    // The lease has ended since the proposal, so a successor may lack this write.
    if !matches!(response, Err(KvError::Frozen)) && lacks_lease(member) {
        return Err(Error::OutcomeUnknown);
    }
    Ok(member.signed(response?.into()))
}

fn lacks_lease(member: &Member) -> bool {
    member.is_of_replica && member.reader().is_ok_and(|reader| member.lacks_lease(&reader))
}
