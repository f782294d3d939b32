//! Snapshots between the members of a cluster: offered, received, broken and resumed.

use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::core::{CoreError, DiskRoom, Input, OfferReply, SnapshotEnd, SnapshotOrder};
use quorate_types::{ByteSize, Instant, LogPosition, MemberId, SnapshotPart};

use super::{Cluster, State};
use crate::peer_message::{PeerBody, RaftMessage};

/// The content of a snapshot, which is transferred separately from its header.
pub(super) struct StagedContent {
    pub(super) to: usize,
    pub(super) content: State,
    /// The part that has arrived.
    pub(super) part: SnapshotPart,
}

/// A snapshot stream and its time of arrival.
pub(super) struct Stream {
    pub(super) at: Instant,
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) staged: u64,
    pub(super) head: Bytes,
}

impl Cluster {
    /// Offers the last snapshot again; returns whether it is accepted.
    pub(crate) fn offer_again(&mut self, from: usize, to: usize) -> bool {
        let from = self.members[from].id;
        let head = self.heads.last().expect("one was sent");
        self.input(to, Input::SnapshotOffered { id: 0, from, head: head.clone() });
        self.reply(to) != OfferReply::Refuse
    }

    fn reply(&mut self, to: usize) -> OfferReply {
        self.members[to].replies.pop().expect("every offer is answered")
    }

    /// Delivers a snapshot from any sender, with this header and an empty state.
    pub(crate) fn receive_snapshot(
        &mut self,
        from: MemberId,
        to: usize,
        position: LogPosition,
        head: Bytes,
    ) -> Result<(), CoreError> {
        let id = self.stage(to, State { position, ..State::default() });
        self.try_input(to, Input::SnapshotStaged { id, from, head, position })
    }

    /// Offers a snapshot from any sender with this header; returns whether it is accepted.
    pub(crate) fn offer(
        &mut self,
        from: MemberId,
        to: usize,
        head: Bytes,
    ) -> Result<bool, CoreError> {
        self.try_input(to, Input::SnapshotOffered { id: 0, from, head })?;
        Ok(self.reply(to) != OfferReply::Refuse)
    }

    fn stage(&mut self, to: usize, content: State) -> u64 {
        let id = self.next_staged;
        self.next_staged += 1;
        let part = SnapshotPart::default();
        self.staged.insert(id, StagedContent { to, content, part });
        id
    }

    /// Makes the member one of a version that cannot resume snapshots.
    pub(crate) fn make_old(&mut self, member: usize) {
        self.old.insert(member);
    }

    /// Whether a message is delivered between the versions of these members. Checks that no member
    /// receives a message that its version does not know.
    pub(super) fn is_known(&self, from: usize, to: usize, message: &Bytes) -> bool {
        let is_new = matches!(
            PeerBody::from_member(message),
            PeerBody::ViewPart(_) | PeerBody::ViewQuestion(_)
        );
        assert!(!is_new || !self.old.contains(&to), "{to} is told what it cannot know");
        !is_new || !self.old.contains(&from)
    }

    /// Returns the header of a snapshot as the versions of these members send and read it.
    fn head_between(&self, members: [usize; 2], head: Bytes) -> Bytes {
        match PeerBody::from_member(&head) {
            PeerBody::Raft(mut message) if members.iter().any(|it| self.old.contains(it)) => {
                message.snapshot.iter_mut().for_each(|snapshot| snapshot.after = None);
                PeerBody::Raft(message).into_bytes()
            }
            _ => head,
        }
    }

    /// Breaks all snapshot streams in flight, each after one more block.
    pub(crate) fn break_streams(&mut self) {
        let broken = std::mem::take(&mut self.streams);
        broken.into_iter().for_each(|stream| self.break_stream(stream).expect("both go on"));
    }

    /// Ends all snapshot streams in flight because their receivers cannot store them. Returns their
    /// number.
    pub(crate) fn fail_streams(&mut self) -> usize {
        let failed = std::mem::take(&mut self.streams);
        for &Stream { from, to, staged: id, .. } in &failed {
            let now = self.time_of(to);
            self.members[to].core.back_off_from_snapshots(now);
            let (sender, part) = (self.members[from].id, SnapshotPart::default());
            self.input(to, Input::SnapshotBroken { id, from: sender, part });
            let to = self.members[to].id;
            self.input(from, Input::SnapshotSent { to, end: SnapshotEnd::Broken });
        }
        failed.len()
    }

    /// Sets the bytes that the log of a member can take.
    pub(crate) fn set_log_room(&mut self, member: usize, size: ByteSize) {
        self.members[member].core.set_room(DiskRoom::default(), size.bytes());
    }

    /// Makes `usurper` the leader of a later term as soon as any member has opened a snapshot.
    pub(crate) fn depose_when_opening(&mut self, usurper: usize) {
        self.usurper = Some(usurper);
    }

    fn later_heartbeat(&self, from: usize, to: usize) -> (MemberId, Bytes) {
        let (from, to, term) = (self.members[from].id, self.members[to].id, self.probe(to).term);
        let message = RaftMessage {
            kind: HEARTBEAT,
            to: to.get(),
            from: from.get(),
            term: term.get() + 1,
            ..RaftMessage::default()
        };
        (from, PeerBody::Raft(message).into_bytes())
    }

