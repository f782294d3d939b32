//! Compares this member's history with those of its peers; see "Histories" in `docs/consensus.md`.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use quorate_types::lineage::{ERAS_MAX, Era, Lineage, Relation};
use quorate_types::{Instant, LogIndex, LogPosition, MemberId, SplitMix64, Term};
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::membership::rivals::RivalClaim;
use super::{Core, CoreError};
use crate::wire::{
    CommandBatch, LineageNotice, PeerBody, PeerMessage, RaftMessage, WireCommand, visit_commands,
};

/// What a member knows of its own history and of others.
pub(super) struct LogHistory {
    /// It ends at the commit index, except while a snapshot is installed.
    lineage: Lineage,
    /// Whether all members keep eras, so that a leader may begin one.
    is_kept: bool,
    /// The last term in which this member has begun an era.
    term_begun: u64,
    /// The halves of the ids of its eras.
    ids: [SplitMix64; 2],
    /// The newest entry that another member is known to have committed, and until when it counts.
    newest: Option<(Era, Instant)>,
    /// When each peer with another history was last sent the lineage.
    notified: BTreeMap<MemberId, Instant>,
    /// The error with which this member stops, and until when it waits for a more exact one.
    contradiction: Option<(CoreError, Instant)>,
}

impl LogHistory {
    pub(super) fn new(applied: LogPosition, seed: u64) -> Self {
        Self {
            lineage: Lineage::after(applied),
            is_kept: false,
            term_begun: 0,
            ids: [17, 34].map(|bits| SplitMix64::new(seed.rotate_left(bits))),
            newest: None,
            notified: BTreeMap::new(),
            contradiction: None,
        }
    }
}

/// The own history.
impl<T, R> Core<T, R> {
    /// Takes the lineage of the state machine. Call this after the opening, and before each input
    /// that reports an installed snapshot or new members.
    pub fn learn_lineage(&mut self, lineage: Lineage) {
        self.history.is_kept = true;
        if lineage.knows_more_than(&self.history.lineage) {
            self.history.lineage = lineage;
            self.extend_lineage();
        }
    }

    /// Gives the ids of eras 64 random bits beyond those of the core's seed.
    pub(crate) fn seed_eras(&mut self, seed: u64) {
        self.history.ids[1] = SplitMix64::new(seed);
    }

    /// Returns the lineage of the committed entries.
    pub fn lineage(&self) -> &Lineage {
        &self.history.lineage
    }

    /// Adds the entries that were committed since the last call.
    pub(super) fn extend_lineage(&mut self) {
        let log = &self.raw.raft.raft_log;
        let last = self.repairs.true_commit(log.committed);
        for index in self.lineage().end().index.get() + 1..=last {
            let Some(entry) = self.entry_at(index) else {
                // A snapshot has replaced the log. It brings its own lineage, if there is one yet.
                let start = log.first_index() - 1;
                if self.lineage().tip().is_none() && index <= start {
                    self.history.lineage =
                        Lineage::after(position(log.term(start).unwrap_or(0), start));
                }
                break;
            };
            let end = position(entry.term, index);
            let has_era = self.lineage().tip().is_some_and(|tip| tip.term == entry.term);
            match (!has_era).then(|| era_in(entry)).flatten() {
                Some(era) => self.history.lineage.begin(era),
                None => self.history.lineage.extend(end),
            }
        }
        let tip = self.lineage().tip();
        self.history.is_kept |= tip.is_some();
        self.peers.set_tip(tip);
    }

    /// Proposes the first command of this leader.
    pub(super) fn begin_era(&mut self) {
        let term = self.raw.raft.term;
        if !self.history.is_kept || !self.leads() || self.history.term_begun == term {
            return;
        }
        let [high, low] = &mut self.history.ids;
        let id = u128::from(high.draw()) << 64 | u128::from(low.draw());
        let commands = vec![WireCommand::new(Era::command(self.member, id))];
        let data = CommandBatch::new(commands).encode_to_vec().into();
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.member.get();
        message.set_entries(vec![Entry { data, ..Entry::default() }].into());
        if self.raw.step(message).is_ok() {
            self.history.term_begun = term;
        }
        self.after_raft();
    }

    /// Returns an entry that is not applied yet.
    fn entry_at(&self, index: u64) -> Option<&Entry> {
        let unstable = &self.raw.raft.raft_log.unstable;
        match index.checked_sub(unstable.offset) {
            Some(offset) => unstable.entries.get(usize::try_from(offset).ok()?),
            None => self.raw.store().entry(index).filter(|_| unstable.snapshot.is_none()),
        }
    }

