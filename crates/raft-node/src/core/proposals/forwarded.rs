//! Commands that followers have forwarded, to be proposed by this leader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_types::{CommandId, LogIndex, MemberId};

use super::batching::QueuedCommands;
use crate::core::proposals::IsUrgent;
use crate::wire::{CommandBatch, WireCommand};

/// Forwarded commands, both those to be proposed and those in the log.
///
/// A follower sends a command again if it gets no response for long. If only the response is slow,
/// a second copy in the log would add to the load that delayed it. So the leader remembers every
/// command from its arrival until it has applied it.
#[derive(Default)]
pub(crate) struct ForwardedSet {
    /// Urgent commands to be proposed, in order of arrival.
    urgent: VecDeque<WireCommand>,
    /// Other commands by origin, each in order of arrival. No queue in this map is empty.
    waiting: BTreeMap<MemberId, VecDeque<WireCommand>>,
    /// The bytes that wait, by origin and urgency. Each member has a limit of its own, so that none
    /// takes the room of another.
    sizes: BTreeMap<(MemberId, bool), u64>,
    /// The commands that wait, or are in the log and not applied.
    known: BTreeSet<CommandId>,
    /// The commands in the log, one element for each proposal, with the index of its last entry.
    logged: VecDeque<(LogIndex, Vec<CommandId>)>,
}

impl ForwardedSet {
    /// Adds the commands of `origin` that are not known yet. Those beyond `size_max` bytes are
    /// dropped; their origin sends them again. One command is accepted whatever its size, as it is
    /// at its origin.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M95))]
    pub(crate) fn add(
        &mut self,
        origin: MemberId,
        batch: CommandBatch,
        is_urgent: IsUrgent,
        size_max: u64,
    ) {
        for command in batch.commands {
            let is_urgent = is_urgent(&command.payload);
            let size = self.sizes.entry((origin, is_urgent)).or_default();
            let full = *size > 0 && *size + command.size() as u64 > size_max;
            let id = command.id_from(origin);
            if full || !self.known.insert(id) {
                continue;
            }
            *size += command.size() as u64;
            match is_urgent {
                true => self.urgent.push_back(command),
                false => self.waiting.entry(origin).or_default().push_back(command),
            }
        }
    }

    /// Returns the members that have waiting commands that are not urgent.
    pub(crate) fn origins(&self) -> impl Iterator<Item = MemberId> {
        self.waiting.keys().copied()
    }

    /// Returns the waiting commands. Urgent ones are not counted.
    pub(crate) fn queued(&self) -> QueuedCommands {
        QueuedCommands {
            count: self.waiting.values().map(VecDeque::len).sum(),
            size: self.sizes.values().sum(),
            has_urgent: !self.urgent.is_empty(),
        }
    }

    /// Takes all urgent commands. The caller must then report them by [`Self::logged`] or
    /// [`Self::dropped`].
    pub(crate) fn take_urgent(&mut self) -> Vec<WireCommand> {
        self.sizes.retain(|(_, is_urgent), _| !is_urgent);
        self.urgent.drain(..).collect()
    }

    /// Takes the first command of `origin` that is not urgent. The caller must report it, too.
    pub(crate) fn take_next(&mut self, origin: MemberId) -> Option<WireCommand> {
        let waiting = self.waiting.get_mut(&origin)?;
        let command = waiting.pop_front().expect("none is empty");
        if waiting.is_empty() {
            self.waiting.remove(&origin);
            self.sizes.remove(&(origin, false));
        } else if let Some(size) = self.sizes.get_mut(&(origin, false)) {
            *size -= command.size() as u64;
        }
        Some(command)
    }

    /// Notes that these commands are in the log now, up to `last`.
    pub(crate) fn logged(&mut self, ids: Vec<CommandId>, last: LogIndex) {
        let before = self.logged.back().map_or(last, |(before, _)| *before);
        assert!(before <= last, "commands were logged up to {last} after {before}");
        if !ids.is_empty() {
            self.logged.push_back((last, ids));
        }
    }

    /// Forgets commands that could not be proposed; their origin sends them again.
    pub(crate) fn dropped(&mut self, ids: &[CommandId]) {
        for id in ids {
            self.known.remove(id);
        }
    }

