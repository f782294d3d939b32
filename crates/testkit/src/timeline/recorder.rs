//! Records a timeline while the simulator runs.

use std::collections::BTreeMap;
use std::fmt::Debug;

use quorate_raft_node::core::Role;
use quorate_types::Instant;

use super::{
    CallSpan, CutSpan, FaultSpan, Mark, MarkKind, Outcome, StateKind, StateSpan, Timeline, calls,
    number, words,
};
use crate::network::raft_fields::{REQUEST_VOTE_RESPONSE, RaftFields};
use crate::oracle::history::{Call, CallEnd};
use crate::violation::Violation;

/// Records a run, or does nothing if it is turned off.
#[derive(Debug, Default)]
pub(crate) struct TimelineWriter(Option<Box<TimelineDraft>>);

#[derive(Debug, Default)]
struct TimelineDraft {
    timeline: Timeline,
    /// Position in `states` of the present role of each member, or of its downtime.
    present: BTreeMap<usize, usize>,
    /// Positions of the faults and cuts that have not ended.
    lasting: BTreeMap<usize, Vec<OpenSpan>>,
    /// Compact revision of each member, and the revision that its garbage collection has reached.
    compacted: BTreeMap<usize, (i64, i64)>,
}

#[derive(Clone, Copy, Debug)]
enum OpenSpan {
    Fault(usize),
    Cut(usize),
    StateSpan(usize),
}

impl TimelineWriter {
    /// Creates a recorder for a cluster, which records only if it is `on`.
    pub(crate) fn new(on: bool, seed: u64, members: usize) -> Self {
        let timeline = Timeline { seed, members: members as u64, ..Timeline::default() };
        Self(on.then(|| Box::new(TimelineDraft { timeline, ..TimelineDraft::default() })))
    }

    /// Records that a member was opened.
    pub(crate) fn opened(&mut self, now: Instant, slot: usize, incarnation: u64) {
        let Some(notes) = &mut self.0 else { return };
        notes.enter(now, slot, StateKind::Follower, 0);
        if incarnation > 0 {
            notes.mark(
                now,
                slot,
                MarkKind::Opened,
                format!("opened again, incarnation {}", incarnation + 1),
            );
        }
    }

    /// Records that a member lost power.
    pub(crate) fn crashed(&mut self, now: Instant, slot: usize) {
        let Some(notes) = &mut self.0 else { return };
        notes.enter(now, slot, StateKind::Down, 0);
        notes.mark(now, slot, MarkKind::Crashed, "lost power".to_owned());
    }

    /// Records that a member stopped itself.
    pub(crate) fn stopped(&mut self, now: Instant, slot: usize, cause: &str) {
        let Some(notes) = &mut self.0 else { return };
        notes.enter(now, slot, StateKind::Down, 0);
        notes.mark(now, slot, MarkKind::Stopped, format!("stopped itself: {cause}"));
    }

    /// Records that a member is paused until a time.
    pub(crate) fn paused(&mut self, now: Instant, slot: usize, until: Instant) {
        let Some(notes) = &mut self.0 else { return };
        notes.state(now, slot, StateKind::Paused, 0, until);
    }

    /// Records that a member is slow until the fault at `index` ends.
    pub(crate) fn slowed(&mut self, now: Instant, slot: usize, index: usize) {
        let Some(notes) = &mut self.0 else { return };
        let state = notes.state(now, slot, StateKind::Slow, 0, Instant::MAX);
        notes.lasting.entry(index).or_default().push(OpenSpan::StateSpan(state));
    }

    /// Records the observed role and term of a member.
    pub(crate) fn role(&mut self, now: Instant, slot: usize, role: Role, term: u64) {
        let Some(notes) = &mut self.0 else { return };
        let kind = match role {
            Role::Leader => StateKind::Leader,
            Role::Follower => StateKind::Follower,
            _ => StateKind::Candidate,
        };
        let known = notes.present.get(&slot).map(|state| &notes.timeline.states[*state]);
        if known.is_none_or(|known| (known.kind, known.term) != (kind, term)) {
            notes.enter(now, slot, kind, term);
        }
    }

    /// Records that a snapshot replaced the state of a member.
    pub(crate) fn installed(&mut self, now: Instant, slot: usize, index: u64) {
        let Some(notes) = &mut self.0 else { return };
        let text = format!("installed a snapshot of index {index}");
        notes.mark(now, slot, MarkKind::Snapshot, text);
    }

    /// Records that a member begins to send a snapshot.
    pub(crate) fn snapshot_sent(&mut self, now: Instant, slot: usize, to: usize, index: u64) {
        let Some(notes) = &mut self.0 else { return };
        let text = format!("sends a snapshot of index {index} to member {}", to + 1);
        notes.mark(now, slot, MarkKind::Snapshot, text);
    }

