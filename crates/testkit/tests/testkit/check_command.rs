//! Tests of `simulate check` with valid, invalid and broken files.

use std::process::Command;

use quorate_testkit::record::History;

/// Runs the command on a file with this text; returns its exit status and its output.
fn check(text: &str, arguments: &[&str]) -> (i32, String) {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let file = folder.path().join("history");
    std::fs::write(&file, text).expect("the folder can be written to");
    let output = Command::new(env!("CARGO_BIN_EXE_simulate"))
        .arg("check")
        .arg(&file)
        .args(arguments)
        .output()
        .expect("the command runs");
    // Verdicts are written to standard output, problems to standard error.
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8(said).expect("it says text");
    (output.status.code().expect("it ends by itself"), said)
}

const BAD: &str = "\
INFO  jepsen.util - 0\t:invoke\t:write\t1
INFO  jepsen.util - 0\t:ok\t:write\t1
INFO  jepsen.util - 1\t:invoke\t:write\t2

INFO  jepsen.util - 2\t:invoke\t:read\tnil
INFO  jepsen.util - 2\t:ok\t:read\t3
INFO  jepsen.util - 1\t:ok\t:write\t2
";

#[test]
fn a_valid_history_exits_with_zero_in_every_format() {
    let history = History::read(&BAD.replace("\t3", "\t2")).expect("this is a log");
    for text in [history.to_log(), history.to_edn(), history.to_json_lines()] {
        for model in ["register", "cas-register"] {
            let (status, said) = check(&text, &["--model", model]);
            assert_eq!(status, 0, "{said}");
            assert!(said.starts_with("linearizable: 3 operations, 1 objects"), "{said}");
        }
    }
}

#[test]
fn every_model_can_be_selected() {
    let event = |kind: &str, rest: &str| format!("{{:process 0 :type :{kind} {rest}}}\n");
    let call = |asked: &str, reported: &str| event("invoke", asked) + &event("ok", reported);
    let lock = call(":f :acquire", ":f :acquire");
    assert_eq!(check(&lock, &["--model", "mutex"]).0, 0);
    assert_eq!(check(&lock.repeat(2), &["--model", "mutex"]).0, 1);
    let txn = call(":f :txn :value [[:r :x nil]]", ":f :txn :value [[:r :x 0]]");
    assert_eq!(check(&txn, &["--model", "multi-register"]).0, 1);
    assert_eq!(check(&txn, &["--model", "multi-register", "--initial", "0"]).0, 0);
    let cas = event("invoke", ":f :cas :value [0 1]") + &event("fail", ":f :cas :value [0 1]");
    let words = ["--model", "cas-register", "--initial", "0", "--strict-cas"];
    assert_eq!(check(&cas, &words[..4]).0, 0);
    assert_eq!(check(&cas, &words).0, 1);
    let (status, said) = check("[]", &["--model", "mutex"]);
    assert_eq!(status, 0);
    assert!(said.starts_with("linearizable: 0 operations, 0 objects"), "{said}");
}

#[test]
fn an_invalid_history_exits_with_one_and_a_reason() {
    let (status, said) = check(BAD, &["--model", "register"]);
    assert_eq!(status, 1, "{said}");
    let expected = "\
not linearizable: the call at line 5, completed at line 6
1 of 3 completed operations have a valid order.
This one cannot follow them:
    process 2, from 3 to 4: read -> 3
The object could then only be in
    1 or 2
The last operations of the order are
    process 0, from 0 to 1: write 1
Also in flight were
    process 1, from 2 to 5: write 2
";
    assert_eq!(said, expected);
}

#[test]
fn the_key_of_an_invalid_history_is_reported() {
    let text = "\
{:process 0, :type :invoke, :f :put, :key \"a\", :value \"1\"}
{:process 0, :type :ok, :f :put, :key \"a\", :value \"1\"}
{:process 1, :type :invoke, :f :get, :key \"b\", :value nil}
{:process 1, :type :ok, :f :get, :key \"b\", :value \"1\"}
";
    let (status, said) = check(text, &["--model", "kv"]);
    assert_eq!(status, 1, "{said}");
    assert!(said.contains("of key \"b\""), "{said}");
    assert!(said.contains("process 1, from 2 to 3: get -> \"1\""), "{said}");
    assert!(said.lines().count() <= 16, "{said}");
}

#[test]
fn an_unknown_verdict_exits_with_two() {
    // Concurrent appends, a put that may take effect at any time, and a value that none of them
    // wrote.
    let mut text = "{:process 0 :type :invoke :f :put :value \"\"}".to_owned();
    for process in 1..=24 {
        let append =
            format!("{{:process {process} :type :invoke :f :append :value \"{process}\"}}");
        text.push_str(&append);
    }
    text.push_str("{:process 99 :type :invoke :f :get :value nil}");
    text.push_str("{:process 99 :type :ok :f :get :value \"?\"}");
    let (status, said) = check(&text, &["--model", "kv", "--memory", "1"]);
    assert_eq!(status, 2, "{said}");
    assert_eq!(said, "unknown: the memory limit was reached; raise it with --memory\n");
}

#[test]
fn broken_files_and_arguments_exit_with_two() {
    let (status, said) = check("INFO  jepsen.util - 0\t:ok\t:read\t1\n", &["--model", "register"]);
    assert_eq!(status, 2);
    let expected = "history: line 1: process 0 has no call that could end with `ok`\n";
    assert!(said.ends_with(expected), "{said}");
    let (status, said) = check("no history\n", &["--model", "register"]);
    assert_eq!(status, 2);
    assert!(said.contains("line 1: expected JSON lines, EDN"), "{said}");
    for (arguments, expected) in [
        (&["--model", "queue"][..], "--model cannot be queue"),
        (&[][..], "--model is missing"),
        (&["--model", "kv", "another"][..], "another is unknown"),
        (&["--model", "kv", "--memory", "0"][..], "--memory cannot be 0"),
        (&["--model", "kv", "--initial", "x"][..], "--initial cannot be x"),
    ] {
        let (status, said) = check(BAD, arguments);
        assert_eq!(status, 2, "{said}");
        assert!(said.starts_with(expected), "{said}");
    }
}

#[test]
fn a_missing_file_exits_with_two() {
    let output = Command::new(env!("CARGO_BIN_EXE_simulate"))
        .args(["check", "no-such-file", "--model", "kv"])
        .output()
        .expect("the command runs");
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stdout).starts_with("no-such-file: "));
}

#[test]
fn columns_of_a_log_may_be_separated_by_spaces() {
    let spaces = BAD.replace('\t', " ");
    assert_eq!(check(&spaces, &["--model", "register"]), check(BAD, &["--model", "register"]));
    let good = spaces.replace(":ok :read 3", ":ok :read 2");
    let (status, said) = check(&good, &["--model", "register"]);
    assert_eq!(status, 0, "{said}");
}
