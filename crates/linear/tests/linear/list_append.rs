//! Each anomaly of transactions on lists, and the verdicts beside those of a search.

use quorate_linear::list_append::{
    AnomalyKind, Isolation, ListOp, ListOutcome, Transaction, check,
};
use quorate_linear::{Limits, Model, Operation, Step};

use crate::random::Random;

/// Reads transactions like `1+5 2=5,6`, which appends 5 to list 1 and finds list 2. They run one
/// after the other. `!` aborts one, and `?` leaves its outcome unknown.
fn history(text: &str) -> Vec<Transaction> {
    let number = |text: &str| text.parse::<u64>().expect("a number");
    let transaction = |(time, text): (u64, &str)| {
        let mut ops = Vec::new();
        let mut lists = Vec::new();
        for word in text.split_whitespace() {
            if let Some((key, value)) = word.split_once('+') {
                ops.push(ListOp::Append { key: number(key), value: number(value) });
            } else if let Some((key, list)) = word.split_once('=') {
                ops.push(ListOp::Read { key: number(key) });
                lists.push(list.split_terminator(',').map(number).collect());
            }
        }
        let call = Operation::called(time, time, ops);
        match text.chars().last() {
            Some('?') => call,
            Some('!') => call.returned(time, ListOutcome::Aborted),
            _ => call.returned(time, ListOutcome::Committed(lists)),
        }
    };
    (0..).zip(text.split(';')).map(transaction).collect()
}

#[test]
fn each_anomaly_has_its_kind_and_its_lowest_level() {
    let levels = [Isolation::ReadCommitted, Isolation::Serializable, Isolation::StrictSerializable];
    for (text, kind, lowest) in [
        ("1+1; 1+1", AnomalyKind::InvalidHistory, 0),
        ("1=9", AnomalyKind::InvalidList, 0),
        ("1+1; 1=1,1", AnomalyKind::InvalidList, 0),
        ("1+1 1=", AnomalyKind::Internal, 0),
        ("1=1 1+1", AnomalyKind::Internal, 0),
        ("1+1; 1+2; 1=1; 1=2", AnomalyKind::IncompatibleOrder, 0),
        ("1+1 2+1; 1+2 2+2; 1=1,2 2=2,1", AnomalyKind::G0, 0),
        ("1+1 !; 1=1", AnomalyKind::G1a, 0),
        ("1+1 1+2; 1=1", AnomalyKind::G1b, 0),
        ("1+1 2=2; 2+2 1=1", AnomalyKind::G1c, 0),
        ("1+1 2+1 ?; 1=1 2=", AnomalyKind::GSingle, 1),
        ("1= 1+1; 1= 1+2; 1=1,2", AnomalyKind::GSingle, 1),
        ("1= 2+1; 2= 1+1", AnomalyKind::G2, 1),
        ("1+1; 1=", AnomalyKind::RealTime, 2),
    ] {
        for (index, level) in levels.into_iter().enumerate() {
            let found = check(&history(text), level).err().map(|anomaly| anomaly.kind);
            assert_eq!(found, (index >= lowest).then_some(kind), "{text} at {level:?}");
        }
    }
}

#[test]
fn a_cycle_is_explained_without_the_transactions_that_only_ran_meanwhile() {
    let anomaly = check(&history("1+7; 2+1; 2+2; 1="), Isolation::StrictSerializable).unwrap_err();
    let expected = "RealTime: each of these transactions must come before the next one.
T3 < T0, because it read list 1 without the 7 of T0
T0 < T3, because it ended before T3 began
T3: process 3, [read 1] -> committed []
T0: process 0, [append 7 to 1] -> committed";
    assert_eq!(anomaly.to_string(), expected);
}

#[test]
fn a_long_valid_history_passes() {
    let text: Vec<String> = (0..50_000).map(|key| format!("{key}= {key}+1; {key}=1")).collect();
    assert_eq!(check(&history(&text.join(";")), Isolation::StrictSerializable), Ok(()));
}

type Lists = [Vec<u64>; 2];

struct ListsModel;

fn apply(lists: &mut Lists, ops: &[ListOp]) -> ListOutcome {
    let mut found = Vec::new();
    for op in ops {
        match *op {
            ListOp::Append { key, value } => lists[key as usize].push(value),
            ListOp::Read { key } => found.push(lists[key as usize].clone()),
        }
    }
    ListOutcome::Committed(found)
}

impl Model for ListsModel {
    type Input = Vec<ListOp>;
    type Output = ListOutcome;
    type State = Lists;

    fn init(&self) -> Lists {
        Lists::default()
    }

    fn step(&self, lists: &Lists, ops: &Vec<ListOp>, outcome: Option<&ListOutcome>) -> Step<Lists> {
        let mut next = lists.clone();
        match (apply(&mut next, ops), outcome) {
            (_, Some(ListOutcome::Aborted)) => Step::Same,
            (own, Some(outcome)) if own != *outcome => Step::Refused,
            _ => Step::To(next),
        }
    }
}

/// Returns a history of a store that sometimes reads old lists, loses writes, or lies.
fn faulty_history(random: &mut Random) -> Vec<Transaction> {
    let mut states = vec![Lists::default()];
    let transaction = |time: u64| {
        let count = random.between(1, 3);
        let op = |step: u64| match random.below(4) {
            key @ ..2 => ListOp::Read { key },
            key => ListOp::Append { key: key - 2, value: time * 10 + step },
        };
        let ops: Vec<ListOp> = (0..count).map(op).collect();
        let mut version = |ppm| match random.chance(ppm) {
            true => states[random.index(states.len())].clone(),
            false => states[states.len() - 1].clone(),
        };
        let outcome = apply(&mut [version(200_000)[0].clone(), version(200_000)[1].clone()], &ops);
        let mut next = version(50_000);
        apply(&mut next, &ops);
        states.push(next);
        let call = Operation::called(time, time - random.below(4), ops);
        match random.below(20) {
            0 => call.returned(time, ListOutcome::Aborted),
            1..4 => call,
            _ => call.returned(time + random.below(3), outcome),
        }
    };
    (4..10).map(transaction).collect()
}

#[test]
fn verdicts_equal_those_of_a_search_for_an_order() {
    let mut counts = [0; 2];
    for seed in 0..10_000 {
        let history = faulty_history(&mut Random::new(seed, 0));
        let verdict = check(&history, Isolation::StrictSerializable);
        let searched = quorate_linear::check(&ListsModel, &history, &Limits::default());
        assert_eq!(verdict.is_ok(), searched.is_linearizable(), "{verdict:?} for {history:?}");
        counts[usize::from(verdict.is_ok())] += 1;
    }
    assert!(counts.iter().all(|count| *count > 2_000), "{counts:?}");
}
