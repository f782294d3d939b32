//! Commands of this member's callers, from arrival to response.

pub(super) mod batching;
mod deadlines;
pub(super) mod early_responses;
pub(super) mod forwarded;
#[cfg(feature = "mutants")]
mod mutations;
pub(super) mod pace;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Backoff, CommandId, Instant, LoggedCommand, MemberId, SequenceMap};

use self::batching::QueuedCommands;
use self::deadlines::Deadlines;
use super::config::Tuning;
use super::outputs::ProposeError;
use crate::wire::{CommandBatch, WireCommand};

/// Decides from the payload of a command whether it is urgent. Urgent commands pass all others in
/// every queue, so they must be short, and callers cannot rely on their order relative to others.
pub type IsUrgent = fn(&[u8]) -> bool;

/// All commands of this member's callers that have no response yet.
pub(super) struct Proposals<T> {
    member: MemberId,
    incarnation: u64,
    next_sequence: u64,
    pub(super) is_urgent: IsUrgent,
    /// The commands without a response, by sequence.
    pending: SequenceMap<OpenProposal<T>>,
    /// Number and size of the urgent commands in `pending`, and of the others. Each kind has limits
    /// of its own, so that neither takes the room of the other.
    urgent_load: ProposalLoad,
    load: ProposalLoad,
    /// The sequences of urgent commands to be proposed or forwarded, in ascending order.
    urgent_queue: VecDeque<u64>,
    /// The sequences of other commands to be proposed or forwarded, in ascending order.
    queue: VecDeque<u64>,
    /// Payload bytes that were taken from `queue` and are not known to be in the leader's log.
    sent_size: u64,
    /// The deadlines of `pending`, so that expiry need not scan every command.
    deadlines: Deadlines,
}

/// Commands that wait for a response.
#[derive(Clone, Copy, Default)]
struct ProposalLoad {
    count: usize,
    /// Payload bytes.
    size: u64,
}

struct OpenProposal<T> {
    ticket: T,
    payload: Bytes,
    is_urgent: bool,
    deadline: Instant,
    /// When it was last proposed or forwarded; `None` while it is in the queue.
    sent: Option<Instant>,
    /// How often it was proposed or forwarded. After the first time it may be applied at any
    /// moment.
    sent_count: u32,
    /// Whether it is in the leader's log: this member received it in an append message.
    logged: bool,
}

impl<T> OpenProposal<T> {
    /// Returns how much it contributes to [`Proposals::sent_size`].
    fn sent_size(&self) -> u64 {
        let counts = !self.is_urgent && self.sent.is_some() && !self.logged;
        if counts { self.payload.len() as u64 } else { 0 }
    }
}

impl<T> Proposals<T> {
    /// Creates the state without commands. The first command gets the sequence `first_sequence`.
    pub(super) fn new(member: MemberId, incarnation: u64, first_sequence: u64) -> Self {
        Self {
            member,
            incarnation,
            next_sequence: first_sequence,
            is_urgent: |_| false,
            pending: SequenceMap::default(),
            urgent_load: ProposalLoad::default(),
            load: ProposalLoad::default(),
            urgent_queue: VecDeque::new(),
            queue: VecDeque::new(),
            sent_size: 0,
            deadlines: Deadlines::default(),
        }
    }

    /// Adds a caller's command, or returns its ticket if too many of its kind are pending.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M193))]
    pub(super) fn add(
        &mut self,
        ticket: T,
        payload: Bytes,
        deadline: Instant,
        tuning: &Tuning,
    ) -> Result<(), (T, ProposeError)> {
        let is_urgent = (self.is_urgent)(&payload);
        let (load, queue) = match is_urgent {
            true => (&mut self.urgent_load, &mut self.urgent_queue),
            false => (&mut self.load, &mut self.queue),
        };
        let size = load.size + payload.len() as u64;
        let too_many = load.count >= tuning.commands_pending_max;
        let too_large = load.count > 0 && size > tuning.commands_pending_size_max.bytes();
        if too_many || too_large {
            return Err((ticket, ProposeError::Overloaded));
        }
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        *load = ProposalLoad { count: load.count + 1, size };
        queue.push_back(sequence);
        self.deadlines.add(deadline, sequence);
        let sent = None;
        let sent_count = 0;
        let logged = false;
        let pending =
            OpenProposal { ticket, payload, is_urgent, deadline, sent, sent_count, logged };
        self.pending.push(sequence, pending);
        Ok(())
    }

