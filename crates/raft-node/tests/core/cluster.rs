//! A simulated cluster: a few cores, their disks and the messages between them.

#[path = "contact_requests.rs"]
mod contact_requests;
#[path = "state.rs"]
mod state;
#[path = "stores.rs"]
mod stores;
#[path = "streams.rs"]
mod streams;
#[path = "transcript.rs"]
mod transcript;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::core::{
    Append, Core, CoreConfig, CoreError, Input, OfferReply, OutboundContact, Outputs, Probe,
    ProposeError, Role, Tuning,
};
use quorate_raft_node::{Membership, recover};
use quorate_storage::memory::MemoryLog;
use quorate_storage::{LogBatch, LogStore};
use quorate_transport::PeerAddress;
use quorate_types::{ByteSize, ClusterId, DataId, Instant, LogIndex, LogPosition, MemberId};

use self::state::State;
use self::streams::{StagedContent, Stream};
pub(crate) use self::transcript::Detail;
use self::transcript::shown;

/// Longer than any election or retry.
pub(crate) const LONG: Duration = Duration::from_secs(4);

const STEP: Duration = Duration::from_millis(10);

pub(crate) type TestResponse = Result<String, ProposeError>;

/// A member: its core, its disk, and a list of commands as its state machine.
struct Member {
    id: MemberId,
    core: Core<String, String>,
    log: MemoryLog,
    state: State,
    /// The state as of the last flush, with which a restart begins.
    flushed: State,
    /// Its data folder; replacing the disk changes it.
    data: u64,
    /// The peers that its transport accepts, if the core has set them.
    peers: Option<BTreeSet<MemberId>>,
    /// The error that stopped it, if any.
    pub(crate) stopped: Option<CoreError>,
    held: Option<Vec<Append>>,
    /// Entries handed out to the state machine.
    to_apply: Vec<quorate_storage::LogEntry>,
    /// Entries that a slow state machine has not applied yet.
    unapplied: Option<Vec<quorate_storage::LogEntry>>,
    responses: Vec<TestResponse>,
    readable: Vec<String>,
    fetches: usize,
    /// The snapshot opened for each peer.
    opened: BTreeMap<MemberId, State>,
    /// Its replies to offered snapshots.
    replies: Vec<OfferReply>,
}

/// A message sent by a member.
#[derive(Clone, Debug)]
pub(crate) struct SentMessage {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) message: Bytes,
    /// The last index of the sender's log on its disk.
    pub(crate) log_last: LogIndex,
}

pub(crate) struct Cluster {
    members: Vec<Member>,
    messages: BTreeMap<(usize, usize), VecDeque<Bytes>>,
    staged: BTreeMap<u64, StagedContent>,
    next_staged: u64,
    /// The headers of all snapshots sent.
    heads: Vec<Bytes>,
    /// Every message ever sent, including headers of snapshots.
    sent: Vec<SentMessage>,
    /// The index of the member that new members contact to join.
    via: Option<usize>,
    /// Contact requests that have not been delivered.
    contact_requests: Vec<(usize, OutboundContact)>,
    away: BTreeSet<usize>,
    /// Members with a stopped clock, and when it was stopped.
    frozen: BTreeMap<usize, Instant>,
    now: Instant,
    /// The number of bootstrap members.
    bootstrap_count: u64,
    tuning: Tuning,
    snapshot_time: Duration,
    streams: Vec<Stream>,
    /// Members of a version that cannot resume snapshots.
    old: BTreeSet<usize>,
    /// The member that becomes leader as soon as any member has opened a snapshot.
    usurper: Option<usize>,
    /// A description of what happened, if it is recorded.
    transcript: Option<Vec<(Detail, String)>>,
}

impl Member {
    /// Makes the current state durable.
    fn keep_state(&mut self) {
        self.flushed = self.state.clone();
    }
}

impl Cluster {
    pub(crate) fn new(count: u64) -> Self {
        Self::with_cache_size(count, 1 << 20)
    }

