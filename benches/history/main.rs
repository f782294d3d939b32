//! What history and limits cost a put, and how fast the history is read and restored. One member on
//! RocksDB.
//!
//! ```sh
//! cargo bench --bench history
//! ```
//!
//! With the name of a case as its argument, it makes only the puts of that case, once. Run that
//! under `valgrind --tool=cachegrind --cache-sim=no` to count their instructions.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use quorate::history::{At, Keys};
use quorate::limits::PrefixLimits;
use quorate::{ByteSize, Client, Config, Error, Node, put};

type Failure = Box<dyn std::error::Error>;

/// What is in use besides the puts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Case {
    Nothing,
    KeptHistory,
    /// A hundred tenants, each with all four limits.
    Limits,
    OneUser,
    /// Each put has another user than the one before, which must be noted.
    AlternatingUsers,
}

const CASES: [Case; 5] =
    [Case::Nothing, Case::KeptHistory, Case::Limits, Case::OneUser, Case::AlternatingUsers];

fn main() -> Result<(), Failure> {
    let is_named = |case: &Case| std::env::args().any(|name| name == format!("{case:?}"));
    if let Some(case) = CASES.into_iter().find(is_named) {
        println!("{case:?}: {:.0} puts per second", puts_per_second(case)?);
        return Ok(());
    }
    undo(100_000)?;
    undo(1_000_000)?;
    compare_puts()
}

/// Runs the cases in turn, so that a slow moment of the machine affects them alike.
fn compare_puts() -> Result<(), Failure> {
    let mut ratios = CASES.map(|_| Vec::new());
    for _ in 0..ROUNDS {
        let mut rates = Vec::new();
        for case in CASES {
            rates.push(puts_per_second(case)?);
        }
        ratios.iter_mut().zip(&rates).for_each(|(all, rate)| all.push(rate / rates[0]));
    }
    for (case, mut ratios) in CASES.into_iter().zip(ratios) {
        ratios.sort_by(f64::total_cmp);
        let [low, median, high] = [1, 2, 3].map(|quarter| ratios[ROUNDS * quarter / 4]);
        println!("{case:?}: {median:.3} of the puts per second (quartiles {low:.3}, {high:.3})");
    }
    Ok(())
}

fn puts_per_second(case: Case) -> Result<f64, Failure> {
    let folder = tempfile::tempdir()?;
    let mut config = Config::new(folder.path().join("data"));
    if case == Case::KeptHistory {
        config = config.keep_history(Duration::from_hours(24), ByteSize::gib(1));
    }
    let node = Node::open(config)?;
    let clients = prepare(&node, case)?;
    let mut pending = VecDeque::new();
    let begun = Instant::now();
    for number in 0..PUTS {
        let key = format!("tenants/{:02}/{:04}", number % TENANTS, number * 7_919 % 199);
        pending.push_back(clients[number % 2].put(key, &[b'v'; 256][..]));
        if pending.len() == IN_FLIGHT {
            pending.drain(..IN_FLIGHT / 2).try_for_each(|put| put.wait().map(drop))?;
        }
    }
    pending.into_iter().try_for_each(|put| put.wait().map(drop))?;
    Ok(PUTS as f64 / begun.elapsed().as_secs_f64())
}

/// Returns the two handles that put in turn.
fn prepare(node: &Node, case: Case) -> Result<[Client; 2], Error> {
    for user in ["one", "two"] {
        node.auth().add_user(user, None).wait()?;
        node.auth().grant_role(user, "root").wait()?;
    }
    let limits = PrefixLimits::default().keys(1 << 30).bytes(1 << 40).watches(100);
    for tenant in (0..TENANTS).filter(|_| case == Case::Limits) {
        node.set_limits(format!("tenants/{tenant:02}/"), limits.writes_per_second(1 << 20))
            .wait()?;
    }
    Ok(match case {
        Case::OneUser => [node.as_user("one"), node.as_user("one")],
        Case::AlternatingUsers => [node.as_user("one"), node.as_user("two")],
        _ => [node.client(), node.client()],
    })
}

/// Deletes a prefix, and measures the steps that undo that.
fn undo(count: usize) -> Result<(), Failure> {
    let folder = tempfile::tempdir()?;
    let config = Config::new(folder.path().join("data"));
    let node = Node::open(config.request_timeout(Duration::from_mins(10)))?;
    node.put("config", "rarely changed").wait()?;
    for first in (0..count).step_by(100) {
        let puts = (first..first + 100).map(|n| put(format!("p/{n:08}"), &[b'v'; 256][..]));
        puts.fold(node.txn(), |txn, put| txn.then(put)).commit().wait()?;
    }
    let good = node.revision_at(At::Now).wait()?;
    println!("{count} keys:");
    timed("100,000 scattered gets", || {
        let key = |number: usize| format!("p/{:08}", number * 7_919 % count);
        (0..100_000).try_for_each(|number| node.get(key(number)).wait().map(drop))
    })?;
    timed("delete", || node.delete_prefix("p/").wait().map(drop))?;
    timed("history of another key", || {
        node.history(Keys::key("config")).try_for_each(|it| it.map(drop))
    })?;
    timed("history of the deletion", || {
        node.history("p/").after(good).try_for_each(|it| it.map(drop))
    })?;
    timed("diff", || node.diff("p/", At::Now, good).try_for_each(|it| it.map(drop)))?;
    timed("restore", || node.restore("p/", good).wait().map(drop))?;
    timed("first limit", || node.set_limits("p/", PrefixLimits::default()).wait())?;
    Ok(timed("cache", || node.cached("p/").wait().map(drop))?)
}

fn timed(what: &str, work: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
    let begun = Instant::now();
    work()?;
    println!("  {what}: {:.2?}", begun.elapsed());
    Ok(())
}

const ROUNDS: usize = 9;
/// Enough for many spills and compactions, so that a single one does not decide a comparison.
const PUTS: usize = 500_000;
const IN_FLIGHT: usize = 1_024;
const TENANTS: usize = 100;
