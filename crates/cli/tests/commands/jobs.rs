//! `jobs list`, `jobs retry` and `jobs cancel`.

use std::time::Duration;

use quorate::recipes::{JobOptions, JobState, Jobs};
use serde_json::{Value, json};

use crate::program::{WORKS, assert_contains};
use crate::service::Service;

/// Adds a job, and lets it die. No other job may be ready.
fn add_dead(jobs: &Jobs<String>, payload: &str) -> String {
    let id = jobs.enqueue(&payload.to_owned()).wait().expect(WORKS);
    let job = jobs.claim().wait().expect(WORKS);
    job.bury("401: the key\x1b[2J has expired").wait().expect(WORKS);
    id
}

fn state(jobs: &Jobs<String>, id: &str) -> Option<JobState> {
    jobs.status(id).wait().expect(WORKS).map(|status| status.state)
}

#[test]
fn jobs_are_listed_with_the_failed_ones_first() {
    let service = Service::new();
    let (site, access) = (&service.site, service.access());
    let jobs = Jobs::<String>::json(&service.client().namespaced("shop/"), "shipping");
    let dead = add_dead(&jobs, "order-1");
    let payload = "sound".to_owned();
    jobs.enqueue(&payload).wait().expect(WORKS);
    let _running = jobs.claim().wait().expect(WORKS);
    let hour = Duration::from_hours(1);
    let failing = jobs.enqueue(&"order-2".to_owned()).wait().expect(WORKS);
    jobs.claim().wait().expect(WORKS).retry_after(hour, "503").wait().expect(WORKS);
    jobs.enqueue_with(&payload, &JobOptions::default().delay(hour)).wait().expect(WORKS);
    for _ in 0..2 {
        jobs.enqueue_with(&payload, &JobOptions::default().group("c7", 1)).wait().expect(WORKS);
    }

    let list = format!("jobs list {access} shop/shipping");
    let rows = site.json_lines(&list);
    let column = |name: &str| Value::from_iter(rows.iter().map(|row| row[name].clone()));
    assert_eq!(
        column("state"),
        json!(["dead", "delayed", "claimed", "delayed", "ready", "blocked"])
    );
    assert_eq!([&rows[0]["id"], &rows[1]["id"]], [&json!(dead), &json!(failing)]);
    assert_eq!([&rows[1]["payload"], &rows[1]["error"]], ["\"order-2\"", "503"]);
    assert_eq!([&rows[4]["payload"], &rows[5]["payload"]], ["\"sound\""; 2]);
    assert_contains(&site.text(&format!("{list} --limit 1")), &["the key\\x1b[2J has expired"]);
    assert_eq!(site.json_lines(&format!("{list} --state delayed")).len(), 2);
    let counts = json!({
        "queue": "shop/shipping", "dead": 1, "claimed": 1, "delayed": 2, "ready": 1, "blocked": 1,
    });
    assert_eq!(site.json_lines(&format!("jobs list {access}")), [counts]);
}

#[test]
fn dead_jobs_are_retried_or_cancelled() {
    let service = Service::new();
    let site = &service.site;
    let queue = format!("{} shipping", service.access());
    let jobs = Jobs::<String>::json(&service.client(), "shipping");
    let ids = ["a", "b", "c", "d"].map(|payload| add_dead(&jobs, payload));

    assert_eq!(site.json(&format!("jobs retry {queue} {}", ids[0]))["retried"], 1);
    assert_eq!(state(&jobs, &ids[0]), Some(JobState::Ready));
    site.refuses(&format!("jobs retry {queue} {}", ids[0]), 1, &["is ready, not dead"]);
    site.refuses(&format!("jobs cancel {queue} nonsense {}", ids[1]), 1, &["no job nonsense"]);
    assert_eq!(state(&jobs, &ids[1]), None);

    assert_contains(&site.text(&format!("jobs cancel {queue} --dead")), &["2", "--yes"]);
    assert_eq!(site.json(&format!("jobs cancel {queue} --dead --yes"))["cancelled"], 2);
    assert_eq!(ids.map(|id| state(&jobs, &id)), [Some(JobState::Ready), None, None, None]);
    assert_eq!(site.json(&format!("jobs retry {queue} --dead"))["retried"], 0);
    site.refuses(&format!("jobs retry {queue}s --dead"), 1, &["\"shippings\" has no jobs"]);
    site.refuses(&format!("jobs retry {queue}"), 2, &["--dead"]);
}
