//! Actors that are elected one after the other, and observers.

use std::future::{Future as _, poll_fn};
use std::pin::Pin;
use std::task::Poll;

use quorate::recipes::{Election, Leadership, Observer, Session};
use quorate::{Client, Error, KeyValue, put};

use super::{LongPauses, faults, forgive, forgive_failure, goes_on, open_session};
use crate::actors::actor::{Actor, ActorError};
use crate::sim::{Sim, millis, secs};
use crate::{check, ensure};

/// Returns a simulation in which candidates lead, proclaim and resign or lose their sessions, while
/// others observe them.
pub fn elections() -> Sim {
    let sim = Sim::new("elections").nodes(1..=5).run_for(secs(15)).faults(faults());
    let sim = sim.nemesis(LongPauses).actors(4, stand).actors(2, observe);
    sim.check(check::elections()).check(check::leases())
}

pub(super) fn stand(me: &Actor) -> Result<(), ActorError> {
    let election = Election::new(NAME);
    while !me.faults_over() {
        let session = open_session(me)?;
        for _ in 0..me.random(1..4) {
            let value = format!("{} elected", me.number());
            let timeout = millis(me.random(0..4000));
            let elected = match me.random(0..3) {
                0 => election.campaign_timeout(&session, value, timeout).wait(),
                _ => election.campaign(&session, value).wait().map(Some),
            };
            let Some(Some(leads)) = forgive(&session, elected)? else { continue };
            lead(me, &session, &leads)?;
            match me.random(0..3) {
                0 => drop(leads),
                _ => forgive_failure(&session, leads.resign().wait())?,
            }
        }
    }
    Ok(())
}

fn lead(me: &Actor, session: &Session, leads: &Leadership) -> Result<(), ActorError> {
    let note = |word: &str| {
        let still = goes_on(me, session);
        if still {
            me.note(word, format!("{NAME} {}", leads.token()));
        }
        still
    };
    if !note("elected") {
        return Ok(());
    }
    for number in 0..me.random(0..4) {
        me.sleep(millis(me.random(0..300)));
        if !note("leads") {
            return Ok(());
        }
        match leads.proclaim(format!("{} says {number}", me.number())).wait() {
            Err(Error::Recipe(_)) => {
                ensure!(leads.is_lost(), "the loss of {leads:?} was not reported");
                return Ok(());
            }
            other => forgive_failure(session, other)?,
        }
        let txn = session
            .client()
            .txn()
            .when(leads.held().as_condition())
            .then(put(WORK, me.number().to_string()));
        let Some(done) = forgive(session, txn.commit().wait())? else { continue };
        let revision = done.header.revision;
        if done.succeeded {
            me.note("proclaimed", format!("{NAME} {} {revision}", leads.token()));
        } else {
            ensure!(leads.is_lost(), "the loss of {leads:?} was not reported");
        }
    }
    note("resigned");
    Ok(())
}

/// Observes until faults are over.
pub(super) fn observe(me: &Actor) -> Result<(), ActorError> {
    let election = Election::new(NAME);
    let db = me.db();
    me.note("observes", NAME);
    let mut observer = election.observe(&db);
    while !me.faults_over() {
        let waited = me.block_on(next_or_later(&db, &mut observer))?;
        if let Some(leader) = waited {
            let KeyValue { create_revision: token, mod_revision: revision, version, .. } = leader;
            me.note("observed", format!("{NAME} {token} {revision} {version}"));
        }
    }
    Ok(())
}

/// Returns the next observation, or `None` if that takes long.
async fn next_or_later(db: &Client, observer: &mut Observer) -> Result<Option<KeyValue>, Error> {
    let mut later = db.after(secs(2));
    poll_fn(|context| {
        if let Poll::Ready(reported) = Pin::new(&mut *observer).poll_next(context) {
            return Poll::Ready(reported.transpose());
        }
        Pin::new(&mut later).poll(context).map(|waited| waited.map(|()| None))
    })
    .await
}

/// Name of the election.
pub(super) const NAME: &str = "election";

/// Key that leaders write.
const WORK: &str = "work";