    pub(crate) fn with_cache_size(count: u64, cache: u64) -> Self {
        Self::with(
            count,
            Tuning {
                log_cache_size: ByteSize::new(cache),
                log_keep_entries: if cache < 1_000 { 1_000 } else { 5 },
                flush_after_entries: 20,
                ..Tuning::default()
            },
        )
    }

    pub(crate) fn with(count: u64, tuning: Tuning) -> Self {
        let mut cluster = Self {
            members: Vec::new(),
            messages: BTreeMap::new(),
            staged: BTreeMap::new(),
            next_staged: 0,
            heads: Vec::new(),
            sent: Vec::new(),
            via: None,
            contact_requests: Vec::new(),
            away: BTreeSet::new(),
            frozen: BTreeMap::new(),
            now: Instant::ZERO,
            bootstrap_count: count,
            tuning,
            snapshot_time: Duration::ZERO,
            streams: Vec::new(),
            old: BTreeSet::new(),
            usurper: None,
            transcript: None,
        };
        for id in 1..=count {
            let member = cluster.open(id, count);
            cluster.members.push(member);
        }
        cluster
    }

    fn open(&self, id: u64, count: u64) -> Member {
        self.open_with(MemoryLog::new(), State::default(), (id, id), count)
    }

    fn open_with(
        &self,
        mut log: MemoryLog,
        flushed: State,
        (id, data): (u64, u64),
        bootstrap_count: u64,
    ) -> Member {
        let found = recover(&mut log, flushed.position, &flushed.membership, &self.tuning);
        let found = found.expect("a sound log");
        let incarnation = log.begin().expect("no fault");
        let contact = |id| PeerAddress { member: MemberId::new(id), address: String::new() };
        let config = CoreConfig {
            logger: None,
            cluster: ClusterId::new(1),
            member: MemberId::new(id),
            incarnation,
            initial_membership: Membership::of_voters((1..=bootstrap_count).map(MemberId::new)),
            via: self.via.map(|slot| slot.to_string()),
            contacts: (1..id).filter(|_| id > bootstrap_count).map(contact).collect(),
            target: flushed.target_membership(),
            data: Some(DataId::new(data)),
            version: 1,
            seed: id + 100 * (incarnation - 1),
            tuning: self.tuning.clone(),
        };
        let mut core = Core::open(config, found, self.now).expect("a sound start");
        core.set_urgent(|command| command.starts_with(b"urgent"));
        Member {
            id: MemberId::new(id),
            core,
            log,
            state: flushed.clone(),
            flushed,
            data,
            peers: None,
            stopped: None,
            held: None,
            to_apply: Vec::new(),
            unapplied: None,
            responses: Vec::new(),
            readable: Vec::new(),
            fetches: 0,
            opened: BTreeMap::new(),
            replies: Vec::new(),
        }
    }

    // Actions of a test.

    pub(crate) fn propose(&mut self, member: usize, command: &str) {
        let deadline = self.now + Duration::from_secs(10);
        let payload = Bytes::copy_from_slice(command.as_bytes());
        let ticket = command.to_owned();
        self.input(member, Input::Propose { ticket, payload, deadline });
    }

    pub(crate) fn read(&mut self, member: usize, ticket: &str) {
        self.ask_to_read(member, ticket, false);
    }

    pub(crate) fn read_by_clock(&mut self, member: usize, ticket: &str) {
        self.ask_to_read(member, ticket, true);
    }

    fn ask_to_read(&mut self, member: usize, ticket: &str, by_clock: bool) {
        let deadline = self.now + Duration::from_secs(10);
        self.input(member, Input::Read { ticket: ticket.to_owned(), deadline, by_clock });
    }

    pub(crate) fn transfer(&mut self, member: usize, to: usize) {
        let to = self.members[to].id;
        self.input(member, Input::TransferLeader { to });
    }

    pub(crate) fn deliver(&mut self, from: usize, to: usize, message: &Bytes) {
        let from = self.members[from].id;
        self.input(to, Input::Message { from, message: message.clone() });
    }

