//! The state about members does not grow with their number over time.

use quorate_kv_api::{
    COMMANDS_VERSION, Command, Member, MemberChangeKind, MembersChangeRequest, PutRequest,
};
use quorate_types::{CommandId, LoggedCommand, MemberId, since};

use crate::harness::{bootstrap, dump, engine, entry, numbered, open};

/// Lets 1,100 members come, write and leave. Returns the numbers of removed members and sessions.
fn after_many_members(version: u32) -> (usize, usize) {
    let engine = engine();
    let mut store = open(&engine);
    let mut entries = vec![entry(1, vec![numbered(1, &bootstrap(version))])];
    for id in 2..1_102 {
        let index = 2 * id - 2;
        let change = |index: u64, kind: MemberChangeKind| {
            let request = MembersChangeRequest { after: index - 1, changes: vec![kind.into()] };
            numbered(index, &request.into())
        };
        let put = Command::from(PutRequest { key: "k".into(), ..PutRequest::default() });
        let origin = CommandId { origin: MemberId::new(id), incarnation: 1, sequence: 1 };
        let put = LoggedCommand { id: origin, floor: 1, payload: put.to_payload() };
        let add = change(index, MemberChangeKind::Add(Member { id, ..Member::default() }));
        entries.push(entry(index, vec![add, put]));
        entries.push(entry(index + 1, vec![change(index + 1, MemberChangeKind::Remove(id))]));
    }
    entries.chunks(100).for_each(|run| store.apply_entries(run, &mut Vec::new()).expect("applied"));
    let sessions = dump(&engine).into_iter().filter(|row| row.0 == "sessions").count();
    (store.reader().members().removed().len(), sessions)
}

#[test]
fn removed_members_and_their_sessions_are_forgotten() {
    assert_eq!(after_many_members(COMMANDS_VERSION), (1_024, 1_025));
}

#[test]
fn nothing_is_forgotten_while_a_member_of_an_earlier_release_would_keep_it() {
    assert_eq!(after_many_members(since::REMOVED_LIMIT - 1), (1_100, 1_101));
}
