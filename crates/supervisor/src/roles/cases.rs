//! Situations in words, for the tables of the tests.
//!
//! Commas separate the replicas, whose ids and names count from 1. Each begins with its role:
//! `leader`, `voter`, `standby` or `candidate`. Without further words it is old, eligible and in
//! the zone 0. The settings are the defaults, and the leader should be in the zone `preferred`.
//!
//! | word | the replica |
//! |---|---|
//! | `starting` | has run for 1 s, and is not ready |
//! | `ready` | has been ready for 2 s |
//! | `proven` | has been ready for 8 s |
//! | `unheard` | has been ready for 6 s, but has not reported for the last 2 s |
//! | `restarted` | has crashed, and runs on the same folder |
//! | `version=N` | is a pod of a Kubernetes Deployment with this template |
//! | `zone=NAME` | is in this zone |
//! | `fetching`, `slow` | lacks data; for too long |
//! | `stopping`, `late` | has its signal; has used three quarters of its time |
//! | `absent`, `silent`, `long-absent` | is absent: since just now; for 1 s; for a minute |
//! | `wiped` | is absent, and its replica has come back without data |
//! | `full`, `long-full` | has a full disk: since just now; for a minute |
//! | `unable` | cannot use the archive |
//! | `failing` | has only begun to fail at the archive |
//! | `unconfirmed` | has not reported to the new leader yet |
//! | `detached`, `moved` | sends its requests elsewhere; has a new address |

use std::time::Duration;

use super::seat::{Candidate, Seat};
use super::tenure::Tenure;
use super::voter_count::StopWait;
use super::{Decision, FinalStops, RoleChange, Situation, Wish};
use crate::deadlines::{Milestone, StopDeadlines, StopProgress};

/// A situation, and the settings.
pub(super) struct Case {
    seats: Vec<Seat>,
    candidates: Vec<Candidate>,
    /// The id and the tenure of the replica that was named last.
    last: (u64, Tenure),
    wish: Wish,
    has_volumes: bool,
}

impl Case {
    pub(super) fn with_volumes(replicas: &str) -> Self {
        let mut case = Self {
            seats: Vec::new(),
            candidates: Vec::new(),
            last: (0, Tenure::default()),
            wish: Wish { leader_zone: Some("preferred".to_owned()), ..Wish::default() },
            has_volumes: true,
        };
        for (words, id) in replicas.split(", ").zip(1..) {
            let seat = seat_of(id, words);
            case.last = (id, seat.tenure.clone());
            if words.starts_with("candidate") {
                let Seat { name, zone, tenure, .. } = seat;
                let zone = zone.unwrap();
                case.candidates.push(Candidate { id, name, zone, is_blocked: false, tenure });
            } else {
                case.seats.push(seat);
            }
        }
        case
    }

    pub(super) fn without_volumes(replicas: &str) -> Self {
        Self { has_volumes: false, ..Self::with_volumes(replicas) }
    }

    pub(super) fn voters(mut self, voters: usize) -> Self {
        self.wish.voters = voters;
        self
    }

    pub(super) fn with_ordinals(mut self) -> Self {
        self.wish.has_ordinals = true;
        self
    }

    /// Asks a question about the situation with its feasible wish, as the leader does.
    pub(super) fn ask<T>(&self, question: impl FnOnce(&Situation<'_>) -> T) -> T {
        let mut wish = self.wish.clone();
        if !self.has_volumes {
            let deadlines = StopDeadlines::new(Duration::from_secs(30));
            let voters_max = wish.voters;
            wish.final_stops = Some(FinalStops { deadlines, voters_max, awaits_proof: true });
        }
        let situation = Situation {
            seats: &self.seats,
            candidates: &self.candidates,
            wish: &wish,
            is_informed: true,
            awaits_reports: false,
        };
        question(&Situation {
            wish: &situation.feasible_wish(StopWait::Lasted(Duration::ZERO)),
            ..situation
        })
    }

    /// Asks a question about the last replica, by its id and its tenure.
    pub(super) fn ask_last<T>(
        &self,
        question: impl FnOnce(&Situation<'_>, u64, &Tenure) -> T,
    ) -> T {
        self.ask(|situation| question(situation, self.last.0, &self.last.1))
    }

    /// Returns what one rule proposes.
    pub(super) fn change_by(
        &self,
        rule: impl FnOnce(&Situation<'_>) -> Option<Decision>,
    ) -> Option<RoleChange> {
        self.ask(rule).map(|decision| decision.change)
    }

    /// Returns what all rules together decide.
    pub(super) fn next_change(&self) -> Option<RoleChange> {
        self.change_by(|situation| situation.next_change())
    }
}

fn seat_of(id: u64, words: &str) -> Seat {
    let mut seat = Seat {
        id,
        name: id.to_string(),
        has_reported: true,
        zone: Some("0".to_owned()),
        is_caught_up: true,
        ..Seat::default()
    };
    for word in words.split_whitespace() {
        match word.split_once('=') {
            Some(("version", version)) => seat.tenure.template = Some(version.to_owned()),
            Some(("zone", zone)) => seat.zone = Some(zone.to_owned()),
            _ => apply_word(&mut seat, word),
        }
    }
    seat
}

fn apply_word(seat: &mut Seat, word: &str) {
    let seconds = Duration::from_secs;
    let mut set_times = |age: u64, served: Option<u64>| {
        seat.tenure.age = seconds(age);
        seat.tenure.served = served.map(seconds);
    };
    match word {
        "starting" => set_times(1, None),
        "ready" => set_times(3, Some(2)),
        "proven" => set_times(9, Some(8)),
        "unheard" => {
            set_times(7, Some(6));
            seat.tenure.unheard = seconds(2);
        }
        "restarted" => seat.tenure.is_restarted = true,
        "leader" => {
            seat.is_voter = true;
            seat.is_leader = true;
        }
        "voter" => seat.is_voter = true,
        "standby" | "candidate" => {}
        "fetching" => seat.is_caught_up = false,
        "slow" => {
            seat.is_caught_up = false;
            seat.is_slow = true;
        }
        "stopping" => seat.stop = Some(StopProgress::default()),
        "late" => seat.stop = Some(StopProgress(Milestone::Late as u32)),
        "absent" => seat.absent = Some(seconds(0)),
        "silent" => seat.absent = Some(seconds(1)),
        "long-absent" => seat.absent = Some(seconds(60)),
        "wiped" => {
            seat.absent = Some(seconds(0));
            seat.is_superseded = true;
        }
        "full" => seat.impaired = Some(seconds(0)),
        "long-full" => seat.impaired = Some(seconds(60)),
        "unconfirmed" => {
            seat.is_unconfirmed = true;
            seat.has_reported = false;
            seat.zone = None;
        }
        "unable" => seat.lacks_archive = true,
        "failing" => seat.may_lack_archive = true,
        "detached" => seat.is_detached = true,
        "moved" => seat.has_moved = true,
        _ => panic!("{word} is no word of a case"),
    }
}
