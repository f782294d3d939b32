use super::*;

/// Describes members by words: `L` leads, `V` votes and `S` stands by; the digit is the zone. Then
/// come `-` for absent, `x` for absent for long, `!` for leaving, `d` for detached, `f` for a full
/// disk, `F` for one that has long been full, and `?` for unconfirmed. A replica is old, unless it
/// has `n` for starting, `r` for just ready, `p` for proven, or `u` if it has not reported since it
/// was just ready. An old one with `c` has restarted, and one with `w` has not been ready since.
/// With `!!` its grace period is nearly over. Ids count from 1.
fn seats(text: &str) -> Vec<Seat> {
    let seat = |(word, id): (&str, u64)| Seat {
        id,
        name: id.to_string(),
        zone: Some(word[1..2].to_owned()),
        is_voter: !word.starts_with('S'),
        is_leader: word.starts_with('L'),
        absent: word.contains(['-', 'x']).then(|| MINUTE * u32::from(word.contains('x'))),
        is_unconfirmed: word.contains('?'),
        is_caught_up: true,
        impaired: word.contains(['f', 'F']).then(|| MINUTE * u32::from(word.contains('F'))),
        is_leaving: word.contains('!'),
        is_late: word.contains("!!"),
        is_detached: word.contains('d'),
        tenure: match word.chars().last() {
            Some('n') => started(1, None),
            Some('r') => started(3, Some(2)),
            Some('p') => started(9, Some(8)),
            Some('u') => Tenure { unheard: Duration::from_secs(2), ..started(7, Some(6)) },
            Some('w') => Tenure { is_restarted: true, ..started(9, None) },
            Some('c') => Tenure { is_restarted: true, ..Tenure::default() },
            _ => Tenure::default(),
        },
        ..Seat::default()
    };
    text.split(' ').zip(1..).map(seat).collect()
}

fn started(age: u64, served: Option<u64>) -> Tenure {
    Tenure {
        age: Duration::from_secs(age),
        served: served.map(Duration::from_secs),
        ..Tenure::default()
    }
}

