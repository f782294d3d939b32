//! The cases that are run with every subject, and their order.

use std::collections::HashMap;

use quorate_benches::error::Outcome;
use quorate_benches::folder::data_folder;
use quorate_benches::servers::member_program;
use quorate_etcd_tests::etcd::{HOW_TO_GET, binaries};

use crate::caller::Read;
use crate::load::{self, Load, LoadResult, VALUE_SIZE, Work};
use crate::options::Options;
use crate::references::References;
use crate::report::{Report, Row};
use crate::subject::{Kind, Programs, Subject};
use crate::{peers, watches};

/// The measurements with one name.
struct Case {
    name: &'static str,
    /// Numbers of callers, measured one after the other.
    callers: &'static [usize],
    asks: Asks,
}

#[derive(Clone, Copy)]
enum Asks {
    For(Work),
    /// At half of the rate that was reached with [`MANY`] callers.
    AtHalfRate,
    /// With this number of watchers, while the callers put.
    ToWatch(usize),
}

const fn case(name: &'static str, callers: &'static [usize], work: Work) -> Case {
    Case { name, callers, asks: Asks::For(work) }
}

const fn watch(name: &'static str, writers: &'static [usize], watchers: usize) -> Case {
    Case { name, callers: writers, asks: Asks::ToWatch(watchers) }
}

const CASES: &[Case] = &[
    case(PUT, &[1, 64, MANY, 1_024], Work::Put(VALUE_SIZE)),
    Case { name: "put at half of the rate", callers: &[64], asks: Asks::AtHalfRate },
    case(GET, &[1, 64, MANY], Work::Get(Read::Majority)),
    case("get by the leader's clock", &[64], Work::Get(Read::Leader)),
    case("get from the member alone", &[64], Work::Get(Read::Member)),
    case("range of 1,000", &[16], Work::Range),
    case("compare and put", &[64], Work::Transact),
    case("nine gets and a put", &[64], Work::Mix),
    case("grant a lease", &[64], Work::Grant),
    case("renew a lease", &[64], Work::KeepAlive),
    case("lock and unlock", &[1, 4], Work::Lock),
    watch("events, 1 watcher", &[16], 1),
    watch("events, 100 watchers", &[1, 16], 100),
    watch("events, 10,000 watchers", &[16], 10_000),
    // Later cases would read its long values.
    case("put of 4 KiB", &[64], Work::Put(4 << 10)),
];

const PUT: &str = "put";
const GET: &str = "get";

/// Enough callers to keep every subject busy.
const MANY: usize = 256;

/// Runs all selected cases and prints the results.
pub(crate) fn run(options: &Options) -> Outcome {
    let programs = programs()?;
    let folder = data_folder(&options.data)?;
    let mut report = Report::new(options.json.as_deref())?;
    report.references("before", &References::measure(folder.path())?)?;
    for members in options.members.iter().copied() {
        let kinds = Kind::of(members).iter().filter(|kind| is_selected(kind.name(), &options.who));
        // All subjects run at the same time and are measured in turns, so that other load of the
        // machine affects them equally.
        let mut subjects = Vec::new();
        for kind in kinds {
            subjects.extend(Subject::start(*kind, members, &programs, folder.path())?);
        }
        subjects.iter().try_for_each(load::fill)?;
        report.head(members)?;
        let mut rates = HashMap::new();
        for case in CASES.iter().filter(|case| is_selected(case.name, &options.only)) {
            let is_wanted =
                |it: &&usize| options.callers.is_empty() || options.callers.contains(it);
            for callers in case.callers.iter().filter(is_wanted) {
                let mut rows = Vec::new();
                for subject in subjects.iter().filter(|subject| is_for(case, subject)) {
                    let measured = measure(case, *callers, subject, options, &mut rates)?;
                    subject.stay_within_quota()?;
                    rows.push(Row { name: subject.kind.name(), measured });
                }
                rows.extend(measure_peers(case, members, *callers, options));
                report.case(members, case.name, *callers, &rows)?;
            }
        }
    }
    report.references("after", &References::measure(folder.path())?)
}

/// Returns whether a name has one of the texts that `|` separates. `$` stands for its end.
fn is_selected(name: &str, texts: &str) -> bool {
    texts.split('|').any(|text| format!("{name}$").contains(text))
}

/// Returns whether a subject supports a case.
fn is_for(case: &Case, subject: &Subject) -> bool {
    let is_basic = [PUT, GET].contains(&case.name);
    match subject.kind {
        Kind::Floor => matches!(case.asks, Asks::For(Work::Put(_)) | Asks::AtHalfRate),
        Kind::Checkpoint => is_basic || matches!(case.asks, Asks::For(Work::Range)),
        Kind::SharedEtcd => is_basic,
        _ => !matches!(case.asks, Asks::For(Work::Get(Read::Leader))) || subject.is_native(),
    }
}

fn measure(
    case: &Case,
    callers: usize,
    subject: &Subject,
    options: &Options,
    rates: &mut HashMap<&'static str, f64>,
) -> Outcome<LoadResult> {
    let load = Load { callers, rate: None, time: options.time };
    let most = Load { callers: MANY, ..load };
    match case.asks {
        Asks::ToWatch(watchers) => watches::run(subject, watchers, callers, options.time),
        Asks::For(work) => {
            let measured = load::run(subject, work, load)?;
            if case.name == PUT && callers == MANY {
                rates.insert(subject.kind.name(), measured.rate);
            }
            Ok(measured)
        }
        Asks::AtHalfRate => {
            let work = Work::Put(VALUE_SIZE);
            let rate = match rates.get(subject.kind.name()) {
                Some(rate) => *rate,
                None => load::run(subject, work, most)?.rate,
            };
            load::run(subject, work, Load { rate: Some(rate / 2.0), ..load })
        }
    }
}

/// Measures a case with other embedded stores, if they support it. Prints why one has no result.
fn measure_peers(case: &Case, members: u32, callers: usize, options: &Options) -> Vec<Row> {
    let Some(program) = options.peers.as_ref().filter(|_| [PUT, GET].contains(&case.name)) else {
        return Vec::new();
    };
    let load = Load { callers, rate: None, time: options.time };
    let measure = |name| {
        let measured = peers::run(program, (name, members), (case.name, load), &options.data);
        let measured = measured.inspect_err(|error| eprintln!("no result of {name}: {error}"));
        Some(Row { name, measured: measured.ok()? })
    };
    peers::NAMES.into_iter().filter_map(measure).collect()
}

/// Returns the programs that exist; for a missing one, prints how to get it.
fn programs() -> Outcome<Programs> {
    let member = member_program().inspect_err(|cause| eprintln!("no gateway: {cause}")).ok();
    let etcd = binaries()?.pop();
    match &etcd {
        Some(etcd) => eprintln!("etcd {}", etcd.version),
        None => eprintln!("no etcd: {HOW_TO_GET}"),
    }
    Ok(Programs { member, etcd: etcd.map(|etcd| etcd.path) })
}