    /// Records a message if it grants a vote; other messages explain little.
    pub(crate) fn sent(&mut self, now: Instant, slot: usize, message: &RaftFields) {
        let Some(notes) = &mut self.0 else { return };
        if message.kind == REQUEST_VOTE_RESPONSE && !message.reject {
            let text = format!("votes for member {} in term {}", message.to, message.term);
            notes.mark(now, slot, MarkKind::Vote, text);
        }
    }

    /// Records the compact revision of a member, and the revision that its garbage collection has
    /// reached.
    pub(crate) fn compaction(
        &mut self,
        now: Instant,
        slot: usize,
        look: impl FnOnce() -> (i64, i64),
    ) {
        let Some(notes) = &mut self.0 else { return };
        let (compacted, collected) = look();
        let before = notes.compacted.get(&slot).copied().unwrap_or_default();
        // Garbage collection has many steps, of which only the last one is of interest.
        let collected = if collected == compacted { collected } else { before.1 };
        notes.compacted.insert(slot, (compacted, collected));
        for (revision, before, verb) in
            [(compacted, before.0, "compacts"), (collected, before.1, "has collected garbage")]
        {
            if revision > before {
                let text = format!("{verb} up to revision {revision}");
                notes.mark(now, slot, MarkKind::Compaction, text);
            }
        }
    }

    /// Records that the fault at `index` of the plan began.
    pub(crate) fn fault(&mut self, now: Instant, index: usize, fault: &impl Debug) {
        if self.0.is_some() {
            self.fault_as(now, index, words::plain(&format!("{fault:?}"), &SLOT_FIELDS));
        }
    }

    /// Does the same with a given description.
    pub(crate) fn fault_as(&mut self, now: Instant, index: usize, text: String) {
        let Some(notes) = &mut self.0 else { return };
        notes.timeline.faults.push(FaultSpan { from: number(now), to: None, text });
        let slot = notes.timeline.faults.len() - 1;
        notes.lasting.entry(index).or_default().push(OpenSpan::Fault(slot));
    }

    /// Records that the actor which the fault at `index` has stalled lost the lock with this key.
    pub(crate) fn lock_lost(&mut self, now: Instant, index: usize, key: &[u8]) {
        let Some(notes) = &mut self.0 else { return };
        for lasting in notes.lasting.get(&index).into_iter().flatten() {
            if let OpenSpan::Fault(slot) = lasting {
                let fault = &mut notes.timeline.faults[*slot];
                let after = words::duration(number(now) - fault.from);
                fault.text += &format!(", and loses {} after {after}", words::bytes(key));
            }
        }
    }

    /// Records that the fault at `index` cut links.
    pub(crate) fn cut(&mut self, now: Instant, index: usize, links: &[(usize, usize)], hold: bool) {
        let Some(notes) = &mut self.0 else { return };
        // A link from a member to itself does not matter.
        let others = links.iter().filter(|(from, to)| from != to);
        let number_of = |(from, to): &(usize, usize)| (*from as u64 + 1, *to as u64 + 1);
        let links: Vec<(u64, u64)> = others.map(number_of).collect();
        if links.is_empty() {
            return;
        }
        let text = describe_links(&links);
        let from = number(now);
        let to = number(Instant::MAX);
        notes.timeline.cuts.push(CutSpan { from, to, links, hold, text });
        let slot = notes.timeline.cuts.len() - 1;
        notes.lasting.entry(index).or_default().push(OpenSpan::Cut(slot));
    }

    /// Records that the fault at `index` restored a link that it had cut alone.
    pub(crate) fn mended(&mut self, now: Instant, index: usize, from: usize, to: usize) {
        let Some(notes) = &mut self.0 else { return };
        let link = (from as u64 + 1, to as u64 + 1);
        for lasting in notes.lasting.get(&index).into_iter().flatten() {
            if let OpenSpan::Cut(slot) = lasting
                && let cut = &mut notes.timeline.cuts[*slot]
                && cut.links == [link]
            {
                cut.to = cut.to.min(number(now));
            }
        }
    }

    /// Records that the fault at `index` of the plan has ended.
    pub(crate) fn fault_end(&mut self, now: Instant, index: usize) {
        let Some(notes) = &mut self.0 else { return };
        for lasting in notes.lasting.remove(&index).unwrap_or_default() {
            match lasting {
                OpenSpan::Fault(slot) => notes.timeline.faults[slot].to = Some(number(now)),
                OpenSpan::Cut(slot) => {
                    let cut = &mut notes.timeline.cuts[slot];
                    cut.to = cut.to.min(number(now));
                }
                OpenSpan::StateSpan(slot) => notes.close(slot, now),
            }
        }
    }

