//! Fuzzes the data of log entries, as a hostile member could have them committed. Everything that
//! can be decoded must be applied without a failure, with the same resulting state in one run,
//! entry by entry, and after a restart.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate_fuzz::{dump, engine, open, pieces};
use quorate_raft_node::committed_entry;
use quorate_storage::{EntryKind, LogEntry};
use quorate_types::{CommittedEntry, LogIndex, LogPosition, LoggedCommand, Term};

fuzz_target!(|input: &[u8]| {
    let entries: Vec<CommittedEntry> = pieces(input).into_iter().filter_map(read).collect();
    let entries: Vec<CommittedEntry> = (7..)
        .zip(entries)
        .map(|(index, entry)| CommittedEntry {
            position: LogPosition::new(Term::new(1), LogIndex::new(index)),
            ..entry
        })
        .collect();
    let together = engine();
    let apart = engine();
    let mut outcomes = Vec::new();
    open(&together).apply_entries(&entries, &mut outcomes).expect("memory does not fail");
    let mut others = Vec::new();
    for entry in &entries {
        let mut store = open(&apart);
        store
            .apply_entries(std::slice::from_ref(entry), &mut others)
            .expect("memory does not fail");
    }
    assert_eq!(outcomes, others);
    assert_eq!(dump(&together), dump(&apart));
});

fn read(data: &[u8]) -> Option<CommittedEntry> {
    let position = LogPosition::default();
    let data = Bytes::copy_from_slice(data);
    let size = data.len();
    let entry = LogEntry { position, kind: EntryKind::Normal, data };
    let entry = committed_entry(entry).ok()?;
    let commands: Vec<LoggedCommand> = entry
        .commands
        .into_iter()
        .map(|command| LoggedCommand {
            id: command.id,
            floor: command.floor,
            payload: command.payload,
        })
        .collect();
    assert!(commands.iter().map(|command| command.payload.len()).sum::<usize>() <= size);
    Some(CommittedEntry { position, commands, membership: None })
}
