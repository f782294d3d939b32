use quorate_types::Instant as VirtualTime;

use super::*;
use crate::violation::Violation;

fn failure(checker: &'static str, detail: &str, at: VirtualTime) -> Box<Failure> {
    let violation = Violation::new(checker, detail);
    Box::new(Failure { seed: 1, violation, at, lines: Vec::new(), timeline: None })
}

#[test]
fn panics_are_compared_by_their_text_without_numbers() {
    let of = |detail| failure("panic", detail, VirtualTime::ZERO);
    assert!(is_same(&of("index 7 of 3"), &of("index 12 of 3")));
    assert!(!is_same(&of("index 7"), &of("no index")));
    let of = |detail| failure("one-vote", detail, VirtualTime::ZERO);
    assert!(is_same(&of("a"), &of("b")));
}
