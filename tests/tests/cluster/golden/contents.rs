//! Describes the whole content of a member as text, so that the data of different versions can be
//! compared line by line.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use quorate::api::AlarmType;
use quorate::v2::{V2Node, V2Wait};
use quorate::{Error, KeyValue, Node, Range, Watch};

/// Describes the keys, their history since the last compaction, leases, alarms, members and the v2
/// store, with the hash of each revision that still exists.
pub(crate) fn contents(node: &Node) -> Result<String, Error> {
    let mut text = String::new();
    members(node, &mut text)?;
    let now = node.range(Range::all()).wait()?;
    let revision = now.header.revision;
    let compacted = node.hash(revision).wait()?.compact_revision;
    line(&mut text, format!("revision {revision}, compacted at {compacted}"));
    if compacted > 0 {
        for kv in node.range(Range::all().revision(compacted)).wait()?.kvs {
            line(&mut text, format!("  at {compacted}: {}", pair(&kv)));
        }
    }
    let first = compacted.max(1) + 1;
    let mut watcher = node.watch(Watch::all().from_revision(first).prev_kv()).wait()?;
    while watcher.next_revision() <= revision {
        let Some(response) = watcher.next() else { break };
        for event in response?.events {
            let kind = if event.is_delete() { "delete" } else { "put" };
            let kv = pair(&event.kv);
            let before = event.prev_kv.as_ref().map(pair).unwrap_or_default();
            line(&mut text, format!("  {kind} {kv} (before: {before})"));
        }
    }
    for kv in now.kvs {
        line(&mut text, format!("  now: {}", pair(&kv)));
    }
    for revision in first - 1..=revision {
        let hash = node.hash(revision).wait()?;
        line(&mut text, format!("hash at {revision}: {}", hash.hash));
    }
    leases_and_alarms(node, &mut text)?;
    v2(node, &mut text)?;
    Ok(text)
}

/// Waits until all members have published their data, which they do a moment after the first
/// election.
fn members(node: &Node, text: &mut String) -> Result<(), Error> {
    let started = Instant::now();
    let mut known = node.members().wait()?;
    while known.version == 0 || known.members.iter().any(|member| member.incarnation == 0) {
        assert!(
            started.elapsed() < Duration::from_secs(60),
            "the members are not known: {known:?}"
        );
        node.after(Duration::from_millis(20)).wait()?;
        known = node.members().wait()?;
    }
    line(text, format!("cluster {}", node.cluster_id()));
    for member in known.members {
        let id = member.id;
        let name = member.name;
        let peers = member.peer_urls.join(",");
        let clients = member.client_urls.join(",");
        let kind = if member.is_learner { "learner" } else { "voter" };
        line(text, format!("{kind} {id:016x} {name} at {peers}, clients {clients}"));
    }
    Ok(())
}

fn leases_and_alarms(node: &Node, text: &mut String) -> Result<(), Error> {
    for lease in node.leases().wait()?.leases {
        let found = node.lease_time_to_live(lease.id, true).wait()?;
        let keys: Vec<_> = found.keys.iter().map(|key| key.escape_ascii().to_string()).collect();
        line(text, format!("lease {} of {} s: {}", lease.id, found.granted_ttl, keys.join(" ")));
    }
    for alarm in node.alarms().wait()?.alarms {
        let kind = AlarmType::try_from(alarm.alarm).unwrap_or_default();
        line(text, format!("alarm {kind:?} of {:016x}", alarm.member_id));
    }
    Ok(())
}

fn v2(node: &Node, text: &mut String) -> Result<(), Error> {
    let v2 = node.v2();
    let read = v2.list("/").wait()?;
    line(text, format!("tree at index {}", read.index));
    below(&read.event.node, text);
    let mut index = 1;
    while index <= read.index {
        let path = "/".to_owned();
        let news = v2.peek(V2Wait { path, recursive: true, index }).wait()?;
        let Some(event) = news.event else { break };
        let before = event.prev_node.as_ref().map(node_line).unwrap_or_default();
        let action = event.action;
        line(text, format!("  event {action}: {} (before: {before})", node_line(&event.node)));
        index = event.node.modified_index + 1;
    }
    Ok(())
}

fn below(node: &V2Node, text: &mut String) {
    for node in &node.nodes {
        line(text, format!("  {}", node_line(node)));
        below(node, text);
    }
}

fn node_line(node: &V2Node) -> String {
    let V2Node { path, value, created_index, modified_index, .. } = node;
    let value = value.as_ref().map(|value| value.escape_ascii().to_string()).unwrap_or_default();
    let ttl = node.ttl.map(|ttl| format!(" for {} s", ttl.granted)).unwrap_or_default();
    let kind = if node.is_dir { "/" } else { "" };
    format!("{path}{kind} = {value:?} [{created_index} {modified_index}]{ttl}")
}

fn pair(kv: &KeyValue) -> String {
    let KeyValue { create_revision, mod_revision, version, lease, .. } = kv;
    let key = kv.key.escape_ascii();
    let value = kv.value.escape_ascii();
    format!("{key} = {value} [{create_revision} {mod_revision} {version} lease {lease}]")
}

pub(crate) fn line(text: &mut String, line: String) {
    // Writing to memory does not fail.
    let _written = writeln!(text, "{line}");
}
