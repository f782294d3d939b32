//! A timeline as a few lines of text.

use super::{CallSpan, MarkKind, Outcome, StateKind, Timeline, seconds, words};

/// The most lines of a text, and the most columns of a line.
#[derive(Clone, Copy)]
pub(super) struct TextSize {
    pub(super) lines: usize,
    pub(super) columns: usize,
}

pub(super) const SUMMARY: TextSize = TextSize { lines: 30, columns: 140 };

/// The related events come on top of these lines.
#[cfg(feature = "tokio")]
pub(super) const REPORT: TextSize = TextSize { lines: 30, columns: 360 };

/// Largest number of lines for the details of the violation.
const FOUND_LINES_MAX: usize = 4;

/// The weight of an event that is related to the violation, above that of any fault.
const RELATED_WEIGHT: u64 = 2_000;

/// Largest number of other calls and log lines beside such events.
const UNRELATED_MAX: usize = 2;

/// Indentation of continued lines.
const INDENT: usize = 24;

/// A possible line, and its importance.
struct RankedLine {
    at: u64,
    weight: u64,
    who: String,
    text: String,
}

/// Returns the text: a head, the most important entries ordered by time, and the violation.
pub(super) fn render(timeline: &Timeline, size: TextSize) -> String {
    // The lines of a service are shortened as a whole.
    let is_of_service = !timeline.names.is_empty();
    let mut entries = entries(timeline, if is_of_service { keep_whole } else { words::cut });
    let all = entries.len();
    let violation = violation(timeline);
    weigh_by_distance(timeline, &mut entries);
    let mut entries = Vec::from_iter(entries.into_iter().enumerate());
    // Of entries with equal weights, the latest are kept.
    entries.sort_by_key(|(_, entry)| std::cmp::Reverse((entry.weight, entry.at)));
    if !timeline.related.is_empty() {
        entries.truncate(entries.partition_point(|(_, entry)| entry.weight > 100) + UNRELATED_MAX);
    }
    entries.truncate(size.lines - HEAD_LINES - violation.len());
    entries.sort_by_key(|(position, entry)| (entry.at, *position));
    let mut lines = head(timeline, entries.len(), all).to_vec();
    for (_, mut entry) in entries {
        if is_of_service {
            let text = std::mem::take(&mut entry.text);
            let room = size.columns.saturating_sub(entry.render().chars().count());
            entry.text = words::cut_around(&text, &timeline.focus, room);
        }
        lines.push(entry.render());
    }
    lines.extend(violation);
    lines.iter().map(|line| words::cut_line(line, size.columns) + "\n").collect()
}

fn keep_whole(text: &str, _: usize) -> String {
    text.to_owned()
}

pub(super) fn render_all(timeline: &Timeline) -> String {
    let mut entries = entries(timeline, keep_whole);
    entries.sort_by_key(|entry| entry.at);
    entries.iter().map(RankedLine::render).chain(violation(timeline)).map(|it| it + "\n").collect()
}

impl RankedLine {
    fn render(&self) -> String {
        let text = self.text.replace(char::is_control, " ");
        format!("{:>11}  {:<9}  {text}", seconds(self.at), self.who)
    }
}

/// Shortens a text to a length.
type Shortener = fn(&str, usize) -> String;

/// Number of lines before the entries.
const HEAD_LINES: usize = 2;

fn head(timeline: &Timeline, shown: usize, all: usize) -> [String; HEAD_LINES] {
    let Timeline { seed, members, end, .. } = timeline;
    let checker = timeline.violation.as_ref().map_or("none", |broken| &broken.checker);
    let count = |outcome| timeline.calls.iter().filter(|call| call.outcome == outcome).count();
    let unit = if timeline.names.is_empty() { "members" } else { "machines" };
    let of_store = timeline.store_calls;
    let done = count(Outcome::Done) + of_store.done;
    let failed = count(Outcome::Failed) + of_store.failed;
    let unknown = count(Outcome::Unknown) + count(Outcome::Open) + of_store.unknown;
    [
        format!(
            "seed {seed}, {unit} {members}, virtual time {} s, violation: {checker}",
            seconds(*end)
        ),
        format!(
            "faults {}, calls {} ({done} done, {failed} failed, {unknown} unknown), \
             events shown {shown} of {all}",
            timeline.faults.len(),
            done + failed + unknown,
        ),
    ]
}

