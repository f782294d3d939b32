//! Checks of the holders of locks and leaderships, by the notes of actors.

use std::collections::BTreeMap;

use super::Checker;
use crate::actors::record::{Note, RunHistory};

/// Returns a check that a lock has one holder at a time, and that fencing tokens order the holders.
/// Actors note the name of the lock (without spaces), the fencing token, and a revision:
///
/// | note | value | when |
/// |---|---|---|
/// | `acquired` | name token | the actor holds the lock: its session is not reported as lost |
/// | `holds` | name token | the same, at any later time |
/// | `released` | name token | the same, right before it releases the lock |
/// | `wrote` | name token revision | it wrote data that the lock protects |
/// | `evicts` | name token | it is about to end the session of a waiter with this token |
/// | `evicted` | name token | it ended that session while another one held the lock |
/// | `unheld` | name token | a write was refused because the lock was no longer held |
///
/// An actor that has lost its session notes nothing more about that token. The check requires that
/// tokens grow from holder to holder, that no actor holds a lock which another one has acquired
/// since, that no evicted token acquires the lock, and that writes are in the order of the tokens.
/// The last rule also applies to actors that do not know yet that they lost the lock, so their
/// writes need [`held`](quorate::recipes::Election).
///
/// A delayed eviction may end the session of a waiter that holds the lock by then. That holder
/// learns of it at its next renewal. Until then it may note that it holds a lock which another one
/// has acquired, and it may note `unheld`. No other holder may do so.
///
/// Lost sessions are only reported in time if all clocks run at the same rate, so use this check
/// without [`FaultClass::ClockRates`](crate::FaultClass::ClockRates).
pub fn locks() -> impl Checker {
    let [evicts, evicted, unheld] = EVICTION;
    let words = ["acquired", "holds", "released", "wrote", evicts, evicted, unheld];
    HolderCheck { name: "locks", words }
}

/// Returns the same check for elections. Leaders note `elected`, `leads`, `resigned`, `proclaimed`
/// (with the revision), `evicts`, `evicted` and `unheld`. Observers note `observes` (name) when
/// they begin, and `observed` (name token revision version) for everything that they receive: the
/// create revision, the mod revision and the version of the key. The check then also requires that
/// no observer receives an earlier leader after a later one, or one change twice, and that every
/// observer receives all proclamations of a leader.
pub fn elections() -> impl Checker {
    let [evicts, evicted, unheld] = EVICTION;
    let words = ["elected", "leads", "resigned", "proclaimed", evicts, evicted, unheld];
    ElectionCheck(HolderCheck { name: "elections", words })
}

const EVICTION: [&str; 3] = ["evicts", "evicted", "unheld"];

struct HolderCheck {
    name: &'static str,
    words: [&'static str; 7],
}

/// The history of one lock or election so far.
#[derive(Default)]
struct HolderHistory {
    /// The greatest token that has acquired it.
    token: i64,
    /// Revisions and tokens of writes.
    writes: Vec<(i64, i64)>,
    /// Tokens of sessions that may have ended without the knowledge of their holders.
    doubtful: Vec<i64>,
    evicted: Vec<i64>,
}

impl Checker for HolderCheck {
    fn name(&self) -> &'static str {
        self.name
    }

    fn applies_to(&self, history: &RunHistory) -> bool {
        history.notes(self.words[0]).count() > 0
    }

    fn check(&self, history: &RunHistory) -> Result<(), String> {
        let mut lines: BTreeMap<&str, HolderHistory> = BTreeMap::new();
        for note in &history.notes {
            let Some(kind) = self.words.iter().position(|word| *word == note.name) else {
                continue;
            };
            let (name, numbers) = parts(note)?;
            let line = lines.entry(name).or_default();
            let fine = match (kind, &numbers[..]) {
                (0, [token]) => {
                    let fine = *token > line.token && !line.evicted.contains(token);
                    line.token = line.token.max(*token);
                    fine
                }
                (1 | 2, [token]) => *token == line.token || line.doubtful.contains(token),
                (3, [token, revision]) => {
                    line.writes.push((*revision, *token));
                    true
                }
                (4, [token]) => {
                    line.doubtful.push(*token);
                    true
                }
                (5, [token]) => {
                    line.evicted.push(*token);
                    *token > line.token
                }
                (6, [token]) => line.doubtful.contains(token),
                _ => return Err(format!("an invalid note: {note:?}")),
            };
            if !fine {
                let token = line.token;
                let evicted = &line.evicted;
                return Err(format!(
                    "the newest token is {token}, evicted were {evicted:?}: {note:?}"
                ));
            }
        }
        lines.into_iter().try_for_each(|(name, line)| in_order(name, line.writes))
    }
}

/// Returns the name and the numbers of a note.
fn parts(note: &Note) -> Result<(&str, Vec<i64>), String> {
    let mut words = note.value.split_whitespace();
    let name = words.next().unwrap_or_default();
    let numbers: Result<_, _> = words.map(str::parse).collect();
    numbers.map(|numbers| (name, numbers)).map_err(|error| format!("{note:?}: {error}"))
}

/// Checks that writes are in the order of the tokens.
fn in_order(name: &str, mut writes: Vec<(i64, i64)>) -> Result<(), String> {
    writes.sort_unstable();
    for pair in writes.windows(2) {
        let (before, first) = pair[0];
        let (revision, second) = pair[1];
        if second < first {
            return Err(format!(
                "{name}: token {first} wrote at revision {before}, and the earlier token {second} \
                 after that at revision {revision}"
            ));
        }
    }
    Ok(())
}

struct ElectionCheck(HolderCheck);

/// What an observer has received.
#[derive(Default)]
struct ObserverLog {
    /// The last token and revision.
    last: (i64, i64),
    /// Version of the key at that revision.
    version: i64,
    /// Whether the observer has restarted since.
    has_restarted: bool,
}