    /// Returns the era of a term, even if that is not committed yet.
    fn era_in_log(&self, term: u64) -> Option<Era> {
        self.lineage().era_of(term).or_else(|| {
            let log = &self.raw.raft.raft_log;
            let first =
                (term <= log.last_term()).then_some(self.lineage().end().index.get() + 1)?;
            let entries = (first..=log.last_index()).map_while(|index| self.entry_at(index));
            entries.filter(|entry| entry.term == term).find_map(era_in)
        })
    }
}

/// The histories of peers.
impl<T, R> Core<T, R> {
    /// Notes that some member has committed the history that ends with `tip`. For some election
    /// timeouts, no log without it gets this member's vote.
    pub fn note_committed(&mut self, tip: Era, now: Instant) {
        let is_replaced = |(known, until): (Era, Instant)| known.end() <= tip.end() || until <= now;
        if self.history.newest.is_none_or(is_replaced) {
            self.history.newest = Some((tip, now + self.tuning.election_timeout * TIMEOUTS_OF_TIP));
        }
    }

    /// Returns whether the messages of a peer with this tip count.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M420))]
    pub(super) fn agrees_with(&mut self, from: MemberId, tip: Option<Era>, now: Instant) -> bool {
        let Some(tip) = tip else { return true };
        let relation = self.lineage().relation_of(&tip);
        if relation == Relation::Ahead {
            self.note_committed(tip, now);
        }
        let differs =
            relation == Relation::Forked || (relation == Relation::Unknown && self.leads());
        if differs {
            self.refuse("the sender's history has forked from this one, or is too old to compare");
            self.send_lineage(from, now);
        }
        !differs
    }

    /// Returns whether a peer with this tip is on the other side of a fork.
    pub(super) fn has_forked(&self, tip: Option<Era>) -> bool {
        let is_other = |tip: Era| self.lineage().relation_of(&tip) == Relation::Forked;
        tip.is_some_and(is_other)
    }

    fn send_lineage(&mut self, to: MemberId, now: Instant) {
        let notified = &mut self.history.notified;
        notified.retain(|_, sent| now < *sent + self.tuning.election_timeout / 2);
        if notified.contains_key(&to) {
            return;
        }
        notified.insert(to, now);
        let leads = self.leads() && self.raw.raft.commit_to_current_term();
        let lineage = Some(self.lineage().record(ERAS_MAX));
        self.send(to, PeerBody::Lineage(LineageNotice { lineage, leads }));
    }

    /// Handles the lineage of a peer that does not agree with this member.
    ///
    /// # Errors
    ///
    /// [`CoreError::HistoryForked`] or [`CoreError::HistoryUnproven`] if only the peer has a
    /// quorum.
    pub(super) fn on_lineage(
        &mut self,
        from: MemberId,
        notice: LineageNotice,
        now: Instant,
    ) -> Result<(), CoreError> {
        let other = notice.lineage.unwrap_or_default().into();
        let Some(conflict) = self.lineage().conflict_with(&other) else { return Ok(()) };
        if let CoreError::HistoryForked { first, .. } = conflict {
            self.rivals.note(RivalClaim::Fork { member: from, first }, now);
        }
        let follows_another = self.leader() != Some(from) && self.follows_live_leader(now);
        let is_led = self.leads() || follows_another;
        if notice.leads && !is_led {
            return Err(conflict);
        }
        self.send_lineage(from, now);
        Ok(())
    }

    /// Delays the stop if a leader contradicts a committed entry before its own era has begun.
    /// Only its next tip shows the fork, and brings the lineage with the length of its side.
    ///
    /// # Errors
    ///
    /// `error`, in each other case.
    pub(super) fn await_lineage(
        &mut self,
        error: CoreError,
        now: Instant,
    ) -> Result<(), CoreError> {
        let last = self.lineage().tip().map_or(0, |tip| tip.last);
        if !matches!(error, CoreError::HistoryContradicted { index } if index.get() <= last) {
            return Err(error);
        }
        let deadline = now + self.tuning.election_timeout * TIMEOUTS_OF_TIP;
        self.history.contradiction = Some((error, deadline));
        Ok(())
    }

    /// Returns whether this member is about to stop, and takes no message except a lineage.
    pub(super) fn awaits_lineage(&self) -> bool {
        self.history.contradiction.is_some()
    }

    /// Returns the error with which it stops because no lineage has come.
    pub(super) fn overdue_contradiction(&mut self, now: Instant) -> Option<CoreError> {
        self.history.contradiction.take_if(|(_, deadline)| *deadline <= now).map(|it| it.0)
    }