    /// Removes a command from all queues.
    fn remove(&mut self, sequence: u64) -> Option<OpenProposal<T>> {
        let removed = self.pending.remove(sequence)?;
        let (load, queue) = match removed.is_urgent {
            true => (&mut self.urgent_load, &mut self.urgent_queue),
            false => (&mut self.load, &mut self.queue),
        };
        if removed.sent.is_none()
            && let Ok(position) = queue.binary_search(&sequence)
        {
            queue.remove(position);
        }
        self.deadlines.remove(removed.deadline, sequence);
        load.count -= 1;
        load.size -= removed.payload.len() as u64;
        self.sent_size -= removed.sent_size();
        Some(removed)
    }

    /// Returns the lowest sequence without a response.
    fn floor(&self) -> u64 {
        self.pending.first_key().unwrap_or(self.next_sequence)
    }

    /// Assigns an id to a command of this member itself, which needs no response and is proposed at
    /// once.
    pub(super) fn name_internal(&mut self, payload: Bytes) -> WireCommand {
        let floor = self.floor();
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        let id = CommandId { origin: self.member, incarnation: self.incarnation, sequence };
        WireCommand::new(LoggedCommand { id, floor, payload })
    }

    /// Takes the waiting urgent commands in order of arrival, to propose or forward them now. If
    /// that fails, the caller must call [`Self::take_back`].
    pub(super) fn take_urgent(&mut self, now: Instant) -> Vec<WireCommand> {
        let urgent = std::mem::take(&mut self.urgent_queue);
        urgent.into_iter().map(|sequence| self.send(sequence, now)).collect()
    }

    /// Does the same for the urgent commands whose payload is chosen.
    pub(super) fn take_urgent_if(
        &mut self,
        choose: fn(&[u8]) -> bool,
        now: Instant,
    ) -> Vec<WireCommand> {
        let is_chosen = |sequence: &u64| {
            self.pending.get(*sequence).is_some_and(|pending| choose(&pending.payload))
        };
        let (chosen, rest): (VecDeque<_>, _) =
            self.urgent_queue.iter().copied().partition(is_chosen);
        self.urgent_queue = rest;
        chosen.into_iter().map(|sequence| self.send(sequence, now)).collect()
    }

    /// Returns the payload of a command that was sent and has no response yet.
    pub(super) fn sent_payload(&self, id: CommandId) -> Option<&[u8]> {
        let is_own = id.origin == self.member && id.incarnation == self.incarnation;
        let pending = self.pending.get(id.sequence)?;
        (is_own && pending.sent_count > 0).then_some(&pending.payload[..])
    }

    /// Takes the first waiting command that is not urgent, under the same conditions.
    pub(super) fn take_next(&mut self, now: Instant) -> Option<WireCommand> {
        let sequence = self.queue.pop_front()?;
        Some(self.send(sequence, now))
    }

    fn send(&mut self, sequence: u64, now: Instant) -> WireCommand {
        let floor = self.floor();
        let pending = self.pending.get_mut(sequence).expect("what is queued is pending");
        pending.sent = Some(now);
        pending.sent_count += 1;
        self.sent_size += pending.sent_size();
        let id = CommandId { origin: self.member, incarnation: self.incarnation, sequence };
        WireCommand::new(LoggedCommand { id, floor, payload: pending.payload.clone() })
    }

    /// Returns the commands taken at `now` to their queues.
    pub(super) fn take_back(&mut self, now: Instant) {
        self.queue_again(|pending| pending.sent == Some(now));
    }

