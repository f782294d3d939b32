//! Compares two runs of one plan, and names the likely cause if they differ.

use tokio::runtime::Handle;

use super::builder::Scenario;
use super::journal::{ESCAPE, JOURNAL, Journal};
use super::plan::ServicePlan;
use super::run::run;
use super::system::on_run_thread;
use super::system::refusal::source_line;
use super::{machines, runtime};
use crate::violation::Violation;

/// Runs a plan until two runs agree, at most three times. The first run of a process may differ,
/// because it initializes static values.
pub(super) fn run_repeatedly(scenario: &Scenario, plan: &ServicePlan) -> Journal {
    let mut last = run(scenario, plan, true);
    let mut first_violation = None;
    for is_final in [false, true] {
        let has_escaped = last.violation.as_ref().is_some_and(|found| found.checker == ESCAPE);
        if has_escaped || last.is_abandoned {
            break;
        }
        let before = std::mem::replace(&mut last, run(scenario, plan, true));
        let Some(mut text) = difference(&before, &last) else { break };
        // A failure must not get lost in a repetition.
        first_violation = first_violation.or(before.violation);
        if is_final || (first_violation.is_some() && last.violation.is_none()) {
            if let Some(violation) = &first_violation {
                text += &format!("\n{}", violation.detail);
            }
            last.violation = Some(Violation::new(DIFFERS, text));
            break;
        }
    }
    last
}

/// Returns the text for a failure that the run `again` has not had.
pub(super) fn explain_single_failure(again: &Journal, failure: &str) -> String {
    let cause = own_runtime(again).unwrap_or(USUAL_CAUSES.to_owned());
    format!("A seed has failed only once. {cause}\n{failure}")
}

/// Notes it if the calling thread of a service waits in a runtime that the service has built.
pub(super) fn look_for_own_runtime() {
    if JOURNAL.with_borrow(|journal| journal.trace.is_some() && journal.own_runtime.is_none())
        && let Ok(handle) = Handle::try_current()
        && on_run_thread(|| runtime::is_foreign(&handle))
        && let Some(name) = machines::current_name()
    {
        let found = format!("{name} {OWN_RUNTIME}{}", source_line());
        JOURNAL.with_borrow_mut(|journal| journal.own_runtime = Some(found));
    }
}

fn difference(first: &Journal, second: &Journal) -> Option<String> {
    let [one, other] = [first, second].map(|journal| {
        let end = journal.violation.as_ref().map_or("the end", |violation| &violation.detail);
        journal.trace.iter().flatten().map(String::as_str).chain([end])
    });
    let differ = |one, other| one != other && without_task_ids(one) != without_task_ids(other);
    let (one, other) = one.zip(other).find(|(one, other)| differ(*one, *other))?;
    let likely = |cause: &str| format!("The likely cause: {cause}");
    let cause = certain_cause(one, other)
        .map(likely)
        .or_else(|| own_runtime(second))
        .or_else(|| possible_cause(one, other).map(likely))
        .unwrap_or(USUAL_CAUSES.to_owned());
    Some(format!("Two runs of one seed differ. {cause}\nOne has:   {one}\nThe other: {other}"))
}

/// The error of a task has its id, which tokio counts for the whole program.
fn without_task_ids(text: &str) -> String {
    let mut plain = String::new();
    for letter in text.chars() {
        let is_of_id = plain.ends_with("task ") || plain.ends_with("(Id(");
        plain.extend((!is_of_id || !letter.is_ascii_digit()).then_some(letter));
    }
    plain
}

fn own_runtime(journal: &Journal) -> Option<String> {
    journal.own_runtime.as_ref().map(|text| format!("The likely cause: {text}"))
}

