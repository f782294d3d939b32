//! Replaces everything that two clusters cannot have in common: ids, addresses, times and sizes.

use std::collections::BTreeMap;

/// Replacements for the ids, addresses and versions of one cluster.
#[derive(Default)]
pub(crate) struct Names {
    texts: Vec<(String, String)>,
    ids: BTreeMap<u64, String>,
}

impl Names {
    /// Replaces `text` by `name` from now on.
    pub(crate) fn text(&mut self, text: &str, name: &str) {
        self.texts.push((text.to_owned(), name.to_owned()));
    }

    /// Replaces this id, which is written in hexadecimal digits, by `name` from now on.
    pub(crate) fn id(&mut self, id: &str, name: &str) {
        let id = u64::from_str_radix(id, 16).expect("ids are hexadecimal here");
        self.ids.insert(id, name.to_owned());
    }

    /// Restarts the numbering of unknown ids.
    pub(crate) fn count_anew(&mut self) {
        self.ids.retain(|_, name| !name.starts_with("<id "));
    }

    /// Returns the id with this name.
    pub(crate) fn id_of(&self, name: &str) -> String {
        let id = self.ids.iter().find_map(|(id, known)| (known == name).then_some(id));
        format!("{:x}", id.expect("only what has a name is asked for"))
    }

    /// Returns the text in a form that is equal for both clusters.
    pub(crate) fn plain(&mut self, text: &str, is_hexadecimal: bool) -> String {
        let mut plain = String::new();
        // Stack traces of a crashed program are never the same twice.
        let text = text.split("\ngoroutine ").next().unwrap_or_default();
        // etcdctl only sometimes has the time to log a call that it cancels itself.
        let is_shown = |line: &&str| !(line.contains("retrying of") && line.contains("Canceled"));
        for line in text.lines().filter(is_shown) {
            let mut line = readable(line);
            for (text, name) in &self.texts {
                line = line.replace(text, name);
            }
            line = self.named(&line, is_hexadecimal);
            for field in MEASURED {
                line = without_value(&line, field);
            }
            // Short ids are padded on the left.
            line = line.replace("Member  <", "Member <");
            if line.starts_with(['|', '+']) {
                line = squeezed(&line);
            }
            plain += &line;
            plain.push('\n');
        }
        plain
    }

    /// Replaces each id by a name: the first unknown one is `<id 0>`.
    fn named(&mut self, line: &str, is_hexadecimal: bool) -> String {
        let mut named = String::new();
        let mut rest = line;
        while let Some(start) = rest.find(|it: char| it.is_ascii_hexdigit()) {
            let (before, word) = rest.split_at(start);
            let end = word.find(|it: char| !it.is_ascii_alphanumeric()).unwrap_or(word.len());
            let (word, after) = word.split_at(end);
            named += before;
            // Some keys end with ids, which are hexadecimal in all output formats.
            named += &self.name(word, is_hexadecimal || before.ends_with('/'));
            rest = after;
        }
        named + rest
    }

    fn name(&mut self, word: &str, is_hexadecimal: bool) -> String {
        let decimal = word.parse().ok().filter(|_| word.len() >= DECIMAL_LEN_MIN);
        let hexadecimal =
            u64::from_str_radix(word, 16).ok().filter(|_| word.len() >= HEXADECIMAL_LEN_MIN);
        let known = [decimal, hexadecimal].into_iter().flatten().find_map(|id| self.ids.get(&id));
        if let Some(name) = known {
            return name.clone();
        }
        let id = if is_hexadecimal { hexadecimal } else { decimal.or(hexadecimal) };
        let Some(id) = id else { return word.to_owned() };
        let name = format!("<id {}>", self.ids.len());
        self.ids.insert(id, name.clone());
        name
    }
}

/// Decodes the base64 values of JSON.
pub(crate) fn readable(line: &str) -> String {
    let mut text = line.to_owned();
    for field in [r#""key":""#, r#""value":""#] {
        let mut parts = text.split(field);
        let mut result = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (bytes, after) = part.split_once('"').unwrap_or((part, ""));
            result += &format!("{field}{}\"{after}", String::from_utf8_lossy(&decode(bytes)));
        }
        text = result;
    }
    text
}

fn decode(base64: &str) -> Vec<u8> {
    let digit = |byte| match byte {
        b'A'..=b'Z' => Some(u32::from(byte - b'A')),
        b'a'..=b'z' => Some(u32::from(byte - b'a') + 26),
        b'0'..=b'9' => Some(u32::from(byte - b'0') + 52),
        b'+' => Some(62),
        b'/' => Some(63),
        _ => None,
    };
    let digits: Vec<u32> = base64.bytes().map_while(digit).collect();
    let bytes = digits.chunks(4).flat_map(|digits| {
        let bits = digits.iter().fold(0, |sum, digit| sum << 6 | digit);
        let bits = bits << (6 * (4 - digits.len()));
        bits.to_be_bytes().into_iter().skip(1).take(digits.len() - 1)
    });
    bytes.collect()
}

/// Removes a value that ends with a comma, a brace or the line.
fn without_value(line: &str, field: &str) -> String {
    let mut parts = line.split(field);
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find([',', '}']).unwrap_or(part.len());
        result += &format!("{field}_{}", &part[end..]);
    }
    result
}

/// Returns a line of a table or list without the content of these columns.
pub(crate) fn without_columns(line: &str, columns: &[usize]) -> String {
    let separator = if line.starts_with('|') { " | " } else { ", " };
    let kept = line.split(separator).enumerate();
    let kept = kept.map(|(slot, text)| if columns.contains(&slot) { "_" } else { text });
    kept.collect::<Vec<_>>().join(separator)
}

/// Removes the padding of a table.
fn squeezed(line: &str) -> String {
    let mut squeezed = String::new();
    for letter in line.chars() {
        if !([' ', '-'].contains(&letter) && squeezed.ends_with(letter)) {
            squeezed.push(letter);
        }
    }
    squeezed
}

/// Texts before values that are measured, or that count work which only one cluster does.
const MEASURED: [&str; 19] = [
    "remaining(",
    r#""TTL" : "#,
    r#""ttl":"#,
    r#""raft_term":"#,
    r#""raftTerm":"#,
    r#""raftIndex":"#,
    r#""raftAppliedIndex":"#,
    r#""dbSize":"#,
    r#""dbSizeInUse":"#,
    r#""took":"#,
    r#""ts":"#,
    r#""size":"#,
    r#""target":"#,
    r#""RaftTerm" : "#,
    r#""RaftIndex" : "#,
    r#""RaftAppliedIndex" : "#,
    r#""DBSize" : "#,
    r#""Took" : "#,
    "took = ",
];

/// Shorter decimal numbers are no ids.
const DECIMAL_LEN_MIN: usize = 14;
const HEXADECIMAL_LEN_MIN: usize = 12;
