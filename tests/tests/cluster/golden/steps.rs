//! The jobs with steps and sleeps of the golden data, from format 11 on.

use std::time::Duration;

use quorate::recipes::{Job, Jobs};
use quorate::{Client, Error, add};

pub(crate) fn payments(db: &Client) -> Jobs<String> {
    Jobs::json(db, "payments").claim_ttl(Duration::from_secs(2))
}

/// Returns the queue of a job that sleeps for longer than any test runs.
pub(crate) fn reminders(db: &Client) -> Jobs<String> {
    Jobs::json(db, "reminders")
}

/// Runs both kinds of step. Returns the receipt of the first attempt, and the invoice number.
pub(crate) async fn charge(job: &Job<String>, receipt: &str) -> Result<(String, i64), Error> {
    let receipt = job.step("charge", async |_| Ok::<_, Error>(receipt.to_owned())).await?;
    let number = job.transact_step("number", async |tx| tx.read_and_add(add("invoices", 1)).await);
    Ok((receipt, number.await?.value))
}