/// Decides with candidates in the zones `spare`, whose ids count from 11.
fn decide<T>(voters: usize, text: &str, spare: &str, ask: impl Fn(&Situation<'_>) -> T) -> T {
    let candidate = |(zone, id): (char, u64)| Candidate {
        id,
        name: id.to_string(),
        zone: zone.to_string(),
        is_blocked: false,
        tenure: Tenure::default(),
    };
    let candidates: Vec<Candidate> = spare.chars().zip(11..).map(candidate).collect();
    let leader_zone = Some("9".to_owned());
    let wish = Wish {
        voters,
        standbys: 1,
        leader_zone,
        replace_after: MINUTE,
        forget_after: MINUTE * 9,
        has_ordinals: true,
        final_stops: None,
    };
    ask(&Situation {
        seats: &seats(text),
        candidates: &candidates,
        wish: &wish,
        is_informed: true,
        is_new: false,
    })
}

#[test]
fn the_next_change_leads_to_the_wish() {
    use RoleChange::{Admit, Demote, Detach, Promote, Remove, Swap, Transfer};
    for (voters, text, spare, expected) in [
        (3, "L0 V0 V0 S0", "00", None),
        (3, "L0 V0 V0", "00", Some(Admit(11))),
        (3, "L0 S0", "", Some(Promote(2))),
        (1, "L0 V0 V0", "", Some(Demote(3))),
        (3, "L0 V0 V0- S0", "0", None),
        (3, "L0 V0 V0x S0", "", Some(Swap { learner: 4, voter: 3 })),
        (3, "L0 V0! V0 S0", "", Some(Swap { learner: 4, voter: 2 })),
        (3, "L0! V0 V0 S0", "", Some(Transfer(2))),
        (1, "L0! S0", "", Some(Promote(2))),
        (3, "L0 V0! V0- S0-", "0", Some(Admit(11))),
        (3, "L0 V0f V0 S0", "", Some(Swap { learner: 4, voter: 2 })),
        (3, "L0f V0 V0 S0", "", Some(Transfer(2))),
        (1, "L0f S0", "", Some(Promote(2))),
        (3, "L0 V0! V0 S0f", "", None),
        (3, "L0 V0 V0 S0f", "0", None),
        (3, "L0 V0 V0 S0F", "0", Some(Admit(11))),
        (3, "L0 V0 V0 S0F S0", "0", None),
        (3, "L0 V0 V0 S0 S0", "", Some(Detach(5))),
        (3, "L0 V0 V0 S0d S0", "", Some(Remove(4))),
        (3, "L0 V0 V1 S2", "", Some(Swap { learner: 4, voter: 2 })),
        (3, "L0 V0 V1 S1", "12", Some(Admit(12))),
        (3, "L0 S0 V0 V0", "", Some(Swap { learner: 2, voter: 4 })),
        (3, "S1 V1 V0 L2", "", Some(Swap { learner: 1, voter: 2 })),
        (3, "L0 S0 V1 V2", "", None),
        (3, "L0 V1 V9 S1", "", Some(Transfer(3))),
        (3, "L0 V1 V2 S9", "", Some(Swap { learner: 4, voter: 3 })),
    ] {
        let change = decide(voters, text, spare, |it| it.next_change().map(|(change, _)| change));
        assert_eq!(change, expected, "{text}");
    }
}

#[test]
fn no_change_leaves_the_voters_without_a_living_quorum() {
    let is_safe = |text, change| decide(3, text, "", |it| it.keeps_quorum(change));
    assert!(is_safe("L0 V0 V0-", RoleChange::Remove(3)));
    assert!(!is_safe("L0 V0 V0-", RoleChange::Demote(2)));
    assert!(!is_safe("L0 S0-", RoleChange::Promote(2)));
    assert!(!is_safe("L0 V0! V0?", RoleChange::Demote(2)));
}

#[test]
fn a_voter_stops_only_when_no_other_replica_can_do_better() {
    let may_stop = |text, spare| decide(3, text, spare, |it| it.may_stop(&it.seats[1]));
    assert!(may_stop("L0 V0! V0", "0"), "a quorum remains, and a restart moves no data");
    assert!(!may_stop("L0 V0! V0 S0", ""), "the stand-by takes the vote");
    assert!(!may_stop("L0 V0! V0-", "0"), "the quorum depends on it");
    assert!(may_stop("L0 V0! V0-", ""), "waiting is of no use");
}

#[test]
fn without_volumes_a_new_replica_waits_for_a_vote_that_leaves_a_proven_quorum() {
    use RoleChange::{Demote, Promote, Swap};
    for (voters, text, expected, is_last_held) in [
        (3, "L0 V0 V0 S0n", Some(Swap { learner: 4, voter: 3 }), true),
        (3, "L0 V0 S0 V0n", None, false),
        (3, "L0 V0 V0r S0n", None, true),
        (3, "L0 V0 V0u S0n", None, true),
        (3, "L0 V0x V0r S0c S0n", Some(Swap { learner: 4, voter: 2 }), true),
        (3, "L0 V0 V0p S0n", Some(Swap { learner: 4, voter: 2 }), true),
        (3, "L0 V0 S0n", Some(Promote(3)), true),
        (3, "L0 S0n", None, false),
        (3, "L0 S0n S0n", None, false),
        (2, "L0 V0 S0n", None, false),
        (3, "L0! S0r", None, false),
        (3, "L0! S0p", Some(Promote(2)), true),
        (3, "L0! S0n", None, false),
        (3, "L0!! S0n", Some(Promote(2)), true),
        (3, "L0 V0! V0-r S0n", None, true),
        (3, "L0 V0! S0n V0n", None, false),
        (3, "L0 V0!! V0r S0n", Some(Demote(3)), true),
        (3, "L0 V0! V0r S0n", None, true),
        (3, "L0 V0! V0p S0n", Some(Swap { learner: 4, voter: 2 }), true),
        (3, "L0r V0r V0r S0n", None, true),
        (3, "L0r S0n S0n", None, false),
        (3, "L0 V0w V0w S0n", Some(Swap { learner: 4, voter: 3 }), true),
    ] {
        let found = decide(voters, text, "", |it| {
            let final_stops = Some(FinalStops { grace_period: MINUTE, voters, awaits_proof: true });
            let wish = &Wish { final_stops, ..it.wish.clone() };
            let wish = &Situation { wish, ..*it }.feasible_wish(Duration::ZERO);
            let situation = Situation { wish, ..*it };
            let last = it.seats.last().unwrap();
            (situation.next_change().map(|it| it.0), situation.holds_back(last.id, &last.tenure))
        });
        assert_eq!(found, (expected, is_last_held), "{text}");
    }
}

#[test]
fn replicas_that_never_return_are_noticed() {
    for (text, expected) in
        [("L0 V0p V0n S0- S0-", true), ("L0 V0 V0n S0-", false), ("L0 V0 V0 S0- S0-", false)]
    {
        let found = decide(3, text, "", |it| {
            let wish = &Wish { has_ordinals: false, ..it.wish.clone() };
            Situation { wish, ..*it }.has_unstated_final_stops()
        });
        assert_eq!(found, expected, "{text}");
    }
}

const MINUTE: Duration = Duration::from_secs(60);