    /// Returns all commands to their queues, because the member that received them may no longer
    /// lead.
    pub(super) fn take_all_back(&mut self) {
        self.queue_again(|_| true);
    }

    /// Returns commands to their queues that were forwarded long ago and may be lost. Unless they
    /// are few and small, the wait doubles with each attempt, so that retries do not add load to a
    /// slow cluster. Commands known to be in the leader's log are not lost.
    pub(super) fn take_lost_back(&mut self, now: Instant, timeout: Duration) {
        let are_few = self.pending.len() <= CHEAP_COUNT_MAX;
        let backoff = Backoff::new(timeout, timeout.saturating_mul(RESEND_FACTOR_MAX));
        self.queue_again(|pending| {
            let is_cheap = are_few && pending.payload.len() <= CHEAP_SIZE_MAX;
            let doublings = if is_cheap { 0 } else { pending.sent_count.saturating_sub(1) };
            let wait = backoff.pause_at(doublings);
            let overdue = pending.sent.is_some_and(|sent| now >= sent + wait);
            overdue && !pending.logged
        });
    }

    #[cfg_attr(feature = "mutants", quorate_types::seeded(M21))]
    fn queue_again(&mut self, choose: impl Fn(&OpenProposal<T>) -> bool) {
        let mut again = Vec::new();
        for (sequence, pending) in self.pending.iter_mut() {
            if pending.sent.is_some() && choose(pending) {
                self.sent_size -= pending.sent_size();
                (pending.sent, pending.logged) = (None, false);
                again.push((sequence, pending.is_urgent));
            }
        }
        for (sequence, is_urgent) in again {
            let queue = if is_urgent { &mut self.urgent_queue } else { &mut self.queue };
            queue.push_back(sequence);
        }
        self.urgent_queue.make_contiguous().sort();
        self.queue.make_contiguous().sort();
    }

    /// Notes that the current leader has a command of this member in its log.
    pub(super) fn note_logged(&mut self, id: CommandId) {
        if id.origin == self.member
            && id.incarnation == self.incarnation
            && let Some(pending) = self.pending.get_mut(id.sequence)
        {
            self.sent_size -= pending.sent_size();
            pending.logged = true;
        }
    }

    /// Whether a command that is not urgent is waiting.
    pub(super) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Returns the waiting commands. Urgent ones are not counted.
    pub(super) fn queued(&self) -> QueuedCommands {
        let count = self.queue.len();
        let size = self.load.size / self.load.count.max(1) as u64 * count as u64;
        QueuedCommands { count, size, has_urgent: !self.urgent_queue.is_empty() }
    }

    /// Whether a command was sent and has no response yet.
    pub(super) fn has_sent(&self) -> bool {
        self.pending.len() > self.queue.len() + self.urgent_queue.len()
    }

    /// Returns the payload bytes of commands that were sent and are not known to be in the leader's
    /// log, without urgent ones.
    pub(super) fn sent_size(&self) -> u64 {
        self.sent_size
    }

    /// Removes an applied command and returns its ticket, if its caller is still waiting.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M74, M22, M101))]
    pub(super) fn finish(&mut self, id: CommandId) -> Option<T> {
        let is_current = id.incarnation == self.incarnation;
        if id.origin != self.member || !is_current {
            return None;
        }
        let pending = self.remove(id.sequence);
        let pending = pending?;
        Some(pending.ticket)
    }

    /// Removes and returns the commands past their deadline.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M55, M56))]
    pub(super) fn expire(&mut self, now: Instant) -> Vec<(T, ProposeError)> {
        let mut expired = Vec::new();
        while let Some((_, sequence)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            let pending = self.remove(sequence).expect("what has a deadline is pending");
            let ever_sent = pending.sent_count > 0;
            let error =
                if ever_sent { ProposeError::OutcomeUnknown } else { ProposeError::TimedOut };
            expired.push((pending.ticket, error));
        }
        expired
    }

