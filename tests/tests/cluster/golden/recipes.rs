//! The groups of jobs and the indexes of the golden data, from format 10 on.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate::recipes::{JobOptions, Jobs};
use quorate::typed::{Indexed, Typed};
use quorate::{Client, Error};

/// The values that one step of a build visits.
pub(crate) const STEP_COUNT: u64 = 256;
/// The values of [`numbers`], whose build needs two steps.
pub(crate) const NUMBER_COUNT: u64 = STEP_COUNT + 4;
/// The entries of [`numbers`]. A limit on them holds the build up after its first step.
pub(crate) const NUMBER_ENTRIES: &str = "n-by/text/";

/// The values whose terms a handle has derived.
pub(crate) type Visits = Arc<Mutex<Vec<String>>>;

pub(crate) fn hooks(db: &Client) -> Jobs<String> {
    Jobs::json(db, "hooks").claim_ttl(Duration::from_secs(2))
}

/// Returns the options of a job such as "a1", whose letter names its group.
pub(crate) fn options(hook: &str) -> JobOptions {
    JobOptions::default().group(&hook[..1], 1).unique(hook)
}

/// Returns the addresses of mail as a writer without indexes has them.
pub(crate) fn plain_mails(db: &Client) -> Typed<String> {
    db.typed("mails/")
}

/// Returns the addresses with a unique, a plain and a sorted index.
pub(crate) fn mails(db: &Client, visits: &Visits) -> Result<Indexed<String>, Error> {
    let mails = plain_mails(db).indexed("mails-by/")?.unique("mail", noting(visits));
    let mails = mails.index("domain", |mail| mail.split('@').nth(1).map(str::to_owned));
    Ok(mails.sorted_index("length", |mail| Some(mail.len() as u64)))
}

pub(crate) fn plain_numbers(db: &Client) -> Typed<String> {
    db.typed("n/")
}

pub(crate) fn numbers(db: &Client, visits: &Visits) -> Result<Indexed<String>, Error> {
    Ok(plain_numbers(db).indexed("n-by/")?.unique("text", noting(visits)))
}

/// Returns a function whose term is the whole value.
fn noting(visits: &Visits) -> impl Fn(&String) -> String + Send + Sync + 'static {
    let visits = visits.clone();
    move |value| {
        visits.lock().expect("no holder panics").push(value.clone());
        value.clone()
    }
}