    /// Delivers a message from any sender to a member. Messages sent in response stay in flight.
    pub(crate) fn receive(
        &mut self,
        from: MemberId,
        to: usize,
        message: Bytes,
    ) -> Result<(), CoreError> {
        self.try_input(to, Input::Message { from, message })
    }

    pub(crate) fn take_messages(&mut self, from: usize, to: usize) -> Vec<Bytes> {
        self.messages.remove(&(from, to)).unwrap_or_default().into()
    }

    pub(crate) fn keep_eras(&mut self, member: usize) {
        self.members[member].core.learn_lineage(Default::default());
    }

    pub(crate) fn cut(&mut self, member: usize) {
        self.away.insert(member);
    }

    /// Stops the member's clock.
    pub(crate) fn freeze(&mut self, member: usize) {
        self.frozen.insert(member, self.now);
    }

    fn time_of(&self, member: usize) -> Instant {
        self.frozen.get(&member).copied().unwrap_or(self.now)
    }

    pub(crate) fn heal(&mut self) {
        self.away.clear();
    }

    pub(crate) fn hold_disk(&mut self, member: usize) {
        self.members[member].held = Some(Vec::new());
    }

    pub(crate) fn release_disk(&mut self, member: usize) {
        for append in self.members[member].held.take().expect("held") {
            self.append(member, append).expect("the member goes on");
        }
    }

    /// Lets the member apply nothing from now on.
    pub(crate) fn hold_apply(&mut self, member: usize) {
        self.members[member].unapplied = Some(Vec::new());
    }

    pub(crate) fn release_apply(&mut self, member: usize) {
        let entries = self.members[member].unapplied.take().expect("held");
        self.apply(member, entries).expect("the member goes on");
    }

    /// Restarts the member with its old id and an empty disk.
    pub(crate) fn replace_disk(&mut self, member: usize) {
        let id = self.members[member].id.get();
        let data = self.members[member].data + 1_000;
        let log = MemoryLog::new();
        let state = State::default();
        self.members[member] = self.open_with(log, state, (id, data), self.bootstrap_count);
    }

    /// Restarts the member with its log and its flushed state.
    pub(crate) fn restart(&mut self, member: usize) {
        let log = std::mem::replace(&mut self.members[member].log, MemoryLog::new());
        let flushed = std::mem::take(&mut self.members[member].flushed);
        self.staged.retain(|_, staged| staged.to != member);
        let name = (self.members[member].id.get(), self.members[member].data);
        self.members[member] = self.open_with(log, flushed, name, self.bootstrap_count);
    }

    pub(crate) fn copy_log(&self, member: usize) -> MemoryLog {
        let log = &self.members[member].log;
        let mut copy = MemoryLog::new();
        let state = log.state();
        let first = state.start.index.next();
        let end = state.last.next();
        let entries = log.reader().entries(first, end, u64::MAX).expect("memory does not fail");
        let hard_state = Some(state.hard_state);
        let reset = Some(state.start);
        let batch = LogBatch { hard_state, reset, entries };
        copy.append(&batch, true).expect("memory does not fail");
        copy
    }

    /// Restarts a member with an older copy of its log, and without a flushed state.
    pub(crate) fn restart_with(&mut self, member: usize, log: MemoryLog) {
        (self.members[member].log, self.members[member].flushed) = (log, State::default());
        self.restart(member);
    }

    /// Starts a new member, which knows the bootstrap members and its contacts.
    pub(crate) fn join(&mut self) -> usize {
        let id = self.members.len() as u64 + 1;
        let member = self.open(id, self.bootstrap_count);
        self.members.push(member);
        self.members.len() - 1
    }

    // What a test inspects.

    /// Returns voters and learners as applied by a member.
    pub(crate) fn membership(&self, member: usize) -> String {
        shown(&self.probe(member).membership)
    }

    /// Returns the error that stopped a member.
    pub(crate) fn stopped(&self, member: usize) -> Option<&CoreError> {
        self.members[member].stopped.as_ref()
    }

    pub(crate) fn responses(&self, member: usize) -> Vec<TestResponse> {
        self.members[member].responses.clone()
    }

