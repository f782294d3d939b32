//! Tests of the event formats that Knossos reads, and of their meaning.

use quorate_linear::record::{History, Json, Recorded, operations};
use quorate_linear::{CasRegister, Limits, MultiRegister, Mutex, Register, check};
use serde_json::json;

#[track_caller]
fn expect<M: Recorded>(model: &M, text: &str, linearizable: bool) {
    let history = History::read(text).expect("this is EDN");
    let operations = operations(model, &history).expect("the model knows these calls");
    let verdict = check(model, &operations, &Limits::default());
    assert_eq!(verdict.is_linearizable(), linearizable, "{verdict:?}");
}

#[test]
fn a_history_without_events_is_linearizable() {
    for text in ["", "\n", "[]", "()", "; nothing\n", "INFO  jepsen.core - ready\n"] {
        expect(&Register::<Json>::default(), text, true);
        expect(&Mutex, text, true);
    }
}

#[test]
fn a_failed_swap_proves_nothing_unless_the_model_is_strict() {
    let text = "[{:process 0, :type :invoke, :f :write, :value 3}
        {:process 0, :type :ok, :f :write, :value 3}
        {:process 7, :type :invoke, :f :cas, :value [3 3]}
        {:process 7, :type :fail, :f :cas, :value [3 3]}]";
    expect(&CasRegister::<Json>::default(), text, true);
    expect(&CasRegister::<Json>::default().strict(), text, false);
    let with_error = text.replace(":value [3 3]}]", ":value [3 3], :error :unavailable}]");
    expect(&CasRegister::<Json>::default().strict(), &with_error, true);
}

#[test]
fn a_lock_has_one_holder() {
    let event = |process: u64, kind: &str, function: &str| {
        format!("{{:type :{kind}, :f :{function}, :process {process}, :time 5}}\n")
    };
    let acquired = event(1, "invoke", "acquire") + &event(1, "ok", "acquire");
    let second = event(2, "invoke", "acquire") + &event(2, "ok", "acquire");
    let released = event(1, "invoke", "release") + &event(1, "ok", "release");
    let refused = event(2, "invoke", "acquire") + &event(2, "fail", "acquire");
    expect(&Mutex, &format!("{acquired}{refused}{released}{second}"), true);
    expect(&Mutex, &format!("{acquired}{second}{released}"), false);
    expect(&Mutex, &released, false);
    // A release with an unknown outcome may have taken effect.
    let unknown = event(1, "invoke", "release") + &event(1, "info", "release");
    expect(&Mutex, &format!("{acquired}{unknown}{second}"), true);
    expect(&Mutex, &format!("{acquired}{second}{unknown}"), false);
}

#[test]
fn a_transaction_reads_and_writes_several_registers_at_once() {
    let txn = |process: u64, called: &str, reported: &str| {
        format!(
            "{{:type :invoke, :f :txn, :value {called}, :process {process}, :time 1}}
             {{:type :ok, :f :txn, :value {reported}, :process {process}, :time 2}}"
        )
    };
    let zero = MultiRegister::new(Json(json!(0)));
    let write = txn(0, "[[:write :x 1] [:read :y nil]]", "[[:write :x 1] [:read :y 0]]");
    let read = |x: u64, y: u64| {
        let reported = format!("[[:r :x {x}] [:r :y {y}]]");
        txn(1, "[[:r :x nil] [:r :y nil]]", &reported)
    };
    expect(&zero, &format!("[{write} {}]", read(1, 0)), true);
    expect(&zero, &format!("[{write} {}]", read(0, 0)), false);
    expect(&zero, &format!("[{write} {}]", read(1, 1)), false);
    // A transaction reads its own writes.
    let own = |found: u64| {
        let reported = format!("[[:w :x 5] [:r :x {found}]]");
        txn(2, "[[:w :x 5] [:r :x nil]]", &reported)
    };
    expect(&zero, &own(5), true);
    expect(&zero, &own(0), false);
    // By default the initial value of registers is null.
    expect(&MultiRegister::<Json>::default(), &write, false);
}