impl Checker for ElectionCheck {
    fn name(&self) -> &'static str {
        self.0.name
    }

    fn applies_to(&self, history: &RunHistory) -> bool {
        self.0.applies_to(history)
    }

    fn check(&self, history: &RunHistory) -> Result<(), String> {
        self.0.check(history)?;
        // By observer and name.
        let mut reported: BTreeMap<(usize, &str), ObserverLog> = BTreeMap::new();
        for note in &history.notes {
            if note.name != "observes" && note.name != "observed" {
                continue;
            }
            let (name, numbers) = parts(note)?;
            let reported = reported.entry((note.actor, name)).or_default();
            match (note.name.as_str(), &numbers[..]) {
                ("observes", []) => reported.has_restarted = true,
                ("observed", [token, revision, version]) => {
                    let next = (*token, *revision);
                    if next < reported.last || (next == reported.last && !reported.has_restarted) {
                        return Err(format!("{:?} was observed before: {note:?}", reported.last));
                    }
                    if *token == reported.last.0
                        && !reported.has_restarted
                        && *version != reported.version + 1
                    {
                        let missed = reported.version + 1;
                        return Err(format!("version {missed} was not observed before: {note:?}"));
                    }
                    *reported = ObserverLog { last: next, version: *version, has_restarted: false };
                }
                _ => return Err(format!("an invalid note: {note:?}")),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::Instant;

    use super::*;

    fn history(notes: &[(usize, &str, &str)]) -> RunHistory {
        let note = |(at, (actor, name, value)): (u64, &(usize, &str, &str))| Note {
            at: Instant::from_nanos(at),
            actor: *actor,
            name: (*name).to_owned(),
            value: (*value).to_owned(),
        };
        let notes = (0..).zip(notes).map(note).collect();
        RunHistory { notes, ..RunHistory::default() }
    }

    fn check(checker: impl Checker, notes: &[(usize, &str, &str)], wrong: Option<&str>) {
        let result = checker.check(&history(notes));
        match wrong {
            None => assert_eq!(result, Ok(())),
            Some(text) => {
                let problem = result.expect_err("something is wrong");
                assert!(problem.contains(text), "{problem}");
            }
        }
    }

    #[test]
    fn a_lock_has_one_holder_at_a_time() {
        let a = (0, "acquired", "x 3");
        let b = (1, "acquired", "x 5");
        check(locks(), &[a, (0, "released", "x 3"), b, (1, "holds", "x 5")], None);
        check(locks(), &[a, (9, "acquired", "y 2"), (0, "holds", "x 3"), b], None);
        check(locks(), &[b, a], Some("the newest token is 5"));
        check(locks(), &[a, a], Some("the newest token is 3"));
        check(locks(), &[a, b, (0, "holds", "x 3")], Some("the newest token is 5"));
        check(locks(), &[a, b, (0, "released", "x 3")], Some("the newest token is 5"));
        check(locks(), &[a, (0, "evicted", "x 5"), b], Some("evicted were [5]"));
        check(locks(), &[a, (0, "unheld", "x 3")], Some("x 3"));
        check(locks(), &[(0, "acquired", "x")], Some("an invalid note"));
        check(locks(), &[(0, "acquired", "x y")], Some("invalid digit"));
    }

    /// The holder learns of the eviction later.
    #[test]
    fn an_eviction_may_be_delayed() {
        let a = (0, "acquired", "x 3");
        let b = (1, "acquired", "x 5");
        let c = (2, "acquired", "x 7");
        let evicts = (0, "evicts", "x 5");
        let unheld = (1, "unheld", "x 5");
        check(locks(), &[a, evicts, b, unheld, c, (1, "holds", "x 5")], None);
        check(locks(), &[a, evicts, b, c, (0, "holds", "x 3")], Some("the newest token is 7"));
        check(locks(), &[a, evicts, c, b], Some("the newest token is 7"));
    }

    #[test]
    fn writes_must_be_in_the_order_of_tokens() {
        let a = (0, "wrote", "x 3 10");
        let b = (1, "wrote", "x 5 11");
        check(locks(), &[b, a, (1, "wrote", "x 5 12")], None);
        check(locks(), &[b, a, (0, "wrote", "x 3 12")], Some("the earlier token 3"));
    }

    #[test]
    fn observers_receive_all_proclamations_of_a_leader() {
        let begins = (0, "observes", "x");
        let a = (0, "observed", "x 3 3 1");
        let third = (0, "observed", "x 3 9 3");
        check(elections(), &[begins, a, third], Some("version 2 was not observed"));
        // An observer that begins later receives the latest proclamation only.
        check(elections(), &[begins, third, (0, "observed", "x 3 10 4")], None);
        check(elections(), &[begins, a, begins, third], None);
        check(elections(), &[begins, a, (0, "observed", "x 5 9 2")], None);
        check(elections(), &[begins, (0, "observed", "x 3 3")], Some("an invalid note"));
    }

    #[test]
    fn observers_receive_leaders_in_order() {
        let begins = (0, "observes", "x");
        let a = (0, "observed", "x 3 3 1");
        let next = (0, "observed", "x 3 4 2");
        let other = (1, "observed", "x 3 3 1");
        check(elections(), &[begins, a, next, other], None);
        check(elections(), &[begins, a, begins, a, (0, "observed", "x 5 5 1")], None);
        check(elections(), &[begins, a, a], Some("was observed before"));
        let later = (0, "observed", "x 5 5 1");
        check(elections(), &[begins, later, begins, a], Some("was observed before"));
        check(elections(), &[(0, "elected", "x 3"), (1, "elected", "x 3")], Some("token is 3"));
    }
}
