//! `history`, `diff` and `undo` in a running cluster.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use jiff::civil::date;
use quorate::Prefix;
use serde_json::{Value, json};

use crate::arguments::running::{Diff, History, Selection, Subject, Undo};
use crate::failure::Failure;
use crate::operations::Operations;
use crate::report::{Field, Output, Record, items};
use crate::terminal::escaped;

pub(super) fn history(arguments: &History, out: &mut Output) -> Result<(), Failure> {
    let (cluster, mut request) = select(&arguments.selection)?;
    if arguments.count {
        let totals = cluster.operate("totals", &request)?;
        let record = Record::default()
            .with("revisions", totals["count"].clone())
            .with("first", totals["range"][0].clone())
            .with("last", totals["range"][1].clone());
        return out.report(&record.with_all(tally(&totals["tally"])));
    }
    let mut left = arguments.limit.unwrap_or(usize::MAX);
    while left > 0 {
        let page = cluster.operate("revisions", &request)?;
        for row in items(&page["rows"]).take(left) {
            let change = &row["change"];
            let record = Record::default()
                .with_copies(change, &["revision"])
                .with("time", change["time"].as_u64().map(time))
                .with_copies(change, &["user"]);
            out.row(&record.with_all(tally(&row["tally"])))?;
            left -= 1;
        }
        if page["next"].is_null() {
            break;
        }
        request["until"] = page["next"].clone();
    }
    Ok(())
}

pub(super) fn diff(arguments: &Diff, out: &mut Output) -> Result<(), Failure> {
    let (cluster, mut request) = connect(&arguments.subject)?;
    request["from"] = arguments.from.clone();
    request["to"] = json!(arguments.to);
    if arguments.count {
        let page = cluster.operate("diff", &request)?;
        let record = Record::default().with_copies(&page, &["from", "to"]);
        return out.report(&record.with_all(tally(&page["tally"])));
    }
    request["isWhole"] = true.into();
    request["start"] = "".into();
    while !request["start"].is_null() {
        let page = cluster.operate("diff", &request)?;
        for difference in items(&page["differences"]) {
            let record = Record::default()
                .with_copies(difference, &["kind"])
                .with_field("key", Field::bytes_in(&difference["key"]))
                .with_field("before", Field::bytes_in(&difference["before"]["bytes"]))
                .with_field("after", Field::bytes_in(&difference["after"]["bytes"]));
            out.row(&record)?;
        }
        // All pages compare the revisions of the first one.
        for (field, found) in [("from", "from"), ("to", "to"), ("start", "next")] {
            request[field] = page[found].clone();
        }
    }
    Ok(())
}

pub(super) fn undo(arguments: &Undo, out: &mut Output) -> Result<(), Failure> {
    // An unset variable in a script must not select all keys.
    if arguments.selection.subject.prefix.as_ref().is_some_and(|prefix| prefix.is_empty()) {
        return Err(Failure::usage("the prefix is empty").advice("--all selects all keys."));
    }
    let Subject { prefix, exact, .. } = &arguments.selection.subject;
    let prefix = prefix.as_deref().unwrap_or_default().as_encoded_bytes();
    if Prefix::ends_within_name(prefix) && !exact && !arguments.partial {
        let prefix = escaped(prefix);
        let failure = Failure::usage(format!("the prefix \"{prefix}\" also covers \"{prefix}0\""));
        return Err(failure.advice("--exact selects one key, and --partial all that begin so."));
    }
    let (cluster, mut request) = select(&arguments.selection)?;
    request["ranges"] = json!(arguments.revisions);
    let plan = cluster.operate("plan", &request)?;
    if plan["target"].is_null() {
        let failure = Failure::new("no such revision has changed these keys");
        return Err(failure.advice("`quorate history` lists the revisions."));
    }
    let key = |key| Record::default().with_field("key", Field::bytes_in(key));
    let record = |counts: &Value| {
        Record::default()
            .with("done", arguments.yes)
            .with_copies(counts, &["revision"])
            .with("chosen_revisions", plan["revisions"].clone())
            .with("range", format!("{}-{}", plan["range"][0], plan["range"][1]))
            .with_copies(counts, &["put", "deleted", "skipped"])
            .with("conflict_count", plan["conflictCount"].clone())
            .with_field("conflicts", Field::Table(items(&plan["conflicts"]).map(key).collect()))
            .with_field("protected", Field::Table(items(&plan["skippedKeys"]).map(key).collect()))
    };
    if arguments.yes {
        let request = json!({ "target": plan["target"], "conflicts": arguments.conflicts });
        return out.report(&record(&cluster.operate("undo", &request)?));
    }
    let needs_rule = plan["conflictCount"] != 0 && arguments.conflicts.is_none();
    let rule = if needs_rule { " and --conflicts skip or overwrite" } else { "" };
    let record = record(&plan);
    let text = format!("{}\nNothing was changed. To do it, add --yes{rule}.", record.to_text());
    out.say(&text, &record)
}

/// Connects to the cluster, and returns a request about the subject.
fn connect(subject: &Subject) -> Result<(Operations, Value), Failure> {
    let key = BASE64_STANDARD.encode(subject.prefix.clone().unwrap_or_default().as_encoded_bytes());
    let request = json!({ "key": key, "isPrefix": !subject.exact });
    Ok((Operations::connect(&subject.cluster)?, request))
}

fn select(selection: &Selection) -> Result<(Operations, Value), Failure> {
    let (cluster, mut request) = connect(&selection.subject)?;
    request["after"] = json!(selection.after);
    request["until"] = json!(selection.until);
    request["user"] = json!(selection.by);
    request["hasDeletions"] = selection.deletions.into();
    Ok((cluster, request))
}

fn tally(tally: &Value) -> Record {
    Record::default()
        .with_copies(tally, &["created", "updated", "deleted"])
        .with_field("written", Field::size_in(&tally["size"]))
        .with_field("prefix", Field::bytes_in(&tally["prefix"]))
}

/// Formats a time by RFC 3339, which ends with the year 9999.
fn time(milliseconds: u64) -> String {
    let time = date(1970, 1, 1).at(0, 0, 0, 0).saturating_add(Duration::from_millis(milliseconds));
    format!("{time:.3}Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_milliseconds() {
        assert_eq!(time(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(time(1_772_332_200_250), "2026-03-01T02:30:00.250Z");
        assert_eq!(time(u64::MAX), "9999-12-31T23:59:59.999Z");
    }
}
