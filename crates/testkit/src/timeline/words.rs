//! Readable texts for values of the simulator.

/// Returns the debug output of a value as plain words: `CrashAt { step: LogSynced }` becomes `crash
/// at: step log synced`. It works for every kind of value, including those of later versions.
///
/// Members have positions from 0 internally and numbers from 1 for people; `slot_fields` has the
/// names of fields that contain positions; `Member(0)` always is one.
pub(super) fn plain(debug: &str, slot_fields: &[&str]) -> String {
    let mut words: Vec<String> = Vec::new();
    let mut rest = debug;
    while let Some(first) = rest.chars().next() {
        let (token, after) = split_token(rest, first);
        rest = after;
        if first.is_alphabetic() {
            words.push(lower(token));
        } else if first.is_ascii_digit() || (first == '-' && token.len() > 1) {
            let slot = words.last().is_some_and(|word| is_slot(word, slot_fields));
            words.push(if slot { one_more(token) } else { short_duration(token) });
        } else if first == '"' {
            words.push(token.to_owned());
        }
    }
    drop_noise(&words).join(" ")
}

/// Splits off the first token: a word, a number with its unit, a quoted text, or one character.
fn split_token(text: &str, first: char) -> (&str, &str) {
    let end = if first.is_alphabetic() {
        text.find(|c: char| !c.is_alphanumeric() && c != '_')
    } else if first.is_ascii_digit() || first == '-' {
        let digits = text.char_indices().skip(1);
        let mut end = digits.filter(|(_, c)| !c.is_alphanumeric() && *c != '.');
        end.next().map(|(slot, _)| slot)
    } else if first == '"' {
        quoted_end(text)
    } else {
        Some(first.len_utf8())
    };
    text.split_at(end.unwrap_or(text.len()))
}

fn quoted_end(text: &str) -> Option<usize> {
    let mut escaped = false;
    for (slot, c) in text.char_indices().skip(1) {
        match c {
            '"' if !escaped => return Some(slot + 1),
            _ => escaped = c == '\\' && !escaped,
        }
    }
    None
}

fn is_slot(word: &str, slot_fields: &[&str]) -> bool {
    word == "member" || slot_fields.contains(&word)
}

fn one_more(token: &str) -> String {
    token.parse::<u64>().map_or_else(|_| token.to_owned(), |slot| (slot + 1).to_string())
}

/// Returns a duration with three digits; other numbers are unchanged.
fn short_duration(token: &str) -> String {
    let digits = token.trim_end_matches(|c: char| c.is_alphabetic());
    let unit = &token[digits.len()..];
    match (digits.parse::<f64>(), unit) {
        (Ok(value), "s" | "ms" | "µs" | "ns") if digits.len() > 4 => {
            let decimals = if value < 10.0 { 2 } else { usize::from(value < 100.0) };
            format!("{value:.decimals$}{unit}")
        }
        _ => token.to_owned(),
    }
}

/// Returns names such as `CompareAndSet` and `late_copy` as words.
fn lower(token: &str) -> String {
    let mut words = String::new();
    for c in token.chars() {
        if c == '_' {
            words.push(' ');
        } else if c.is_uppercase() {
            if !words.is_empty() {
                words.push(' ');
            }
            words.extend(c.to_lowercase());
        } else {
            words.push(c);
        }
    }
    words
}

/// Removes words without information: wrappers, and fields that are absent or false.
fn drop_noise(words: &[String]) -> Vec<&str> {
    let mut kept: Vec<&str> = Vec::new();
    for word in words {
        match word.as_str() {
            "some" | "target" => {}
            "none" | "false" => drop(kept.pop()),
            "true" => {}
            // The type within a variant of the same name.
            word if kept.last().is_some_and(|it| word.strip_suffix(" request") == Some(it)) => {}
            word => kept.push(word),
        }
    }
    kept
}

/// Returns a duration in a readable form: three digits and a unit.
pub(crate) fn duration(nanos: u64) -> String {
    let (value, unit) = match nanos {
        0..1_000 => return format!("{nanos} ns"),
        1_000..1_000_000 => (nanos as f64 / 1e3, "us"),
        1_000_000..1_000_000_000 => (nanos as f64 / 1e6, "ms"),
        _ => (nanos as f64 / 1e9, "s"),
    };
    let digits = if value < 10.0 { 2 } else { usize::from(value < 100.0) };
    format!("{value:.digits$} {unit}")
}

/// Returns a text in lines of at most `columns` characters, broken between words; it ends with an
/// ellipsis if it needs more than `lines_max` lines.
pub(super) fn wrap(text: &str, columns: usize, lines_max: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split_whitespace() {
        let mut rest = word;
        while !rest.is_empty() {
            let line = lines.last_mut().expect("there is one line at least");
            let used = line.chars().count();
            let (used, space) = if used == 0 { (0, "") } else { (used + 1, " ") };
            let room = columns.saturating_sub(used);
            let length = rest.chars().count();
            if length > room && used > 0 {
                lines.push(String::new());
                continue;
            }
            // A word that is longer than a line is broken.
            let end = rest.char_indices().nth(room.max(1)).map_or(rest.len(), |(end, _)| end);
            let (part, after) = rest.split_at(end);
            line.push_str(space);
            line.push_str(part);
            rest = after;
        }
    }
    if lines.len() > lines_max {
        lines.truncate(lines_max);
        if let Some(last) = lines.last_mut() {
            *last = cut_line(&format!("{last} …"), columns);
        }
    }
    lines
}

