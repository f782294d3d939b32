//! Histories, differences and repairs of random changes, compared with reads of each revision.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use bytes::Bytes;
use quorate::history::{At, History, Keys, Paged, Revisions};
use quorate::{Client, Error, KeyValue, Range, delete, put};
use quorate_kv_api::KvError;

use super::super::staged_member::{StagedBackend, read_around};
use crate::caller::{Caller, Tried, is_refused};
use crate::conditions::IS_COMPACTED;
use crate::platform::{Exemption, chance, ensure, pick, random, secs};

struct RevisionModel {
    db: Client,
    lease: i64,
    names: BTreeSet<Bytes>,
    /// All keys after each change.
    states: BTreeMap<i64, Vec<KeyValue>>,
}

pub(in super::super) async fn revisit(me: &Caller) -> Tried {
    let db = StagedBackend::wrap(&me.own).0.namespaced("past/");
    let lease = db.lease(secs(3_600)).await?.id();
    // A plan reads 64 keys at once.
    let count = if chance(10) { 120 } else { 8 };
    let names =
        (0..count).map(|it| format!("k{it}").into()).chain(["a".into(), "k".into()]).collect();
    let mut model = RevisionModel { db, lease, names, states: BTreeMap::new() };
    model.change(5).await?;
    for _ in 0..if count > 8 { 1 } else { 3 } {
        let (keys, is_meant): (_, fn(&&Bytes) -> bool) = match random(0..5) {
            0 => (Keys::key("k"), |it| *it == "k"),
            1 | 2 => (Keys::prefix("k"), |it| it.starts_with(b"k")),
            _ => (Keys::all(), |_| true),
        };
        let names = Vec::from_iter(model.names.iter().filter(is_meant).cloned());
        model.undo(keys.clone(), &names).await?;
        model.list(keys.clone(), &names).await?;
        model.restore(keys, &names).await?;
    }
    let db = &model.db;
    for result in [db.restore("", model.last()).await, db.undo("", model.last()).commit().await] {
        let is_empty = is_refused(result, |it| matches!(it, Error::Refused(KvError::EmptyKey)))?;
        ensure(is_empty, "a repair refuses an empty prefix", ());
    }
    db.lease_revoke(lease).await.map(drop)
}

impl RevisionModel {
    /// Sends transactions at once, so that their revisions are often consecutive.
    async fn change(&mut self, count: usize) -> Tried {
        let send = |_| {
            let names = self.names.iter().filter(|it| *it == "a" || chance(50)).cloned();
            let txn = names.fold(self.db.txn(), |txn, key| match key != "a" && chance(25) {
                true => txn.then(delete(key)),
                false => txn.then(put(key, pick(&["1", "2", "3"])).lease(if chance(10) {
                    self.lease
                } else {
                    0
                })),
            });
            txn.commit()
        };
        for sent in Vec::from_iter((0..count).map(send)) {
            self.note(sent.await?.header.revision).await?;
        }
        Ok(())
    }

    async fn note(&mut self, revision: i64) -> Tried {
        self.states.insert(revision, self.db.list(Range::all().revision(revision)).await?);
        Ok(())
    }

    fn last(&self) -> i64 {
        self.states.keys().next_back().copied().unwrap_or(0)
    }

    fn draw(&self) -> i64 {
        pick(&Vec::from_iter(self.states.keys().copied()))
    }

    fn at(&self, revision: i64, key: &Bytes) -> Option<KeyValue> {
        let (_, state) = self.states.range(..=revision).next_back()?;
        state.binary_search_by(|it| it.key.cmp(key)).ok().map(|it| state[it].clone())
    }

    fn content(&self, revision: i64, key: &Bytes) -> Option<(Bytes, i64)> {
        self.at(revision, key).map(|it| (it.value, it.lease))
    }

    fn is_leased(&self, revision: i64, key: &Bytes) -> bool {
        [revision, self.last()].iter().any(|it| self.at(*it, key).is_some_and(|it| it.lease != 0))
    }