    /// Records that all earlier faults have ended.
    pub(crate) fn healed(&mut self, now: Instant) {
        let Some(notes) = &mut self.0 else { return };
        let at = number(now);
        notes.timeline.healed.get_or_insert(at);
        for state in notes.timeline.states.iter_mut().filter(|state| state.from < at) {
            if matches!(state.kind, StateKind::Paused | StateKind::Slow) {
                state.to = state.to.min(at);
            }
        }
        for cut in notes.timeline.cuts.iter_mut().filter(|cut| cut.from < at) {
            cut.to = cut.to.min(at);
        }
    }

    /// Records that a member is kept away from the others while those recover.
    pub(crate) fn away(&mut self, now: Instant, slot: usize, paused: bool) {
        let Some(notes) = &mut self.0 else { return };
        if paused {
            notes.state(now, slot, StateKind::Paused, 0, Instant::MAX);
        }
        let alone = slot as u64 + 1;
        let others = (1..=notes.timeline.members).filter(|other| *other != alone);
        let links: Vec<(u64, u64)> =
            others.flat_map(|other| [(alone, other), (other, alone)]).collect();
        let text = format!("{alone} away");
        let from = number(now);
        let to = number(Instant::MAX);
        notes.timeline.cuts.push(CutSpan { from, to, links, hold: false, text });
    }

    /// Records the start of a call; calls are numbered from 0 in the order of their starts.
    pub(crate) fn call(&mut self, now: Instant, slot: usize, call: &Call) {
        let Some(notes) = &mut self.0 else { return };
        notes.timeline.calls.push(CallSpan {
            member: slot as u64 + 1,
            from: number(now),
            to: None,
            outcome: Outcome::Open,
            request: calls::describe_call(call),
            result: String::new(),
            involved: false,
            probe: false,
        });
    }

    /// Marks a call as one that checks whether the cluster recovers.
    pub(crate) fn probe(&mut self, call: usize) {
        let Some(notes) = &mut self.0 else { return };
        if let Some(span) = notes.timeline.calls.get_mut(call) {
            span.probe = true;
        }
    }

    /// Records the end of a call.
    pub(crate) fn call_end(&mut self, now: Instant, call: usize, ending: &CallEnd) {
        let Some(notes) = &mut self.0 else { return };
        let Some(span) = notes.timeline.calls.get_mut(call) else { return };
        span.to = Some(number(now));
        (span.outcome, span.result) = calls::describe_ending(ending);
    }

    /// Returns the timeline of the run, which ends now.
    pub(crate) fn finish(
        &mut self,
        now: Instant,
        violation: Option<&Violation>,
    ) -> Option<Box<Timeline>> {
        let mut timeline = self.0.take()?.timeline;
        timeline.end = number(now);
        for state in &mut timeline.states {
            state.to = state.to.min(timeline.end);
        }
        timeline.states.retain(|state| state.from < state.to || state.to == timeline.end);
        for cut in &mut timeline.cuts {
            cut.to = cut.to.min(timeline.end);
        }
        let timeline = Box::new(timeline);
        Some(match violation {
            Some(violation) => timeline.broken_by(violation),
            None => timeline,
        })
    }
}

impl TimelineDraft {
    fn mark(&mut self, now: Instant, slot: usize, kind: MarkKind, text: String) {
        let member = slot as u64 + 1;
        let at = number(now);
        self.timeline.marks.push(Mark { member, at, kind, text });
    }

    fn state(
        &mut self,
        now: Instant,
        slot: usize,
        kind: StateKind,
        term: u64,
        until: Instant,
    ) -> usize {
        let member = slot as u64 + 1;
        let from = number(now);
        let to = number(until);
        self.timeline.states.push(StateSpan { member, kind, term, from, to });
        self.timeline.states.len() - 1
    }

    /// Begins a new state of a member.
    fn enter(&mut self, now: Instant, slot: usize, kind: StateKind, term: u64) {
        let state = self.state(now, slot, kind, term, Instant::MAX);
        if let Some(before) = self.present.insert(slot, state) {
            self.close(before, now);
        }
        if kind == StateKind::Down {
            // A pause or slowness that has ended by then cannot be observed any more.
            for state in &mut self.timeline.states {
                if state.member == slot as u64 + 1 && state.kind == StateKind::Paused {
                    state.to = state.to.min(number(now));
                }
            }
        }
    }

    fn close(&mut self, state: usize, now: Instant) {
        let state = &mut self.timeline.states[state];
        state.to = state.to.min(number(now));
    }
}

