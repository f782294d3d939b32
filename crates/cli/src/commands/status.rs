//! `status`: the fault tolerance, the problems and the members of a running cluster.

use std::process::ExitCode;

use serde_json::Value;

use crate::arguments::running::RunningCluster;
use crate::failure::Failure;
use crate::operations::Operations;
use crate::report::{Field, Output, Record, items, plain_text};

pub(super) fn run(cluster: &RunningCluster, out: &mut Output) -> Result<ExitCode, Failure> {
    let view = Operations::cluster(cluster)?;
    let verdict = &view["verdict"];
    let plans = &view["replicas"]["plans"];
    let mut text = String::new();
    let mut is_severe = false;
    for finding in [verdict].into_iter().chain(items(&view["problems"])) {
        text +=
            &format!("{}\n  {}\n", plain_text(&finding["text"]), plain_text(&finding["advice"]));
        is_severe |= finding["isSevere"] == true;
    }
    text.extend(items(plans).map(|plan| plain_text(plan) + "\n"));
    let facts = facts(&view);
    text += &format!("\n{}", facts.to_text());
    let problems = items(&view["problems"]).map(|problem| {
        let record = Record::default().with("severe", problem["isSevere"].clone());
        record.with_copies(problem, &["text", "advice"])
    });
    let record = facts
        .with_copies(&view, &["tolerance"])
        .with("summary", verdict["text"].clone())
        .with_copies(verdict, &["advice"])
        .with("plans", items(plans).cloned().collect::<Value>())
        .with_field("problems", Field::Table(problems.collect()));
    out.say(&text, &record)?;
    Ok(if is_severe { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn facts(view: &Value) -> Record {
    let members = items(&view["members"]).map(|member| {
        Record::default()
            .with_copies(member, &["name", "id", "role", "state", "zone", "clients", "applied"])
            .with("lag", member["behind"].clone())
            .with_field("disk", Field::size_in(&member["disk"]))
            .with("peer_urls", member["peerUrls"].clone())
    });
    let own = items(&view["members"]).find(|member| member["id"] == view["memberId"]);
    let quota = if view["quota"] == 0 { &Value::Null } else { &view["quota"] };
    Record::default()
        .with("cluster_id", view["clusterId"].clone())
        .with("seen_by", own.map(|own| own["name"].clone()))
        .with_copies(view, &["revision", "compacted", "leases"])
        .with_field("size", Field::size_in(&view["size"]))
        .with_field("quota", Field::size_in(quota))
        .with("replicas_without_data", view["replicas"]["clientCount"].clone())
        .with_field("members", Field::Table(members.collect()))
}
