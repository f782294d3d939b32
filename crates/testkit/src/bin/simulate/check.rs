//! `simulate check`: checks whether a recorded history is linearizable.

use std::io;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use quorate_testkit::linear::{
    CasRegister, Counterexample, Exhausted, KeyValue, Limits, MultiRegister, Mutex, Register,
    Verdict, check,
};
use quorate_testkit::record::{History, Json, Operations, Recorded, operations};

use crate::arguments::{self, ArgList};
use crate::say;

struct CheckArgs {
    file: String,
    model: ObjectKind,
    /// Initial value of registers.
    initial: Json,
    strict_cas: bool,
    time: Option<Duration>,
    memory_mib: usize,
}

/// Kind of object that the history belongs to.
#[derive(Clone, Copy)]
enum ObjectKind {
    Register,
    CasRegister,
    KeyValue,
    Mutex,
    MultiRegister,
}

/// Runs the command. The exit status is 0 if the history is linearizable, 1 if it is not, and 2 if
/// the search reached no verdict.
pub(crate) fn main(words: ArgList) -> Result<io::Result<ExitCode>, String> {
    let request = parse(words)?;
    let history = match read(&request.file) {
        Ok(history) => history,
        Err(problem) => return Ok(unreadable(&request.file, &problem)),
    };
    let initial = request.initial.clone();
    Ok(match request.model {
        ObjectKind::Register => verify(&Register::new(initial), &history, &request),
        ObjectKind::CasRegister if request.strict_cas => {
            verify(&CasRegister::new(initial).strict(), &history, &request)
        }
        ObjectKind::CasRegister => verify(&CasRegister::new(initial), &history, &request),
        ObjectKind::KeyValue => verify(&KeyValue, &history, &request),
        ObjectKind::Mutex => verify(&Mutex, &history, &request),
        ObjectKind::MultiRegister => verify(&MultiRegister::new(initial), &history, &request),
    })
}

fn parse(mut words: ArgList) -> Result<CheckArgs, String> {
    let mut file = None;
    let mut model = None;
    let mut time = None;
    let mut memory_mib = MEMORY_MIB;
    let mut initial = Json::default();
    let mut strict_cas = false;
    while let Some(word) = words.next() {
        match word.as_str() {
            "--model" => model = Some(words.parse(&word, object)?),
            "--initial" => initial = words.parse(&word, value)?,
            "--strict-cas" => strict_cas = true,
            "--seconds" => time = Some(words.parse(&word, arguments::time)?),
            "--memory" => memory_mib = words.parse(&word, arguments::positive)?,
            _ if word.starts_with("--") || file.is_some() => {
                return Err(format!("{word} is unknown"));
            }
            _ => file = Some(word),
        }
    }
    let file = file.ok_or("the file with the history is missing")?;
    let model = model.ok_or("--model is missing")?;
    Ok(CheckArgs { file, model, initial, strict_cas, time, memory_mib })
}

fn value(text: &str) -> Option<Json> {
    serde_json::from_str(text).ok().map(Json)
}

fn object(name: &str) -> Option<ObjectKind> {
    match name {
        "register" => Some(ObjectKind::Register),
        "cas-register" => Some(ObjectKind::CasRegister),
        "kv" => Some(ObjectKind::KeyValue),
        "mutex" => Some(ObjectKind::Mutex),
        "multi-register" => Some(ObjectKind::MultiRegister),
        _ => None,
    }
}

fn read(file: &str) -> Result<History, String> {
    let text = std::fs::read_to_string(file).map_err(|error| error.to_string())?;
    History::read(&text).map_err(|error| error.to_string())
}

fn unreadable(file: &str, problem: &str) -> io::Result<ExitCode> {
    say(&format!("{file}: {problem}"))?;
    Ok(ExitCode::from(UNKNOWN))
}

fn verify<M: Recorded>(model: &M, history: &History, request: &CheckArgs) -> io::Result<ExitCode> {
    let operations = match operations(model, history) {
        Ok(operations) => operations,
        Err(error) => return unreadable(&request.file, &error.to_string()),
    };
    let begun = Instant::now();
    let mut limits = Limits::default().with_memory(request.memory_mib.saturating_mul(BYTES_OF_MIB));
    limits.time = request.time;
    match check(model, &operations, &limits) {
        Verdict::Linearizable(parts) => {
            let count = operations.len();
            let seconds = begun.elapsed().as_secs_f64();
            let keys = parts.len();
            say(&format!("linearizable: {count} operations, {keys} objects, {seconds:.3} s"))?;
            Ok(ExitCode::SUCCESS)
        }
        Verdict::NotLinearizable(found) => {
            say(&in_words(&found, model, history, &operations))?;
            Ok(ExitCode::FAILURE)
        }
        Verdict::Unknown(exhausted) => {
            say(&format!("unknown: {}", reason(exhausted)))?;
            Ok(ExitCode::from(UNKNOWN))
        }
    }
}

fn in_words<M: Recorded>(
    found: &Counterexample,
    model: &M,
    history: &History,
    operations: &Operations<M>,
) -> String {
    let culprit = &operations[found.culprit];
    // The times of operations are the positions of their events in the history.
    let line = |position: u64| {
        usize::try_from(position)
            .ok()
            .and_then(|position| history.line(position))
            .unwrap_or_default()
    };
    let called = line(culprit.call_time());
    let returned = culprit.return_time().map_or(called, line);
    format!(
        "not linearizable: the call at line {called}, completed at line {returned}\n{}",
        found.explain(model, operations)
    )
}

fn reason(exhausted: Exhausted) -> &'static str {
    match exhausted {
        Exhausted::Time => "the time limit was reached; raise it with --seconds",
        Exhausted::Memory => "the memory limit was reached; raise it with --memory",
        _ => "the search was abandoned",
    }
}

/// Memory that a search may take unless the command line sets another limit.
const MEMORY_MIB: usize = 1_024;

const BYTES_OF_MIB: usize = 1 << 20;

/// Exit status if there is no verdict.
const UNKNOWN: u8 = 2;
