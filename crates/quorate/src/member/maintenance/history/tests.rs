use std::sync::Arc;

use bytes::Bytes;
use quorate_kv_api::{COMMANDS_VERSION, Command, Member, MembersFoundRequest, PutRequest};
use quorate_mvcc::{Store, TABLES};
use quorate_storage::memory::MemoryEngine;
use quorate_types::{
    CommandId, CommittedEntry, LogIndex, LogPosition, LoggedCommand, MemberId, Term,
};

use super::*;

const HOUR: Duration = Duration::from_hours(1);
const KEPT: KeptHistory =
    KeptHistory { duration: Duration::from_secs(100 * 3_600), size: ByteSize::gib(1) };

/// A leader that writes once an hour.
struct Leader {
    store: Store,
    history: HistoryMaintenance,
    hour: u32,
}

impl Leader {
    fn new() -> Self {
        let store = Store::open(Arc::new(MemoryEngine::new(TABLES))).expect("it is empty");
        let history = HistoryMaintenance::new(store.reader(), Some(KEPT));
        let mut leader = Self { store, history, hour: 0 };
        let members = vec![Member { id: 1, ..Member::default() }];
        leader.command(MembersFoundRequest { members, version: COMMANDS_VERSION });
        leader
    }

    fn reopen(&mut self) {
        self.history = HistoryMaintenance::new(self.store.reader(), Some(KEPT));
    }

    fn command(&mut self, command: impl Into<Command>) {
        self.apply(command.into().to_payload());
    }

    fn apply(&mut self, payload: Bytes) {
        let sequence = self.store.applied().index.get() + 1;
        let id = CommandId { origin: MemberId::new(1), incarnation: 1, sequence };
        let commands = vec![LoggedCommand { id, floor: sequence, payload }];
        let position = LogPosition::new(Term::new(1), LogIndex::new(sequence));
        let entry = CommittedEntry { position, commands, membership: None };
        self.store.apply_entries(&[entry], &mut Vec::new()).expect("memory does not fail");
    }

    /// Runs with clocks that are wrong by so many hours, the first its own. Returns how many hours
    /// of history are left.
    fn run(&mut self, hours: u32, errors: &[i32]) -> i64 {
        for _ in 0..hours {
            self.hour += 1;
            self.command(PutRequest { key: "k".into(), ..PutRequest::default() });
            let hour = 10_000 + self.hour;
            let time =
                |error: &i32| SystemTime::UNIX_EPOCH + HOUR * hour.saturating_add_signed(*error);
            self.history.set_other_clocks(errors[1..].iter().map(time).collect());
            let now = Instant::ZERO + HOUR * self.hour;
            let work = self.history.step(now, true, || time(&errors[0])).expect("readable");
            let mark = Command::MarkTime(work.mark.expect("a key has changed"));
            self.apply(mark.to_payload());
            work.compaction.into_iter().for_each(|compaction| self.command(compaction));
        }
        let reader = self.store.reader();
        reader.revision() - reader.compact_revision().max(1)
    }
}

#[test]
fn no_wrong_clock_shortens_the_history() {
    let cases: [&[i32]; 7] =
        [&[720], &[-720], &[720, 0], &[-720, 0], &[720, 0, 0], &[-720, 0, 0], &[720, 720, 720]];
    for wrong in cases {
        for reopens in [false, true] {
            if reopens && wrong == [720, 720, 720] {
                // Nothing tells that from a month in which no member ran.
                continue;
            }
            let right = &[0, 0, 0][..wrong.len()];
            let mut leader = Leader::new();
            assert_eq!(leader.run(150, right), 100);
            for errors in [wrong, right] {
                if reopens {
                    leader.reopen();
                }
                let left = leader.run(30, errors);
                assert!(left >= 100, "{left} hours with {errors:?} of {wrong:?}, {reopens}");
            }
            assert_eq!(leader.run(900, right), 100, "compactions go on after {wrong:?}");
        }
    }
}

#[test]
fn restarts_do_not_delay_compactions() {
    for errors in [&[0][..], &[0, 0, 0]] {
        let mut leader = Leader::new();
        for _ in 0..20 {
            leader.run(10, errors);
            leader.reopen();
        }
        assert!((100..=101).contains(&leader.run(1, errors)));
    }
}
