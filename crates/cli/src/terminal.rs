//! Keys and values are any bytes. These functions keep a terminal from interpreting them.

/// Returns bytes as one line that a terminal shows and does not interpret.
pub(crate) fn escaped(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '"' | '\'' => text.push(letter),
                _ if letter.is_ascii() => {
                    text.extend((letter as u8).escape_ascii().map(char::from))
                }
                _ => text.extend(letter.escape_debug()),
            }
        }
        text += &chunk.invalid().escape_ascii().to_string();
    }
    text
}

/// Returns a text as it is, unless it has letters that a terminal may interpret.
pub(crate) fn without_controls(text: &str) -> String {
    if text.contains(is_control) { escaped(text.as_bytes()) } else { text.to_owned() }
}

/// Returns valid JSON as one line with the same meaning, and without such letters.
pub(crate) fn json_line(json: &str) -> String {
    let mut line = String::with_capacity(json.len() + 1);
    for letter in json.chars() {
        match letter {
            // JSON has these only between its tokens, and the other ones only in strings.
            '\n' | '\r' | '\t' => {}
            _ if is_control(letter) => line += &format!("\\u{:04x}", u32::from(letter)),
            _ => line.push(letter),
        }
    }
    line + "\n"
}

/// Control characters, line separators, and those that change the direction of the text.
fn is_control(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