    pub(crate) fn readable(&self, member: usize) -> Vec<String> {
        self.members[member].readable.clone()
    }

    pub(crate) fn applied(&self, member: usize) -> Vec<String> {
        self.members[member].state.applied.iter().map(|(_, command)| command.clone()).collect()
    }

    /// Returns how long a member that has settled would sleep.
    pub(crate) fn until_due(&mut self, member: usize) -> Duration {
        let outputs = self.members[member].core.poll(self.now).expect("the member goes on");
        outputs.deadline.expect("a timer runs").saturating_since(self.now)
    }

    pub(crate) fn probe(&self, member: usize) -> Probe {
        self.members[member].core.probe()
    }

    pub(crate) fn has_published_lease(&self, member: usize) -> bool {
        self.members[member].core.serves_lease_reads_until().is_some_and(|end| self.now < end)
    }

    pub(crate) fn role(&self, member: usize) -> Role {
        self.probe(member).role
    }

    pub(crate) fn bytes_sent(&self, from: usize, to: usize) -> usize {
        let sent = self.sent.iter().filter(|sent| (sent.from, sent.to) == (from, to));
        sent.map(|sent| sent.message.len()).sum()
    }

    pub(crate) fn sent(&self) -> &[SentMessage] {
        &self.sent
    }

    /// Returns the start of a member's log on its disk, and the positions of all entries after
    /// that.
    pub(crate) fn log(&self, member: usize) -> Vec<LogPosition> {
        let log = &self.members[member].log;
        let start = log.state().start;
        let end = log.state().last.next();
        let entries = log.reader().entries(start.index.next(), end, u64::MAX).unwrap_or_default();
        [start].into_iter().chain(entries.into_iter().map(|entry| entry.position)).collect()
    }

    pub(crate) fn fetches(&self, member: usize) -> usize {
        self.members[member].fetches
    }

    // Time.

    pub(crate) fn elect(&mut self) -> usize {
        let all: Vec<usize> = (0..self.members.len()).collect();
        self.elect_among(&all)
    }

    pub(crate) fn elect_among(&mut self, members: &[usize]) -> usize {
        for _ in 0..1_000 {
            self.step_time().expect("no member stops");
            let leader = members.iter().find(|member| self.role(**member) == Role::Leader);
            if let Some(leader) = leader {
                self.settle();
                return *leader;
            }
        }
        panic!("no member was elected");
    }