    /// Delivers all snapshots in flight completely, but reports to their senders that the streams
    /// broke.
    pub(crate) fn lose_last_words(&mut self) {
        for Stream { from, to, staged: id, head, .. } in std::mem::take(&mut self.streams) {
            let position = self.staged[&id].content.position;
            let sender = self.members[from].id;
            self.input(to, Input::SnapshotStaged { id, from: sender, head, position });
            let to = self.members[to].id;
            let end = SnapshotEnd::Broken;
            self.input(from, Input::SnapshotSent { to, end });
        }
    }

    fn break_stream(&mut self, stream: Stream) -> Result<(), CoreError> {
        let Stream { from, to, staged: id, .. } = stream;
        let staged = self.staged.get_mut(&id).expect("it is on its way");
        staged.part.blocks += 1;
        let part = staged.part;
        let sender = self.members[from].id;
        self.try_input(to, Input::SnapshotBroken { id, from: sender, part })?;
        let to = self.members[to].id;
        let end = SnapshotEnd::Broken;
        self.try_input(from, Input::SnapshotSent { to, end })
    }

    /// Returns how many snapshots a member keeps open, and how many it has received, partly or
    /// completely.
    pub(crate) fn snapshots_kept(&self, member: usize) -> (usize, usize) {
        let received = self.staged.values().filter(|staged| staged.to == member);
        (self.members[member].opened.len(), received.count())
    }

    /// Sets how long snapshot streams take from now on.
    pub(crate) fn slow_snapshots(&mut self, time: Duration) {
        self.snapshot_time = time;
    }

    /// Makes all members report the room on their disks.
    pub(crate) fn report_room(&mut self) {
        for member in &mut self.members {
            member.core.set_resources(ByteSize::new(0), None);
            member.core.set_room(DiskRoom::default(), u64::MAX);
        }
    }

    /// Returns the number of members whose room is in the last health report that `member` has.
    pub(crate) fn rooms_count(&self, member: usize) -> usize {
        self.members[member].core.resources().iter().filter(|used| used.room.is_some()).count()
    }

    pub(super) fn deliver_snapshot(&mut self, stream: Stream) -> Result<(), CoreError> {
        let Stream { from, to, staged: id, head, .. } = stream;
        let position = self.staged[&id].content.position;
        let receiver = self.members[to].id;
        let sender = &mut self.members[from];
        sender.opened.remove(&receiver);
        let staged = Input::SnapshotStaged { id, from: sender.id, head, position };
        self.try_input(to, staged)?;
        let end = SnapshotEnd::Delivered;
        self.try_input(from, Input::SnapshotSent { to: receiver, end })
    }

    /// Begins a stream to a member that was offered the snapshot; `None` if the member rejects it.
    fn begin_stream(&mut self, to: usize, opened: State, after: SnapshotPart) -> Option<u64> {
        match self.reply(to) {
            OfferReply::Refuse => None,
            OfferReply::Begin => {
                assert_eq!(after, SnapshotPart::default(), "all of it comes");
                Some(self.stage(to, opened))
            }
            OfferReply::GoOn { id } => {
                let staged = &self.staged[&id];
                assert_eq!((staged.part, &staged.content), (after, &opened), "the rest fits");
                Some(id)
            }
        }
    }

    pub(super) fn snapshot(&mut self, index: usize, order: SnapshotOrder) -> Result<(), CoreError> {
        let member = &mut self.members[index];
        match order {
            SnapshotOrder::Open { to } => {
                let State { position, membership, .. } = member.state.clone();
                member.opened.insert(to, member.state.clone());
                if let Some(usurper) = self.usurper.take() {
                    let now = self.time_of(index);
                    let opened = Input::SnapshotOpened { to, position, membership };
                    self.members[index].core.handle(opened, now)?;
                    let (from, message) = self.later_heartbeat(usurper, index);
                    return self.try_input(index, Input::Message { from, message });
                }
                self.try_input(index, Input::SnapshotOpened { to, position, membership })
            }
            SnapshotOrder::Send { to, head, after } => {
                let opened = member.opened.get(&to).expect("opened before").clone();
                let from = member.id;
                let receiver = slot(to);
                let head = self.head_between([index, receiver], head);
                self.heads.push(head.clone());
                let offered = Input::SnapshotOffered { id: 0, from, head: head.clone() };
                self.try_input(receiver, offered)?;
                let Some(staged) = self.begin_stream(receiver, opened, after) else {
                    let end = SnapshotEnd::Broken;
                    return self.try_input(index, Input::SnapshotSent { to, end });
                };
                let at = self.now + self.snapshot_time;
                let stream = Stream { at, from: index, to: receiver, staged, head };
                if self.snapshot_time > Duration::ZERO {
                    self.streams.push(stream);
                    return Ok(());
                }
                self.deliver_snapshot(stream)
            }
            SnapshotOrder::Close { to } => {
                member.opened.remove(&to);
                let is_closed = |stream: &mut Stream| (stream.from, stream.to) == (index, slot(to));
                let closed: Vec<_> = self.streams.extract_if(.., is_closed).collect();
                closed.into_iter().try_for_each(|stream| self.break_stream(stream))
            }
        }
    }
}

const HEARTBEAT: u64 = 8;

/// Returns the index of a member in its cluster.
fn slot(id: MemberId) -> usize {
    usize::try_from(id.get() - 1).expect("ids are small")
}