    async fn list(&mut self, keys: Keys, names: &[Bytes]) -> Tried {
        let after = pick(&[0, self.draw()]);
        let until = pick(&[i64::MAX, self.draw()]);
        let mut history = self.db.history(keys);
        if after > 0 || chance(50) {
            history = history.after(if after > 0 {
                At::from(after)
            } else {
                SystemTime::UNIX_EPOCH.into()
            });
        }
        let history = if until < i64::MAX { history.until(until) } else { history };
        let mut due = Vec::new();
        for &at in self.states.keys().filter(|it| after < **it && **it <= until) {
            let all = names.iter().map(|it| (at, it.clone(), self.at(at - 1, it), self.at(at, it)));
            due.extend(all.filter(|it| it.2 != it.3));
        }
        let history = if chance(50) {
            due.reverse();
            history.newest_first()
        } else {
            history
        };
        let found = read_around(history, History::poll_next, self.change(1)).await?;
        let found =
            Vec::from_iter(found.into_iter().map(|it| (it.revision, it.key, it.before, it.after)));
        let is_right =
            found == due || Exemption::Compacted.applies(after == 0 && IS_COMPACTED.get());
        ensure(is_right, "a history has the changes of its period, in order", (found, due));
        Ok(())
    }

    async fn restore(&mut self, keys: Keys, names: &[Bytes]) -> Tried {
        let from = self.last();
        let to = self.draw();
        let diff = self.db.diff(keys.clone(), At::Now, to);
        let found = read_around(diff, Paged::poll_next, self.change(1)).await?;
        let due = names.iter().filter(|it| self.content(from, it) != self.content(to, it));
        let due = due.map(|it| (it.clone(), self.at(from, it), self.at(to, it)));
        let is_right = due.eq(found.iter().cloned().map(|it| (it.key, it.before, it.after)));
        ensure(is_right, "a diff has the keys that differ", found);
        let has_leased = chance(50);
        let keys = if has_leased { keys.including_leased() } else { keys };
        let due = names.iter().filter(|it| has_leased || !self.is_leased(to, it));
        let due = BTreeMap::from_iter(due.map(|it| (it, to)));
        let done = self.db.restore_if_unchanged(keys, to, self.last()).await?;
        self.check_repair(done.revision, &due).await
    }

    async fn undo(&mut self, keys: Keys, names: &[Bytes]) -> Tried {
        let firsts = [self.draw(), self.draw(), self.draw()];
        let ranges = firsts.map(|it| it..=pick(&[it, it, self.draw()]));
        let chosen = Vec::from_iter(BTreeSet::from_iter(ranges.iter().cloned().flatten()));
        let stretches = chosen.chunk_by(|a, b| a + 1 == *b).map(|it| (it[0] - 1, it[it.len() - 1]));
        let stretches = Vec::from_iter(stretches);
        let has_leased = chance(50);
        let mut due = BTreeMap::new();
        let mut conflicts = Vec::new();
        let mut skipped = Vec::new();
        for key in names {
            let differs = |(from, to): (i64, i64)| self.content(from, key) != self.content(to, key);
            let steps = Vec::from_iter(stretches.iter().filter(|it| differs(**it)));
            let Some(to) = steps.first().map(|it| it.0).filter(|it| differs((*it, self.last())))
            else {
                continue;
            };
            let nexts = steps.iter().skip(1).map(|it| it.0).chain([self.last()]);
            if !has_leased && self.is_leased(to, key) {
                skipped.push(key.clone());
            } else if steps.iter().map(|it| it.1).zip(nexts).any(differs) {
                conflicts.push((key, to));
            } else {
                due.insert(key, to);
            }
        }
        let keys = if has_leased { keys.including_leased() } else { keys };
        let mut undo = self.db.undo(keys, Revisions::from_iter(ranges)).skip_conflicts();
        let plan = undo.plan().await?;
        let put = due.iter().filter(|(key, to)| self.at(**to, key).is_some()).count() as i64;
        let is_right = (plan.put, plan.deleted) == (put, due.len() as i64 - put)
            && plan.skipped == skipped
            && plan.conflicts.iter().eq(conflicts.iter().map(|it| it.0));
        ensure(is_right, "a plan says what an undo does", (plan, &due, &conflicts, skipped));
        for (key, to) in conflicts.into_iter().rev().filter(|_| chance(60)) {
            undo = undo.overwrite([key.clone()]);
            due.insert(key, to);
        }
        self.check_repair(undo.commit().await?.revision, &due).await
    }

    /// Checks that some keys are as at earlier revisions, and that all others have stayed.
    async fn check_repair(&mut self, revision: i64, due: &BTreeMap<&Bytes, i64>) -> Tried {
        let before = self.last();
        self.note(revision).await?;
        let wrong = self.names.iter().find(|it| {
            self.content(revision, it) != self.content(*due.get(it).unwrap_or(&before), it)
        });
        ensure(wrong.is_none(), "an undo and a restore bring values back", (wrong, due));
        Ok(())
    }
}