    pub(crate) fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.step_time().expect("no member stops");
        }
    }

    /// Advances the clocks of all members.
    pub(crate) fn skip(&mut self, time: Duration) {
        self.now += time;
    }

    /// Advances the clocks by one step and delivers all messages.
    pub(crate) fn step_time(&mut self) -> Result<(), (usize, CoreError)> {
        self.now += STEP;
        for member in 0..self.members.len() {
            if self.members[member].stopped.is_none() {
                self.poll(member).map_err(|error| (member, error))?;
            }
        }
        let now = self.now;
        let arrived: Vec<_> = self.streams.extract_if(.., |stream| stream.at <= now).collect();
        for stream in arrived {
            let to = stream.to;
            self.deliver_snapshot(stream).map_err(|error| (to, error))?;
        }
        self.carry_contact_requests()?;
        self.exchange()
    }

    /// Delivers all messages without advancing the clocks.
    pub(crate) fn settle(&mut self) {
        self.exchange().expect("no member stops");
    }

    fn exchange(&mut self) -> Result<(), (usize, CoreError)> {
        while let Some(((from, to), message)) = self.next_message() {
            if !self.serves(from, to) || !self.serves(to, from) {
                continue;
            }
            let from = self.members[from].id;
            self.input_or_removal(to, Input::Message { from, message })?;
        }
        Ok(())
    }

    /// Passes an input to a member, which may stop because it was removed or lost its data.
    fn input_or_removal(
        &mut self,
        to: usize,
        input: Input<String, String>,
    ) -> Result<(), (usize, CoreError)> {
        match self.try_input(to, input) {
            Err(error @ (CoreError::Removed | CoreError::DataLost)) => {
                self.members[to].stopped = Some(error);
                self.away.insert(to);
                Ok(())
            }
            other => other.map_err(|error| (to, error)),
        }
    }

    /// Whether a member's transport accepts messages of another member.
    fn serves(&self, member: usize, other: usize) -> bool {
        let other = self.members[other].id;
        self.members[member].peers.as_ref().is_none_or(|peers| peers.contains(&other))
    }

    fn next_message(&mut self) -> Option<((usize, usize), Bytes)> {
        self.messages.retain(|(from, to), queue| {
            let cut = self.away.contains(from) || self.away.contains(to);
            !cut && !queue.is_empty()
        });
        let (link, queue) = self.messages.iter_mut().next()?;
        Some((*link, queue.pop_front()?))
    }

    // The driver.

    fn input(&mut self, member: usize, input: Input<String, String>) {
        self.try_input(member, input).expect("the member goes on");
    }

    fn try_input(&mut self, member: usize, input: Input<String, String>) -> Result<(), CoreError> {
        let now = self.time_of(member);
        self.members[member].core.handle(input, now)?;
        self.poll(member)
    }

    fn poll(&mut self, member: usize) -> Result<(), CoreError> {
        let now = self.time_of(member);
        let outputs = self.members[member].core.poll(now)?;
        self.carry_out(member, outputs)
    }

    fn carry_out(
        &mut self,
        index: usize,
        outputs: Outputs<String, String>,
    ) -> Result<(), CoreError> {
        self.write_down(index, &outputs);
        if let Some(peers) = &outputs.peers {
            self.members[index].peers = Some(peers.iter().map(|peer| peer.member).collect());
        }
        self.send(index, outputs.messages);
        self.contact_requests.extend(outputs.contact_requests.into_iter().map(|it| (index, it)));
        let member = &mut self.members[index];
        member.responses.extend(outputs.responses.into_iter().map(|(_, response)| response));
        member.readable.extend(outputs.readable);
        member.replies.extend(outputs.offers.into_iter().map(|(_, reply)| reply));
        // Outputs that follow from the appends come after these entries.
        member.to_apply.extend(outputs.apply);
        outputs.discard.iter().for_each(|id| drop(self.staged.remove(id)));
        for append in outputs.appends {
            match &mut self.members[index].held {
                Some(held) => held.push(append),
                None => self.append(index, append)?,
            }
        }
        let entries = std::mem::take(&mut self.members[index].to_apply);
        self.apply(index, entries)?;
        if let Some(install) = outputs.install {
            let staged = self.staged.remove(&install.id).expect("staged before");
            let position = install.position;
            assert_eq!((staged.to, staged.content.position), (index, position));
            let target = staged.content.target_membership();
            self.members[index].state = staged.content;
            self.members[index].keep_state();
            let state = &self.members[index].state;
            let applied = install.awaited.into_iter().filter(|id| state.has_applied(*id)).collect();
            self.try_input(index, Input::Installed { position, target, applied })?;
        }
        for fetch in outputs.fetches {
            self.fetch(index, fetch)?;
        }
        for order in outputs.snapshots {
            self.snapshot(index, order)?;
        }
        if let Some(position) = outputs.flush {
            self.members[index].keep_state();
            self.try_input(index, Input::Flushed { position })?;
        }
        if let Some(through) = outputs.purge {
            self.members[index].log.purge(through).expect("no fault");
        }
        Ok(())
    }

    fn send(&mut self, from: usize, messages: Vec<quorate_raft_node::core::Outbound>) {
        let log_last = self.members[from].log.state().last;
        for outbound in messages {
            let to = outbound.to;
            // Some receivers may not have been started yet.
            let Some(to) = self.members.iter().position(|member| member.id == to) else { continue };
            self.sent.push(SentMessage { from, to, message: outbound.message.clone(), log_last });
            if self.is_known(from, to, &outbound.message) {
                self.messages.entry((from, to)).or_default().push_back(outbound.message);
            }
        }
    }
}