/// Returns a text cut to a number of characters, with an ellipsis if it was longer; white space
/// becomes one space.
pub(crate) fn cut(text: &str, columns: usize) -> String {
    cut_line(&text.split_whitespace().collect::<Vec<_>>().join(" "), columns)
}

/// Returns a line cut to a number of characters, with an ellipsis if it was longer.
pub(super) fn cut_line(line: &str, columns: usize) -> String {
    if line.chars().count() <= columns {
        return line.to_owned();
    }
    let mut kept: String = line.chars().take(columns.saturating_sub(1)).collect();
    kept.push('…');
    kept
}

/// Returns a line cut to a number of characters. It keeps what is nearest to its start, to its
/// result, and to the first mention of each word of `focus`. An ellipsis stands for each part that
/// is left out.
pub(super) fn cut_around(line: &str, focus: &[String], columns: usize) -> String {
    let letters: Vec<char> = line.chars().collect();
    if letters.len() <= columns {
        return line.to_owned();
    }
    let lower = line.to_ascii_lowercase();
    let mut anchors = Vec::from([std::ops::Range { start: 0, end: START_LENGTH }]);
    for word in focus.iter().map(|word| word.to_ascii_lowercase()).chain([" -> ".to_owned()]) {
        if let Some(start) = lower.find(&word) {
            let start = lower[..start].chars().count();
            anchors.push(start..start + word.chars().count());
        }
    }
    // What follows a word says more about it than what comes before.
    let distance = |position: usize| {
        let to = |anchor: &std::ops::Range<usize>| {
            (4 * anchor.start.saturating_sub(position)).max(position.saturating_sub(anchor.end))
        };
        anchors.iter().map(to).min()
    };
    let mut kept = Vec::from_iter(0..letters.len());
    kept.sort_by_cached_key(|position| distance(*position));
    kept.truncate(columns.saturating_sub(anchors.len()));
    kept.sort_unstable();
    let mut text = String::new();
    let mut next = 0;
    for position in kept {
        text.extend((position > next).then_some('…'));
        text.push(letters[position]);
        next = position + 1;
    }
    text.extend((next < letters.len()).then_some('…'));
    text
}

/// The start of a line says what kind of event it is.
const START_LENGTH: usize = 12;

/// Returns bytes as readable text: a long run of one character is shortened.
pub(super) fn bytes(bytes: &[u8]) -> String {
    cut_line(&long_bytes(bytes), 40)
}

/// Does the same with room for a path and two ids.
pub(crate) fn long_bytes(bytes: &[u8]) -> String {
    let end = bytes.iter().rposition(|byte| *byte != b'.').map_or(0, |last| last + 1);
    let text = String::from_utf8_lossy(&bytes[..end.min(1_000)]);
    cut(&text.escape_debug().to_string().replace("\\\"", "\""), 200)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_becomes_words() {
        let check =
            |debug, slot_fields: &[&str], words| assert_eq!(plain(debug, slot_fields), words);
        let crash = "CrashAt { target: Member(2), step: LogSynced, down: 1.5ms }";
        check(crash, &[], "crash at member 3 step log synced down 1.5ms");
        let cut = "Cut { from: 0, to: 1, lasting: 1.5ms, hold: false }";
        check(cut, &["from", "to"], "cut from 1 to 2 lasting 1.5ms");
        let request = "CompareAndSet { key: 1, expected: Absent }";
        check(request, &[], "compare and set key 1 expected absent");
        check("Range { first: 4, end: None, local: true }", &[], "range first 4 local");
        assert_eq!(plain(r#"Note { text: "a \" b, c" }"#, &[]), r#"note text "a \" b, c""#);
        assert_eq!(plain("Slept(-12, 149.035169ms, 1.5)", &[]), "slept -12 149ms 1.5");
        assert_eq!(plain("", &[]), "");
        assert_eq!(plain("\"never closed", &[]), "\"never closed");
    }

    #[test]
    fn durations_have_a_suitable_unit() {
        let texts = [0, 999, 1_500, 23_400_000, 345_000_000, 2_500_000_000].map(duration);
        assert_eq!(texts, ["0 ns", "999 ns", "1.50 us", "23.4 ms", "345 ms", "2.50 s"]);
    }

    #[test]
    fn texts_are_broken_between_words() {
        assert_eq!(wrap("one two\nthree", 8, 3), ["one two", "three"]);
        assert_eq!(wrap("äöüäöüä b", 3, 9), ["äöü", "äöü", "ä b"]);
        assert_eq!(wrap("one two three", 5, 2), ["one", "two …"]);
        assert_eq!(wrap("one three four", 5, 2), ["one", "thre…"]);
        assert_eq!(wrap("", 5, 2), [""]);
    }

    #[test]
    fn long_texts_are_cut_by_characters() {
        assert_eq!(cut("äöü\näöü", 5), "äöü …");
        assert_eq!(cut("short", 5), "short");
        let filler = "ä".repeat(100);
        let line = format!("put a={filler}, put seat-7=held, put b={filler} -> revision 9");
        let short = cut_around(&line, &["seat-7".to_owned()], 60);
        assert!(short.chars().count() <= 60, "{short}");
        assert!(["put a=", "seat-7=held", "-> revision 9"].iter().all(|part| short.contains(part)));
        assert_eq!(bytes(b"12......."), "12");
        assert_eq!(bytes(&[b'a', 0, 255]), "a\\0\u{fffd}");
    }
}