    /// Returns the ids of all commands that were sent and have no response yet.
    pub(super) fn sent(&self) -> Vec<CommandId> {
        let sent = self.pending.iter().filter(|(_, pending)| pending.sent_count > 0);
        let origin = self.member;
        let incarnation = self.incarnation;
        sent.map(|(sequence, _)| CommandId { origin, incarnation, sequence }).collect()
    }

    /// Returns when the next command expires.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| deadline)
    }

    /// Returns the number of commands without a response.
    pub(super) fn pending_count(&self) -> usize {
        self.pending.len()
    }
}

/// A command without a response is sent again after one election timeout, then after two, four, and
/// from then on eight.
const RESEND_FACTOR_MAX: u32 = 8;

/// So many commands of so many bytes each are no load worth a longer wait.
const CHEAP_COUNT_MAX: usize = 64;
const CHEAP_SIZE_MAX: usize = 1_024;

/// Splits commands into batches of at most `size_max` bytes, but at least one command each.
pub(super) fn split(commands: Vec<WireCommand>, size_max: u64) -> Vec<CommandBatch> {
    if !commands.is_empty()
        && commands.iter().map(|command| command.size() as u64).sum::<u64>() <= size_max
    {
        return vec![CommandBatch::new(commands)];
    }
    let mut batches: Vec<CommandBatch> = Vec::new();
    let mut size = 0;
    for command in commands {
        size += command.size() as u64;
        match batches.last_mut() {
            Some(batch) if size <= size_max => batch.commands.push(command),
            _ => {
                size = command.size() as u64;
                batches.push(CommandBatch::new(vec![command]));
            }
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATE: Instant = Instant::from_nanos(1_000);
    const TIMEOUT: Duration = Duration::from_nanos(10);

    fn proposals() -> Proposals<&'static str> {
        Proposals::new(MemberId::new(1), 4, 1)
    }

    fn id(sequence: u64) -> CommandId {
        CommandId { origin: MemberId::new(1), incarnation: 4, sequence }
    }

    fn add(proposals: &mut Proposals<&'static str>, name: &'static str) {
        let tuning = Tuning::default();
        proposals.add(name, Bytes::from(name), LATE, &tuning).expect("room");
    }

    fn take_all(proposals: &mut Proposals<&'static str>, now: Instant) -> Vec<WireCommand> {
        let mut taken = proposals.take_urgent(now);
        taken.extend(std::iter::from_fn(|| proposals.take_next(now)));
        taken
    }

    fn take(proposals: &mut Proposals<&'static str>, now: u64) -> Vec<u64> {
        take_all(proposals, Instant::from_nanos(now))
            .iter()
            .map(|command| command.sequence)
            .collect()
    }

    #[test]
    fn the_floor_is_the_oldest_command_without_a_response() {
        let mut proposals = proposals();
        ["a", "b", "c"].into_iter().for_each(|name| add(&mut proposals, name));
        take_all(&mut proposals, Instant::ZERO);
        assert_eq!(proposals.finish(id(1)), Some("a"));
        assert_eq!(proposals.finish(id(1)), None);
        add(&mut proposals, "d");
        let commands = take_all(&mut proposals, Instant::ZERO);
        assert_eq!(commands.len(), 1);
        assert_eq!((commands[0].sequence, commands[0].floor), (4, 2));
    }

    #[test]
    fn the_outcome_of_an_expired_command_is_unknown_only_if_it_was_sent() {
        let mut proposals = proposals();
        add(&mut proposals, "sent");
        take_all(&mut proposals, Instant::ZERO);
        add(&mut proposals, "queued");
        assert!(proposals.expire(Instant::from_nanos(999)).is_empty());
        let expired = proposals.expire(LATE);
        assert_eq!(
            expired,
            [("sent", ProposeError::OutcomeUnknown), ("queued", ProposeError::TimedOut)]
        );
        assert_eq!(proposals.pending_count(), 0);
        assert!(proposals.queue.is_empty() && proposals.deadlines.first().is_none());
    }

    #[test]
    fn commands_without_a_response_are_sent_again_with_backoff_unless_they_are_cheap() {
        let times = |count: usize, size: usize| {
            let mut proposals = proposals();
            for _ in 0..count {
                proposals.add("", vec![0; size].into(), LATE, &Tuning::default()).expect("room");
            }
            let mut sent = Vec::new();
            for now in 0..80 {
                proposals.take_lost_back(Instant::from_nanos(now), TIMEOUT);
                if proposals.has_queued() {
                    assert_eq!(take(&mut proposals, now).len(), count);
                    sent.push(now);
                }
            }
            sent
        };
        assert_eq!(times(3, CHEAP_SIZE_MAX + 1), [0, 10, 30, 70]);
        assert_eq!(times(CHEAP_COUNT_MAX + 1, 1), [0, 10, 30, 70]);
        assert_eq!(times(3, 1), [0, 10, 20, 30, 40, 50, 60, 70]);
    }

    #[test]
    fn commands_in_the_leaders_log_are_sent_again_only_to_the_next_leader() {
        let mut proposals = proposals();
        ["a", "b"].into_iter().for_each(|name| add(&mut proposals, name));
        take(&mut proposals, 0);
        proposals.note_logged(id(1));
        proposals.note_logged(CommandId { incarnation: 3, ..id(2) });
        proposals.take_lost_back(Instant::from_nanos(500), TIMEOUT);
        assert_eq!(take(&mut proposals, 500), [2]);
        proposals.take_all_back();
        assert_eq!(take(&mut proposals, 501), [1, 2]);
    }

    #[test]
    fn only_commands_that_could_not_be_proposed_are_queued_again() {
        let mut proposals = proposals();
        add(&mut proposals, "a");
        take(&mut proposals, 1);
        add(&mut proposals, "b");
        take(&mut proposals, 2);
        proposals.take_back(Instant::from_nanos(2));
        assert_eq!(take(&mut proposals, 3), [2]);
    }

    #[test]
    fn urgent_commands_go_first_and_have_their_own_limit() {
        let tuning = Tuning { commands_pending_max: 2, ..Tuning::default() };
        let mut proposals = proposals();
        proposals.is_urgent = |payload| payload.starts_with(b"!");
        let mut add = |name: &'static str| {
            proposals.add(name, Bytes::from(name), LATE, &tuning).map_err(|(_, error)| error)
        };
        assert_eq!(["a", "b", "!c", "!d"].map(&mut add), [Ok(()); 4]);
        assert_eq!(["e", "!f"].map(&mut add), [Err(ProposeError::Overloaded); 2]);
        assert_eq!(take(&mut proposals, 0), [3, 4, 1, 2]);
        assert_eq!(proposals.sent_size(), 2);
        proposals.note_logged(id(1));
        proposals.note_logged(id(1));
        assert_eq!(proposals.sent_size(), 1);
        proposals.take_all_back();
        assert_eq!((proposals.sent_size(), proposals.has_sent()), (0, false));
        assert_eq!(take(&mut proposals, 1), [3, 4, 1, 2]);
        assert_eq!([1, 3, 2, 4].map(|name| proposals.finish(id(name)).is_some()), [true; 4]);
        assert_eq!((proposals.sent_size(), proposals.load.size, proposals.load.count), (0, 0, 0));
        assert_eq!((proposals.urgent_load.size, proposals.urgent_load.count), (0, 0));
    }

    #[test]
    fn excess_commands_are_rejected_and_large_batches_split() {
        let tuning = Tuning { commands_pending_max: 2, ..Tuning::default() };
        let mut proposals = proposals();
        proposals.add("a", Bytes::from_static(&[0; 100]), LATE, &tuning).expect("room");
        proposals.add("b", Bytes::from_static(&[0; 8]), LATE, &tuning).expect("room");
        let refused = proposals.add("c", Bytes::new(), LATE, &tuning);
        assert_eq!(refused, Err(("c", ProposeError::Overloaded)));
        assert_eq!(split(take_all(&mut proposals, Instant::ZERO), 40).len(), 2);
    }
}