fn entries(timeline: &Timeline, cut: Shortener) -> Vec<RankedLine> {
    let mut entries = Vec::new();
    let member = |member: u64| timeline.name_of(member);
    for fault in &timeline.faults {
        if timeline.cuts.iter().any(|cut| cut.from == fault.from) {
            continue;
        }
        let text = fault.text.clone();
        entries.push(RankedLine { at: fault.from, weight: 600, who: "fault".to_owned(), text });
    }
    for cut in &timeline.cuts {
        let verb = if cut.hold { "held back" } else { "cut" };
        let lasting = words::duration(cut.to.saturating_sub(cut.from));
        let text = format!("{verb} {} for {lasting}", cut.text);
        entries.push(RankedLine { at: cut.from, weight: 590, who: "network".to_owned(), text });
    }
    for state in &timeline.states {
        let (weight, text) = match state.kind {
            StateKind::Leader => (550, format!("leads in term {}", state.term)),
            _ if !timeline.names.is_empty() => continue,
            StateKind::Candidate => (200, format!("requests votes in term {}", state.term)),
            StateKind::Follower if state.term > 0 => {
                (60, format!("follows in term {}", state.term))
            }
            // Faults and marks cover the other states.
            _ => continue,
        };
        entries.push(RankedLine { at: state.from, weight, who: member(state.member), text });
    }
    for mark in &timeline.marks {
        if timeline.names.is_empty() && timeline.faults.iter().any(|fault| fault.from == mark.at) {
            continue;
        }
        let weight = match mark.kind {
            MarkKind::Crashed | MarkKind::Stopped => 500,
            MarkKind::Snapshot => 480,
            MarkKind::Opened => 350,
            MarkKind::Vote => 180,
            MarkKind::Compaction => 90,
        };
        let who = member(mark.member);
        let text = mark.text.clone();
        entries.push(RankedLine { at: mark.at, weight, who, text });
    }
    if let Some(at) = timeline.healed {
        let text = match timeline.names.is_empty() {
            true => "faults have ended: a quorum is healed, then all members".to_owned(),
            false => "the faults have ended, and the clients may end".to_owned(),
        };
        entries.push(RankedLine { at, weight: 400, who: "cluster".to_owned(), text });
    }
    entries.extend(calls_and_logs(timeline, cut));
    entries
}

fn calls_and_logs(timeline: &Timeline, cut: Shortener) -> Vec<RankedLine> {
    let mut entries = Vec::from_iter(timeline.calls.iter().map(|it| call_entry(it, timeline, cut)));
    for line in &timeline.logs {
        // The events of the service say more about its bug than those of its member.
        let is_warning = line.text.starts_with("WARN") || line.text.starts_with("ERROR");
        let weight = (if line.is_of_member() || line.is_of_store() { 5 } else { 35 })
            << u8::from(is_warning);
        let text = line.text.clone();
        entries.push(RankedLine { at: line.at, weight, who: timeline.name_of(line.member), text });
    }
    for (position, entry) in entries.iter_mut().enumerate() {
        if timeline.related.contains(&position) {
            entry.weight += RELATED_WEIGHT;
        } else if !timeline.related.is_empty() && entry.weight < RELATED_WEIGHT {
            entry.weight /= 10;
        }
    }
    entries
}

fn call_entry(call: &CallSpan, timeline: &Timeline, cut: Shortener) -> RankedLine {
    let weight = match call.outcome {
        _ if call.involved => 10_000,
        _ if call.probe => 1,
        // The bug of a service often begins with a call that a fault has interrupted.
        Outcome::Unknown if !timeline.names.is_empty() => 100,
        Outcome::Unknown | Outcome::Open => 40,
        Outcome::Done => 30,
        Outcome::Failed => 20,
    };
    let ended = match call.to {
        Some(to) => {
            let waited = words::duration(to.saturating_sub(call.from));
            format!("{} ({waited})", cut(&call.result, 70))
        }
        None => "no response until the end".to_owned(),
    };
    let text = format!("{} -> {ended}", cut(&call.request, 50));
    RankedLine { at: call.from, weight, who: timeline.name_of(call.member), text }
}

