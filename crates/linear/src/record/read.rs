//! Detects the format of a text.

use super::{History, HistoryError, Problem, edn_events, json_events, log_events};

impl History {
    /// Reads a history in any supported format: JSON lines, EDN (a sequence of maps, or one list of
    /// them), or a log with the lines of `jepsen.util`. Events of Jepsen's nemesis, which have the
    /// process `:nemesis` instead of a number, are ignored.
    ///
    /// # Errors
    ///
    /// Returns a [`HistoryError`] with the line if the text has none of these formats, does not
    /// follow its format, or has events without growing numbers.
    pub fn read(text: &str) -> Result<Self, HistoryError> {
        let history = match first_line(text) {
            None => History::new(),
            Some((_, line)) if log_events::is_log(line) => log_events::read(text)?,
            Some((_, line)) if is_json(line) => json_events::read(text)?,
            Some((_, line)) if line.starts_with(['{', '[', '(', '#', ';']) => {
                edn_events::read(text)?
            }
            Some((line, _)) => return Err(HistoryError::new(line, Problem::UnknownFormat)),
        };
        for (position, pair) in history.events().windows(2).enumerate() {
            let before = pair[0].index;
            let index = pair[1].index;
            if index <= before {
                let line = history.line(position + 1);
                let problem = Problem::Order { index, before };
                return Err(HistoryError { line, column: None, problem });
            }
        }
        Ok(history)
    }
}

/// Returns the first line that is not blank.
fn first_line(text: &str) -> Option<(usize, &str)> {
    (1..).zip(text.lines().map(str::trim)).find(|(_, line)| !line.is_empty())
}

/// Returns whether a map begins like JSON: with a text as its key, followed by a colon.
fn is_json(line: &str) -> bool {
    let Some(rest) = line.strip_prefix('{').map(str::trim_start) else { return false };
    let Some(rest) = rest.strip_prefix('"') else { return rest.starts_with('}') };
    rest.split_once('"').is_some_and(|(_, rest)| rest.trim_start().starts_with(':'))
}