    /// Returns whether a message would help to elect a log that lacks a committed entry.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M418))]
    pub(super) fn elects_old_log(&self, message: &Message, now: Instant) -> bool {
        use MessageType::{
            MsgRequestPreVote, MsgRequestPreVoteResponse, MsgRequestVote, MsgRequestVoteResponse,
        };
        let log = &self.raw.raft.raft_log;
        let own = || (log.last_term(), log.last_index());
        let candidate = match message.get_msg_type() {
            // The `raft` crate rejects a log before the own one, and so passes on its term.
            MsgRequestPreVote | MsgRequestVote if (message.log_term, message.index) >= own() => {
                (message.log_term, message.index)
            }
            MsgRequestPreVoteResponse | MsgRequestVoteResponse if !message.reject => own(),
            _ => return false,
        };
        self.history.newest.is_some_and(|(tip, until)| now < until && candidate < tip.end())
    }

    /// Names the eras of an append and of the entry before it, except for that of the tip.
    pub(super) fn name_eras(&self, append: &mut RaftMessage) {
        let Some(tip) = self.lineage().tip() else { return };
        let terms = append.entries.iter().map(|entry| entry.term);
        let mut terms =
            Vec::from_iter([append.log_term].into_iter().chain(terms).filter(|it| *it != tip.term));
        terms.dedup();
        append.eras.extend(terms.into_iter().filter_map(|term| self.era_in_log(term)));
    }

    /// Checks that the terms of a leader's append mean the same in this member's log.
    ///
    /// # Errors
    ///
    /// [`CoreError::HistoryContradicted`] if one of them has had two leaders.
    #[cfg_attr(feature = "mutants", quorate_types::seeded(M421))]
    pub(super) fn check_eras(
        &self,
        append: &RaftMessage,
        tip: Option<Era>,
    ) -> Result<(), CoreError> {
        if append.kind != MessageType::MsgAppend as u32 || append.term < self.raw.raft.term {
            return Ok(());
        }
        for named in append.eras.iter().take(ERAS_MAX).chain(&tip) {
            if let Some(own) = self.era_in_log(named.term).filter(|own| !own.is_same(named)) {
                return Err(CoreError::HistoryContradicted {
                    index: LogIndex::new(own.first.min(named.first)),
                });
            }
        }
        Ok(())
    }

    /// Returns the eras by which a peer checks a snapshot.
    pub(super) fn eras_for(&self, peer: MemberId) -> Vec<Era> {
        match self.peers.tip_of(peer) {
            Some(tip) => self.lineage().era_of(tip.term).into_iter().collect(),
            None => self.lineage().eras().rev().take(HEAD_ERAS_MAX).collect(),
        }
    }

    /// Returns whether the header of a snapshot shows that one history begins with the other.
    ///
    /// # Errors
    ///
    /// [`CoreError::HistoryContradicted`] if this member has lost its eras with its state, and
    /// those of its leader have no room for its last committed entry.
    pub(super) fn is_of_same_log_history(
        &self,
        from: MemberId,
        head: &Bytes,
    ) -> Result<bool, CoreError> {
        let Ok((PeerBody::Raft(head), sender)) = PeerMessage::from_bytes(head.clone()) else {
            return Ok(false);
        };
        let tip = sender.and_then(|sender| sender.tip);
        let end = self.lineage().end();
        let mut eras = head.eras.iter().chain(&tip);
        let Some(own) = self.lineage().tip() else {
            let is_closed = |era: &Era| tip.is_some_and(|tip| tip.term > era.term);
            return match eras.any(|era| era.excludes(end, is_closed(era))) {
                true if self.leader() == Some(from) => {
                    Err(CoreError::HistoryContradicted { index: end.index })
                }
                differs => Ok(!differs),
            };
        };
        let is_within = head.snapshot.as_ref().is_some_and(|it| it.index <= end.index.get());
        Ok(eras.any(|era| era.contains(&own)) || (is_within && !self.has_forked(tip)))
    }
}

fn era_in(entry: &Entry) -> Option<Era> {
    if entry.get_entry_type() != EntryType::EntryNormal || entry.data.len() > FIRST_ENTRY_SIZE_MAX {
        return None;
    }
    let at = position(entry.term, entry.index);
    let mut era = None;
    visit_commands(&entry.data, |it| era = Era::begun_by(at, it.id, it.payload)).ok()?;
    era
}

fn position(term: u64, index: u64) -> LogPosition {
    LogPosition::new(Term::new(term), LogIndex::new(index))
}

/// A member without a leader sends something to each peer at least every second timeout. A wrong
/// tip must not block elections once its sender is silent.
const TIMEOUTS_OF_TIP: u32 = 4;
/// The first entry of an era has no room for a second command.
const FIRST_ENTRY_SIZE_MAX: usize = 40;
/// They take about 2 KB of the header of a snapshot.
const HEAD_ERAS_MAX: usize = 64;