/// Describes cut links: two groups if every link between them is cut, otherwise the links.
fn describe_links(links: &[(u64, u64)]) -> String {
    let both = links.iter().all(|(from, to)| links.contains(&(*to, *from)));
    if let Some((first, _)) = links.first()
        && both
    {
        let far: Vec<u64> =
            links.iter().filter(|(from, _)| from == first).map(|(_, to)| *to).collect();
        let near: Vec<u64> =
            links.iter().filter(|(from, _)| *from == far[0]).map(|(_, to)| *to).collect();
        if links.len() == 2 * far.len() * near.len() {
            return format!("{} | {}", join(&near), join(&far));
        }
    }
    let shown: Vec<String> = links.iter().map(|(from, to)| format!("{from} > {to}")).collect();
    shown.join(", ")
}

fn join(members: &[u64]) -> String {
    members.iter().map(u64::to_string).collect::<Vec<_>>().join(" ")
}

/// Fields of faults that contain the position of a member.
const SLOT_FIELDS: [&str; 5] = ["from", "to", "asked", "follower", "middle"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_named_by_its_groups() {
        let apart = |group: &[u64], all: u64| {
            let mut links = Vec::new();
            for from in 1..=all {
                for to in 1..=all {
                    if group.contains(&from) != group.contains(&to) {
                        links.push((from, to));
                    }
                }
            }
            links
        };
        assert_eq!(describe_links(&apart(&[2], 3)), "1 3 | 2");
        assert_eq!(describe_links(&apart(&[1, 4], 5)), "1 4 | 2 3 5");
        assert_eq!(describe_links(&[(1, 3)]), "1 > 3");
        assert_eq!(describe_links(&[(1, 2), (2, 1), (2, 3)]), "1 > 2, 2 > 1, 2 > 3");
        assert_eq!(describe_links(&[]), "");
    }

    #[test]
    fn a_member_is_not_cut_off_from_itself() {
        let mut recorder = TimelineWriter::new(true, 1, 3);
        recorder.cut(Instant::ZERO, 0, &[(1, 1)], false);
        recorder.cut(Instant::ZERO, 1, &[(1, 1), (1, 2)], false);
        let timeline = recorder.finish(Instant::from_nanos(5), None).expect("it was on");
        let cuts: Vec<&str> = timeline.cuts.iter().map(|cut| cut.text.as_str()).collect();
        assert_eq!(cuts, ["2 > 3"]);
    }

    #[test]
    fn states_have_no_gaps_in_between() {
        let at = Instant::from_nanos;
        let mut recorder = TimelineWriter::new(true, 1, 1);
        recorder.opened(at(0), 0, 0);
        recorder.role(at(5), 0, Role::Leader, 1);
        recorder.role(at(6), 0, Role::Leader, 1);
        recorder.paused(at(7), 0, at(20));
        recorder.crashed(at(9), 0);
        recorder.opened(at(12), 0, 1);
        let timeline = recorder.finish(at(15), None).expect("it was on");
        let states: Vec<_> =
            timeline.states.iter().map(|state| (state.kind, state.from, state.to)).collect();
        let expected = [
            (StateKind::Follower, 0, 5),
            (StateKind::Leader, 5, 9),
            (StateKind::Paused, 7, 9),
            (StateKind::Down, 9, 12),
            (StateKind::Follower, 12, 15),
        ];
        assert_eq!(states, expected);
        assert_eq!(timeline.marks.len(), 2);
    }

    #[test]
    fn votes_snapshots_and_compactions_are_recorded_and_no_other_messages() {
        let at = Instant::from_nanos;
        let mut recorder = TimelineWriter::new(true, 1, 3);
        let vote =
            RaftFields { kind: REQUEST_VOTE_RESPONSE, to: 3, term: 7, ..RaftFields::default() };
        recorder.sent(at(1), 0, &vote);
        recorder.sent(at(2), 0, &RaftFields { reject: true, ..vote });
        recorder.sent(at(3), 0, &RaftFields { kind: REQUEST_VOTE_RESPONSE + 1, ..vote });
        recorder.snapshot_sent(at(4), 2, 1, 9);
        for (nanos, compacted, collected) in
            [(5, -1, -1), (6, 4, -1), (6, 4, 2), (7, 4, 4), (8, 4, 4)]
        {
            recorder.compaction(at(nanos), 1, || (compacted, collected));
        }
        let timeline = recorder.finish(at(9), None).expect("it was on");
        let marks: Vec<_> =
            timeline.marks.iter().map(|mark| (mark.at, mark.member, mark.text.as_str())).collect();
        let expected = [
            (1, 1, "votes for member 3 in term 7"),
            (4, 3, "sends a snapshot of index 9 to member 2"),
            (6, 2, "compacts up to revision 4"),
            (7, 2, "has collected garbage up to revision 4"),
        ];
        assert_eq!(marks, expected);
    }

    #[test]
    fn a_recorder_that_is_off_returns_nothing() {
        let mut recorder = TimelineWriter::new(false, 1, 3);
        recorder.opened(Instant::ZERO, 0, 0);
        assert_eq!(recorder.finish(Instant::ZERO, None), None);
    }
}
