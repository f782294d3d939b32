//! Actors that transfer money between accounts.

use bytes::Bytes;
use quorate::recipes::{AsyncTransaction, RecipeError};
use quorate::{Client, Error, Range, put, range};

use crate::actors::actor::{Actor, ActorError};
use crate::ensure;
use crate::plan::Faults;
use crate::sim::{Sim, millis, secs};

/// Returns a simulation in which actors transfer money in transactions that read first. A
/// transaction that reads all accounts finds the same sum at any time, and so does a read at the
/// end.
pub fn transactions() -> Sim {
    let sim = Sim::new("transactions").nodes(1..=5).run_for(secs(12)).faults(Faults::swarm());
    let sim = sim.setup(|db| {
        for account in 0..ACCOUNTS {
            db.put(key(account), SHARE.to_string()).wait()?;
        }
        Ok(())
    });
    sim.actors(5, move_money).actors(1, audit).check_end(|_, db: &Client| {
        let accounts = db.range(Range::prefix(PREFIX)).wait()?.kvs;
        let sum = sum(accounts.into_iter().map(|account| account.value))?;
        ensure!(sum == ACCOUNTS * SHARE, "the sum is {sum} instead of {}", ACCOUNTS * SHARE);
        tickets_differ(db)
    })
}

fn move_money(me: &Actor) -> Result<(), ActorError> {
    while !me.faults_over() {
        let from = me.random(0..BUSY) * APART;
        let to = me.random(0..BUSY) * APART;
        let looks_at_all = me.random(0..3) == 0;
        let moved = me.db().transact(async |tx| {
            if looks_at_all {
                let all = tx.read_prefix(PREFIX).await?;
                let sum = sum(all.into_iter().map(|(_, value)| value))?;
                ensure!(sum == ACCOUNTS * SHARE, "{sum} instead of {}", ACCOUNTS * SHARE);
            }
            let amount = balance(tx, from).await?.min(me.random(1..50));
            me.sleep(millis(me.random(0..30)));
            let left = balance(tx, from).await? - amount;
            tx.write(put(key(from), left.to_string()));
            let sum = balance(tx, to).await? + amount;
            tx.write(put(key(to), sum.to_string()));
            Ok(())
        });
        match moved.wait() {
            Err(ActorError::Request(Error::Recipe(RecipeError::TooManyConflicts { .. }))) => {}
            other => look_elsewhere(me, other?.revision)?,
        }
        if me.random(0..4) == 0 {
            take_ticket(me)?;
        }
        me.sleep(millis(me.random(0..100)));
    }
    Ok(())
}

/// Takes the next number, which is the count of all tickets so far and must be unique.
fn take_ticket(me: &Actor) -> Result<(), ActorError> {
    let name = format!("{TICKETS}{}-{}", me.number(), me.random(0..u64::MAX));
    let taken = me.db().transact(async |tx| {
        let number = tx.read_prefix(TICKETS).await?.len();
        // A transaction can compare only a limited number of keys.
        if number < TICKETS_MAX {
            tx.write(put(name.clone(), number.to_string()));
        }
        Ok(())
    });
    match taken.wait() {
        Err(ActorError::Request(Error::Recipe(RecipeError::TooManyConflicts { .. }))) => Ok(()),
        other => other.map(drop),
    }
}

fn tickets_differ(db: &Client) -> Result<(), ActorError> {
    let tickets = db.range(Range::prefix(TICKETS)).wait()?.kvs;
    let mut numbers: Vec<_> = tickets.into_iter().map(|ticket| ticket.value).collect();
    numbers.sort_unstable();
    let twice = numbers.windows(2).find(|pair| pair[0] == pair[1]);
    ensure!(twice.is_none(), "two tickets have one number: {twice:?}");
    Ok(())
}

/// Reads all accounts in parts, with pauses between them: all parts must show the same revision.
fn audit(me: &Actor) -> Result<(), ActorError> {
    while !me.faults_over() {
        let mut values = Vec::new();
        for part in me.db().range_parts(Range::prefix(PREFIX)) {
            values.extend(part?.kvs.into_iter().map(|account| account.value));
            me.sleep(millis(me.random(0..200)));
        }
        ensure!(values.len() as u64 == ACCOUNTS, "{} accounts of {ACCOUNTS}", values.len());
        let sum = sum(values)?;
        ensure!(sum == ACCOUNTS * SHARE, "{sum} instead of {} in parts", ACCOUNTS * SHARE);
    }
    Ok(())
}

/// Checks that a read at any member with a minimum revision finds at least that revision.
fn look_elsewhere(me: &Actor, revision: i64) -> Result<(), ActorError> {
    let node = usize::try_from(me.random(0..me.nodes() as u64)).unwrap_or(0);
    let db = me.db_of(node);
    let all = range(Range::prefix(PREFIX).at_least(revision));
    match db.txn().then(all).commit().wait() {
        Ok(found) => {
            let seen = found.header.revision;
            ensure!(seen >= revision, "revision {seen} instead of {revision}");
            Ok(())
        }
        // That member may be down or isolated.
        Err(error) if error.is_retryable() || error.is_outcome_unknown() => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn key(account: u64) -> String {
    format!("{PREFIX}{account:02}")
}

async fn balance(tx: &AsyncTransaction, account: u64) -> Result<u64, ActorError> {
    let value = tx.read(key(account)).await?.unwrap_or_default();
    sum([value])
}

fn sum(values: impl IntoIterator<Item = Bytes>) -> Result<u64, ActorError> {
    let number = |value: Bytes| {
        let number = std::str::from_utf8(&value).ok().and_then(|text| text.parse::<u64>().ok());
        number.ok_or_else(|| ActorError::broken(format!("{value:?} is no balance")))
    };
    values.into_iter().map(number).sum()
}

const PREFIX: &str = "account/";
const TICKETS: &str = "ticket/";
const TICKETS_MAX: usize = 100;
/// Enough for several parts.
const ACCOUNTS: u64 = 25;
/// Number of accounts with transfers, and the distance between them.
const BUSY: u64 = 5;
const APART: u64 = 6;
const SHARE: u64 = 100;
