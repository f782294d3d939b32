//! The entries of a member's Raft log, decoded.

use bytes::Bytes;
use quorate::repair::Inspection;
use quorate_kv_api::{Command, Proposal};
use quorate_raft_node::{Membership, committed_entry};
use quorate_storage::LogEntry;
use quorate_types::LogIndex;
use quorate_types::lineage::Era;

use crate::failure::Failure;
use crate::report::{Output, Record};
use crate::terminal::escaped;

/// Writes one row for each command, and for each entry without commands.
pub(super) fn list(content: &Inspection, from: u64, out: &mut Output) -> Result<(), Failure> {
    let applied = content.reader().applied().index;
    let mut next = LogIndex::new(from).max(content.log_state().start.index.next());
    loop {
        let entries = content.log_entries(next)?;
        let Some(last) = entries.last() else { return Ok(()) };
        next = last.position.index.next();
        for entry in entries {
            let position = entry.position;
            for command in commands(entry) {
                let record = Record::default()
                    .with("index", position.index.get())
                    .with("term", position.term.get())
                    .with("committed", position.index <= applied);
                out.row(&record.with_all(command))?;
            }
        }
    }
}

fn commands(entry: LogEntry) -> Vec<Record> {
    let without_origin = |name, details| vec![row(0, name, None, details)];
    let entry = match committed_entry(entry) {
        Ok(entry) => entry,
        Err(detail) => return without_origin("Malformed", detail),
    };
    if let Some(membership) = entry.membership {
        let membership = Membership::decode(&membership);
        let details = membership.map_or_else(|error| error.to_string(), |it| format!("{it:?}"));
        return without_origin("Membership", details);
    }
    if entry.commands.is_empty() {
        return without_origin("Empty", "a new leader".to_owned());
    }
    if let [only] = &entry.commands[..]
        && Era::begun_by(entry.position, only.id, &only.payload).is_some()
    {
        return without_origin("Era", format!("of the leader {}", only.id.origin));
    }
    entry.commands.iter().map(|it| command(it.id.origin.get(), &it.payload)).collect()
}

fn shortened(text: &str) -> String {
    let end = text.floor_char_boundary(DETAILS_SIZE_MAX);
    format!("{}{}", &text[..end], if end < text.len() { "…" } else { "" })
}

fn command(origin: u64, payload: &Bytes) -> Record {
    let proposal = match Proposal::from_payload(payload) {
        Ok(proposal) => proposal,
        Err(error) => return row(origin, "Malformed", None, error.to_string()),
    };
    let details = match &proposal.command {
        // Neither form shows passwords or tokens.
        Some(Command::Auth(change)) => {
            let steps = change.steps.iter().map(ToString::to_string);
            let login = change.login.iter().map(|login| format!("login of {:?}", login.user));
            steps.chain(login).collect::<Vec<_>>().join("; ")
        }
        Some(Command::Put(put)) => {
            let lease =
                if put.lease == 0 { String::new() } else { format!(", lease {:016x}", put.lease) };
            format!("{} = {}{lease}", quoted(&put.key), quoted(&put.value))
        }
        Some(command) => shortened(&format!("{command:?}")),
        None => "a command of a newer version".to_owned(),
    };
    let name = proposal.command.as_ref().map_or("Unknown", Command::name);
    row(origin, name, Some(proposal.caller.to_string()), details)
}

fn row(origin: u64, name: &str, caller: Option<String>, details: String) -> Record {
    let record = Record::default().with_id("origin", origin).with("command", name);
    record.with("caller", caller).with("details", details)
}

fn quoted(bytes: &[u8]) -> String {
    match bytes.split_at_checked(QUOTED_SIZE_MAX).filter(|(_, rest)| !rest.is_empty()) {
        Some((start, _)) => format!("\"{}\"… ({} bytes)", escaped(start), bytes.len()),
        None => format!("\"{}\"", escaped(bytes)),
    }
}

const QUOTED_SIZE_MAX: usize = 200;
const DETAILS_SIZE_MAX: usize = 2_000;