/// Adds weight to entries shortly before the violation, which explain more than earlier ones.
fn weigh_by_distance(timeline: &Timeline, entries: &mut [RankedLine]) {
    let Some(violated) = timeline.violated_at() else { return };
    let near = NEAR_NANOS.max(timeline.end / 40);
    for entry in entries {
        let distance = violated.abs_diff(entry.at);
        entry.weight += entry.weight.min(100) * 5 * near / (near + distance);
    }
}

/// Returns the lines that describe the violation and its details.
fn violation(timeline: &Timeline) -> Vec<String> {
    let Some(broken) = &timeline.violation else { return Vec::new() };
    // The headline of a test's own check already contains this text.
    let detail = broken.detail.strip_prefix(&broken.headline).unwrap_or(&broken.detail);
    let found = format!("{}: {detail}", broken.checker);
    let found = words::wrap(&found, SUMMARY.columns - INDENT, FOUND_LINES_MAX);
    let mut lines = vec![format!("{:>11}  VIOLATION  {}", seconds(broken.at), broken.headline)];
    lines.extend(found.iter().map(|line| format!("{:INDENT$}{line}", "")));
    lines
}

/// Distance in time from the violation at which an entry gets half of the largest additional
/// weight; it is longer in long runs.
const NEAR_NANOS: u64 = 200_000_000;

#[cfg(test)]
mod tests {
    use super::super::{Broken, FaultSpan};
    use super::*;

    fn call(from: u64, involved: bool) -> CallSpan {
        CallSpan {
            member: 2,
            from,
            to: Some(from + 2_000_000),
            outcome: Outcome::Done,
            request: format!("put key {from}"),
            result: "put revision 3".to_owned(),
            involved,
            probe: false,
        }
    }

    fn timeline(calls: u64) -> Timeline {
        let fault = |from| FaultSpan { from, to: None, text: "crash all".to_owned() };
        Timeline {
            seed: 7,
            members: 3,
            end: 9_000_000_000,
            calls: (0..calls).map(|at| call(at * 1_000_000, at == 0)).collect(),
            faults: vec![fault(1_000), fault(5_000_000_000)],
            violation: Some(Broken {
                at: 8_000_000_000,
                headline: "Two members led in one term.".to_owned(),
                checker: "one-leader".to_owned(),
                detail: "two of them\n".repeat(200),
            }),
            ..Timeline::default()
        }
    }

    #[test]
    fn a_long_run_is_cut_to_its_most_important_events() {
        let text = timeline(1_000).to_text();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), SUMMARY.lines);
        assert!(lines.iter().all(|line| line.chars().count() <= SUMMARY.columns));
        let head = "seed 7, members 3, virtual time 9.000000 s, violation: one-leader";
        assert_eq!(lines[0], head);
        assert!(lines[1].ends_with("events shown 23 of 1002"), "{}", lines[1]);
        // The call that the violation is about, and both faults.
        assert_eq!(lines[2], "   0.000000  member 2   put key 0 -> put revision 3 (2.00 ms)");
        assert_eq!(text.matches("crash all").count(), 2);
        assert_eq!(lines[25], "   8.000000  VIOLATION  Two members led in one term.");
        assert!(lines[26].starts_with("                        one-leader: two of them two"));
        assert!(lines[29].ends_with('…'));
    }

    #[test]
    fn the_text_of_a_failed_check_is_shown_once() {
        let headline = "a job was lost".to_owned();
        let checker = "user-check".to_owned();
        let detail = format!("{headline}\nnumber 7");
        let broken = Broken { at: 0, headline, checker, detail };
        let text = Timeline { violation: Some(broken), ..Timeline::default() }.to_text();
        assert_eq!(text.matches("a job was lost").count(), 1, "{text}");
        assert!(text.ends_with("user-check: number 7\n"), "{text}");
    }

    #[test]
    fn calls_that_only_check_the_recovery_come_last() {
        let mut timeline = timeline(40);
        timeline.calls[1..10].iter_mut().for_each(|call| call.probe = true);
        let text = timeline.to_text();
        assert!(text.contains("put key 10000000 ") && !text.contains("put key 9000000 "), "{text}");
    }

    #[test]
    fn a_short_run_is_shown_completely() {
        let text = timeline(3).to_text();
        assert!(text.contains("events shown 5 of 5"));
        assert!(text.contains("put key 1000000 -> "));
        assert_eq!(Timeline::default().to_text().lines().count(), HEAD_LINES);
    }
}
