//! What the remote clients do.

use std::collections::VecDeque;
use std::time::Duration;

use quorate::{Client, ClientCredentials, Connector, Error, Pending, Range, Watch, put};
use quorate_types::SplitMix64;

/// Takes the address of the member, and the factor of the size.
pub(crate) type Load = fn(&str, usize) -> Result<(), Error>;

pub(crate) const LOADS: [(&str, Load); 11] = [
    ("idle", |address, _| connect(address)?.put("k", "v").wait().map(drop)),
    ("lists", lists),
    ("history", history),
    ("puts", puts),
    ("values", values),
    ("all", all),
    ("uploads", uploads),
    ("gateway", crate::gateway::uploads),
    ("watches", watches),
    ("short refills", |address, factor| refill(address, 10_000 * factor, 16)),
    ("long refills", |address, factor| refill(address, 1_000 * factor, 2_000)),
];

pub(crate) fn connect(address: &str) -> Result<Client, Error> {
    let connector = Connector::new([address], ClientCredentials::insecure());
    connector.timeout(TIMEOUT).connect().wait()
}

/// 26 clients each list 10 MB four times at once.
fn lists(address: &str, factor: usize) -> Result<(), Error> {
    write(&connect(address)?, "listed", 0..100, 1_000)?;
    let clients = crowd(address, factor)?;
    let lists = clients.iter().flat_map(|db| [db; 4]).map(|db| db.list(Range::prefix("listed/")));
    finish(lists, usize::MAX)
}

/// Overwrites 1,000 values of 16 bytes three million times.
fn history(address: &str, factor: usize) -> Result<(), Error> {
    write(&connect(address)?, "status", (0..30_000 * factor).map(|part| part % 10), 16)
}

/// Makes as many single puts of 256 bytes as ten a second in a day.
fn puts(address: &str, factor: usize) -> Result<(), Error> {
    let db = connect(address)?;
    let random = &mut SplitMix64::new(1);
    let put = |count: usize| db.put(format!("day/{}", count % 10_000), value(random, 256));
    finish((0..864_000 * factor).map(put), 512)
}

/// Stores a million values of 256 bytes, overwrites them, and deletes them.
fn values(address: &str, factor: usize) -> Result<(), Error> {
    let db = connect(address)?;
    let parts = 0..10_000 * factor;
    let written = write(&db, "value", parts.clone().chain(parts), 256);
    db.delete_prefix("value/").wait().and(written)
}

/// Deletes what it has stored before the restart, and stores as much again.
fn refill(address: &str, parts: usize, size: usize) -> Result<(), Error> {
    let db = connect(address)?;
    db.delete_prefix("refill/").wait()?;
    while let Err(Error::Refused(_)) = db.put("k", "v").wait() {
        std::thread::sleep(Duration::from_secs(1));
    }
    write(&db, "refill", 0..parts, size)
}

/// 26 clients each put 16 values of 500 KB at once.
fn uploads(address: &str, factor: usize) -> Result<(), Error> {
    let clients = crowd(address, factor)?;
    let value = value(&mut SplitMix64::new(3), 500_000);
    let puts = (0..16).flat_map(|_| &clients).map(|db| db.put("upload", value.clone()));
    finish(puts, usize::MAX)
}

/// 26 clients each watch the deletion of 10 MB, with the previous values.
fn watches(address: &str, factor: usize) -> Result<(), Error> {
    let db = connect(address)?;
    write(&db, "watched", 0..100, 1_000)?;
    let watch = |db: &Client| db.watch(Watch::prefix("watched/").prev_kv()).wait();
    let watchers: Vec<_> = crowd(address, factor)?.iter().map(watch).collect::<Result<_, _>>()?;
    db.delete_prefix("watched/").wait()?;
    std::thread::scope(|scope| {
        let running =
            watchers.into_iter().map(|mut it| scope.spawn(move || it.next().transpose().map(drop)));
        Vec::from_iter(running).into_iter().try_for_each(|it| it.join().expect("none panics"))
    })
}

fn crowd(address: &str, factor: usize) -> Result<Vec<Client>, Error> {
    (0..26 * factor).map(|_| connect(address)).collect()
}

/// Runs the lists, the history, the puts and the values at once.
fn all(address: &str, factor: usize) -> Result<(), Error> {
    std::thread::scope(|scope| {
        let loads: [Load; 4] = [lists, history, puts, values];
        let running = loads.map(|load| scope.spawn(move || load(address, factor)));
        running.into_iter().try_for_each(|it| it.join().expect("no load panics"))
    })
}

/// Writes 100 values in one transaction for each part.
fn write(
    db: &Client,
    name: &str,
    parts: impl Iterator<Item = usize>,
    size: usize,
) -> Result<(), Error> {
    let random = &mut SplitMix64::new(2);
    let commit = |part: usize| {
        let puts = (0..100).map(|it| put(format!("{name}/{part:06}{it:02}"), value(random, size)));
        puts.fold(db.txn(), |txn, put| txn.then(put)).commit()
    };
    finish(parts.map(commit), 50)
}

pub(crate) fn value(random: &mut SplitMix64, size: usize) -> Vec<u8> {
    let mut value = Vec::with_capacity(size);
    while value.len() < size {
        value.extend_from_slice(&random.draw().to_le_bytes());
    }
    value
}

fn finish<T>(
    requests: impl Iterator<Item = Pending<T>>,
    in_flight_max: usize,
) -> Result<(), Error> {
    let mut in_flight = VecDeque::new();
    for request in requests {
        in_flight.push_back(request);
        if in_flight.len() >= in_flight_max {
            in_flight.pop_front().map(Pending::wait).transpose()?;
        }
    }
    in_flight.into_iter().try_for_each(|request| request.wait().map(drop))
}

/// The deletion of ten million values takes minutes.
const TIMEOUT: Duration = Duration::from_hours(1);