    /// Forgets the commands up to `index`, which this member has applied. From now on the state
    /// machine recognizes duplicates of them.
    pub(crate) fn applied(&mut self, index: LogIndex) {
        while self.logged.front().is_some_and(|(last, _)| *last <= index) {
            let (_, ids) = self.logged.pop_front().expect("just seen");
            self.dropped(&ids);
        }
    }

    /// Forgets everything, because this member no longer leads.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const ORIGIN: MemberId = MemberId::new(2);

    fn batch(sequences: &[u64]) -> CommandBatch {
        let command = |sequence: &u64| WireCommand {
            origin: ORIGIN.get(),
            incarnation: 1,
            sequence: *sequence,
            floor: 1,
            payload: Bytes::from_static(&[0; 100]),
        };
        CommandBatch::new(sequences.iter().map(command).collect())
    }

    fn add(forwarded: &mut ForwardedSet, origin: u64, sequences: &[u64], size_max: u64) {
        forwarded.add(MemberId::new(origin), batch(sequences), |_| false, size_max);
    }

    fn take(forwarded: &mut ForwardedSet, origin: u64) -> Vec<u64> {
        let commands = std::iter::from_fn(|| forwarded.take_next(MemberId::new(origin)));
        commands.map(|command| command.sequence).collect()
    }

    fn id(sequence: u64) -> CommandId {
        CommandId { origin: ORIGIN, incarnation: 1, sequence }
    }

    #[test]
    fn a_duplicate_is_not_proposed_before_the_command_is_applied() {
        let mut forwarded = ForwardedSet::default();
        add(&mut forwarded, 2, &[1, 2], 1_000);
        add(&mut forwarded, 2, &[2, 3], 1_000);
        assert_eq!(take(&mut forwarded, 2), [1, 2, 3]);
        forwarded.logged([1, 2, 3].map(id).to_vec(), LogIndex::new(7));
        add(&mut forwarded, 2, &[1, 2, 3], 1_000);
        assert_eq!(forwarded.origins().count(), 0);
        forwarded.applied(LogIndex::new(6));
        add(&mut forwarded, 2, &[1], 1_000);
        assert_eq!(forwarded.origins().count(), 0);
        forwarded.applied(LogIndex::new(7));
        assert!(forwarded.known.is_empty() && forwarded.logged.is_empty());
    }

    #[test]
    fn each_member_has_a_limit_of_its_own() {
        let mut forwarded = ForwardedSet::default();
        add(&mut forwarded, 2, &[1, 2, 3, 4], 300);
        add(&mut forwarded, 3, &[1], 300);
        assert_eq!(forwarded.origins().count(), 2);
        assert_eq!((take(&mut forwarded, 2), take(&mut forwarded, 3)), (vec![1, 2], vec![1]));
        assert!(forwarded.sizes.is_empty() && forwarded.waiting.is_empty());
    }

    #[test]
    fn a_command_beyond_the_limit_is_accepted_alone() {
        let mut forwarded = ForwardedSet::default();
        add(&mut forwarded, 2, &[1, 2], 10);
        assert_eq!(take(&mut forwarded, 2), [1]);
        add(&mut forwarded, 2, &[2], 10);
        assert_eq!(take(&mut forwarded, 2), [2]);
    }

    #[test]
    fn urgent_commands_have_their_own_queue_and_limit() {
        let mut forwarded = ForwardedSet::default();
        add(&mut forwarded, 2, &[1, 2, 3], 300);
        forwarded.add(ORIGIN, batch(&[4]), |_| true, 300);
        assert_eq!(forwarded.take_urgent().len(), 1);
        assert_eq!(take(&mut forwarded, 2), [1, 2]);
        assert!(forwarded.sizes.is_empty());
    }

    #[test]
    fn a_dropped_command_is_accepted_again() {
        let mut forwarded = ForwardedSet::default();
        add(&mut forwarded, 2, &[1], 300);
        assert_eq!(take(&mut forwarded, 2), [1]);
        forwarded.dropped(&[id(1)]);
        add(&mut forwarded, 2, &[1], 300);
        assert_eq!(forwarded.origins().count(), 1);
    }
}
