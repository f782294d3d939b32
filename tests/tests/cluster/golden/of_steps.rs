//! Tests of the golden jobs with steps and sleeps.

use std::time::Duration;

use quorate::recipes::{JobResult, JobState};
use quorate::{Client, Error, Node, STATE_FORMAT};

use super::folders::one_member;
use super::{copy_of, services, steps};
use crate::cluster::replicas::fleet::WAIT_MAX;

#[test]
fn jobs_go_on_after_their_stored_steps_and_sleeps() {
    for format in 11..=STATE_FORMAT {
        let folder = copy_of(&format!("format-{format}-steps"));
        let config = one_member(folder.path()).remove(0).request_timeout(WAIT_MAX);
        let node = Node::open(config).expect("opens");
        for part in services::PARTS {
            pollster::block_on(check_jobs(&node.namespaced(part))).expect(part);
        }
    }
}

async fn check_jobs(db: &Client) -> Result<(), Error> {
    let payments = steps::payments(db).claim_ttl(Duration::from_mins(10));
    let done = db.get("id of done").await?.expect("it was stored").value;
    let result = payments.result(&String::from_utf8_lossy(&done)).await?;
    assert_eq!(result, JobResult::Done(("first".to_owned(), 1)));

    let mut found = Vec::new();
    for _ in 0..2 {
        let job = payments.claim_within(WAIT_MAX).await?.expect("a job is due");
        let (receipt, number) = steps::charge(&job, "second").await?;
        if job.payload() == "asleep" {
            job.sleep("pause", Duration::from_hours(1)).await?;
        }
        found.push(format!("{} {receipt} {number}, attempt {}", job.payload(), job.attempt()));
        job.acknowledge().await?;
    }
    found.sort();
    assert_eq!(found, ["abandoned first 4, attempt 2", "asleep first 3, attempt 1"]);
    assert_eq!(db.get("invoices").await?.expect("it has counted").value, "4");

    let reminders = steps::reminders(db);
    let id = reminders.list("", 10).await?.remove(0).id;
    let status = reminders.status(&id).await?.expect("it waits");
    assert_eq!((status.state, status.is_asleep), (JobState::Delayed, true));
    assert_eq!(status.steps, ["charge", "number", "pause"]);
    Ok(())
}
