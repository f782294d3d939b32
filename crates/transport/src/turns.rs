//! Mutual exclusion for each key, where the newest claim wins.

use std::collections::BTreeMap;

use parking_lot::{Condvar, Mutex};

/// Grants turns, at most one for each key. A newer claim makes the present holder stop, waits until
/// it has released its turn, and then gets the turn. So a peer that reconnects is never blocked by
/// the rest of its broken connection, and each key has at most one active thread.
pub(crate) struct KeyLocks<K> {
    state: Mutex<LockTable<K>>,
    changed: Condvar,
}

struct LockTable<K> {
    claims: BTreeMap<K, LockClaim>,
    closed: bool,
}

/// The newest claim of one key.
struct LockClaim {
    number: u64,
    /// Makes the claimant release its turn soon.
    end: Box<dyn Fn() + Send>,
    /// Whether the turn is taken, by this claim or an earlier one.
    held: bool,
}

/// A turn, released when dropped.
pub(crate) struct KeyGuard<'a, K: Ord> {
    turns: &'a KeyLocks<K>,
    key: K,
    number: u64,
}

impl<K: Ord + Copy> KeyLocks<K> {
    pub(crate) fn new() -> Self {
        let state = LockTable { claims: BTreeMap::new(), closed: false };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Makes the present holder of `key` stop, and waits for the turn. Returns `None` if there is a
    /// newer claim, which is one with a greater number, or after [`KeyLocks::close`]. No two claims
    /// may have the same number. `end` must make this claimant release its turn soon; it may be
    /// called more than once, and must not call back.
    pub(crate) fn claim(
        &self,
        key: K,
        number: u64,
        end: impl Fn() + Send + 'static,
    ) -> Option<KeyGuard<'_, K>> {
        let mut state = self.state.lock();
        // Each claim is made on its own thread, so an older one may arrive late.
        if state.closed || state.claims.get(&key).is_some_and(|claim| claim.number > number) {
            return None;
        }
        let before = state.claims.remove(&key);
        let held = before.as_ref().is_some_and(|claim| claim.held);
        if let Some(before) = before {
            (before.end)();
        }
        state.claims.insert(key, LockClaim { number, end: Box::new(end), held });
        // Wakes an older claim that waits for the same turn, so that it gives up.
        self.changed.notify_all();
        loop {
            let closed = state.closed;
            let claim = state.claims.get_mut(&key).filter(|claim| claim.number == number)?;
            if closed {
                return None;
            }
            if !claim.held {
                claim.held = true;
                return Some(KeyGuard { turns: self, key, number });
            }
            self.changed.wait(&mut state);
        }
    }

    /// Makes the holders of all `chosen` keys stop; they may claim again.
    pub(crate) fn end(&self, chosen: impl Fn(&K) -> bool) {
        let state = self.state.lock();
        state.claims.iter().filter(|(key, _)| chosen(key)).for_each(|(_, claim)| (claim.end)());
    }

    /// Refuses further claims and wakes the waiting ones.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.changed.notify_all();
    }
}

impl<K: Ord> Drop for KeyGuard<'_, K> {
    fn drop(&mut self) {
        let mut state = self.turns.state.lock();
        if let Some(claim) = state.claims.get_mut(&self.key) {
            claim.held = false;
            if claim.number == self.number {
                state.claims.remove(&self.key);
            }
        }
        drop(state);
        self.turns.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::mpsc::{Sender, channel};
    use std::thread;

    use super::*;

    fn end_by(sender: &Sender<&'static str>, name: &'static str) -> impl Fn() + Send + 'static {
        let sender = sender.clone();
        move || sender.send(name).expect("the test listens")
    }

    #[test]
    fn the_newest_claim_ends_the_others_and_waits() {
        let turns = Arc::new(KeyLocks::new());
        let (ended, receiver) = channel();
        let first = turns.claim(1, 10, end_by(&ended, "first")).expect("the place is free");
        let other = turns.claim(2, 11, end_by(&ended, "other")).expect("it is another place");
        let claim = |name, number| {
            let turns = Arc::clone(&turns);
            let end = end_by(&ended, name);
            thread::spawn(move || turns.claim(1, number, end).is_some())
        };
        let second = claim("second", 12);
        assert_eq!(receiver.recv(), Ok("first"));
        let third = claim("third", 14);
        assert_eq!(receiver.recv(), Ok("second"));
        assert!(!second.join().expect("no panic"), "a newer claim came");
        assert!(turns.claim(1, 13, || ()).is_none(), "a late claim ends no newer one");
        drop(first);
        assert!(third.join().expect("no panic"));
        drop(other);
        assert!(turns.state.lock().claims.is_empty(), "nothing is left behind");
        assert!(receiver.try_recv().is_err());
    }

    #[test]
    fn close_ends_waiting_claims() {
        let turns = Arc::new(KeyLocks::new());
        let (ended, receiver) = channel();
        let held = turns.claim(1, 1, end_by(&ended, "held")).expect("the place is free");
        let too = Arc::clone(&turns);
        let end = end_by(&ended, "waiting");
        let waiting = thread::spawn(move || too.claim(1, 2, end).is_some());
        assert_eq!(receiver.recv(), Ok("held"));
        turns.close();
        assert!(!waiting.join().expect("no panic"));
        drop(held);
        assert!(turns.claim(1, 3, || ()).is_none());
    }

    #[test]
    fn end_stops_the_chosen_holders() {
        let turns = KeyLocks::new();
        let (ended, receiver) = channel();
        let _one = turns.claim(1, 1, end_by(&ended, "one"));
        let _two = turns.claim(2, 2, end_by(&ended, "two"));
        turns.end(|key| *key == 2);
        assert_eq!(receiver.try_iter().collect::<Vec<_>>(), ["two"]);
    }
}