/// Returns the cause that the first different words of two events reveal.
fn certain_cause(one: &str, other: &str) -> Option<&'static str> {
    let (word, _) = words(one).zip(words(other)).find(|(one, other)| one != other)?;
    let parts: Vec<&str> = word.split('-').collect();
    let is_uuid = |parts: &[&str]| parts.iter().map(|part| part.len()).eq([8, 4, 4, 4, 12]);
    if parts.windows(5).any(|parts| is_uuid(parts) && parts[2].starts_with('7')) {
        Some(UUID)
    } else if word.starts_with("0x") && word.len() >= "0x7f0000000000".len() {
        Some(ADDRESS)
    } else {
        one.contains(&format!("ThreadId({word})")).then_some(THREAD_ID)
    }
}

/// Returns a cause that fits two events, although others might, too.
fn possible_cause(one: &str, other: &str) -> Option<&'static str> {
    let mut sorted = [one, other].map(|text| Vec::from_iter(words(text)));
    sorted.iter_mut().for_each(|words| words.sort_unstable());
    if sorted[0] == sorted[1] {
        return Some(ORDER);
    }
    // An event begins with its time.
    let [one, other] = [one, other].map(|text| text.split_once(" s ").map_or("", |(_, rest)| rest));
    let (one, other) = words(one).zip(words(other)).find(|(one, other)| one != other)?;
    let [(name, first), (other_name, second)] = [counter_in(one)?, counter_in(other)?];
    (name == other_name && (first..first + COUNTED_MAX).contains(&second)).then_some(COUNTER)
}

/// Splits a word such as `order-17` into its name and its number.
fn counter_in(word: &str) -> Option<(&str, u64)> {
    let name = word.trim_end_matches(|letter: char| letter.is_ascii_digit());
    Some((name, word[name.len()..].parse::<u32>().ok()?.into()))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '-')
}

pub(super) const DIFFERS: &str = "not-repeatable";

/// A counter rises by less in one run. A greater difference looks like a random number.
const COUNTED_MAX: u64 = 100_000;

const OWN_RUNTIME: &str = "has built a runtime of tokio, in which no seed decides `select!`. Let \
    it use that of its process, by `tokio::spawn` or `Handle::current`, or write `biased;`.";
const UUID: &str = "`Uuid::now_v7`, which has a static counter. \
    `Uuid::new_v7(Timestamp::now(NoContext))` has none.";
const ADDRESS: &str = "an address in memory, which no seed decides.";
const THREAD_ID: &str = "the id of a thread, which counts the threads of all runs.";
const ORDER: &str = "the order of a map or set whose hasher takes its keys from an address, as \
    `ahash` and `foldhash` do. Use the hasher of `std`, or a `BTreeMap`.";
const COUNTER: &str = "a counter in a static or captured value, or in a file, which goes on from \
    run to run. Create it in the process, or keep it in `env.shared`.";
const USUAL_CAUSES: &str = "Look for a static or captured value that runs share, a file, or a \
    hash of an address or of a thread's id. Keep the notes of a test in `env.shared`. A static \
    client of HTTP shares its connections, and threads that contend for a lock of `parking_lot` \
    share its timers.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_events_suggest_their_cause() {
        let check = |one: &str, other: &str, expected: Option<&str>| {
            let [one, other] = [one, other].map(|text| format!("1.500000 s worker-0 {text}"));
            assert_eq!(certain_cause(&one, &other).or(possible_cause(&one, &other)), expected);
        };
        let uuid = |end| format!("job-01b8dac5-b400-7a3c-8f00-5d1e2f3a4b5{end}");
        check(&uuid('c'), &uuid('d'), Some(UUID));
        check("at 0x7f3a9c001e40", "at 0x7f3a94001e40", Some(ADDRESS));
        check("ThreadId(12) works", "ThreadId(19) works", Some(THREAD_ID));
        check("{a, b, c}", "{c, a, b}", Some(ORDER));
        check("put order-7", "put order-31", Some(COUNTER));
        check("put order-31", "put order-7", None);
        check("is ready", "is not ready", None);
    }
}
