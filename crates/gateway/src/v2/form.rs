//! Parameters of a request.

use bytes::Bytes;
use percent_encoding::percent_decode;

/// The parameters of a request: first those of the form in the body, then those of the query. The
/// first parameter with a given name is used.
#[derive(Debug, Default)]
pub(super) struct Form(Vec<(Bytes, Bytes)>);

/// A parameter with an invalid value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct InvalidParam;

impl Form {
    /// Parses parameters like Go's `net/http`, and returns its error texts.
    pub(super) fn read(body: &[u8], query: &str) -> Result<Self, String> {
        let mut form = Self::default();
        for pairs in [body, query.as_bytes()] {
            for pair in pairs.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty()) {
                if pair.contains(&b';') {
                    return Err("invalid semicolon separator in query".to_owned());
                }
                let end = pair.iter().position(|byte| *byte == b'=').unwrap_or(pair.len());
                let value = pair.get(end + 1..).unwrap_or_default();
                form.0.push((decode(&pair[..end])?, decode(value)?));
            }
        }
        Ok(form)
    }

    /// Returns the value of a parameter, if given.
    pub(super) fn get(&self, name: &str) -> Option<&Bytes> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    /// Returns the value of a parameter; empty if it is not given.
    pub(super) fn bytes(&self, name: &str) -> Bytes {
        self.get(name).cloned().unwrap_or_default()
    }

    pub(super) fn flag(&self, name: &str) -> Result<Option<bool>, InvalidParam> {
        self.get(name).map(|value| parse_flag(value).ok_or(InvalidParam)).transpose()
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, InvalidParam> {
        self.get(name).map(|value| parse_number(value).ok_or(InvalidParam)).transpose()
    }
}

fn parse_flag(value: &[u8]) -> Option<bool> {
    match value {
        b"1" | b"t" | b"T" | b"TRUE" | b"true" | b"True" => Some(true),
        b"0" | b"f" | b"F" | b"FALSE" | b"false" | b"False" => Some(false),
        _ => None,
    }
}

fn parse_number(value: &[u8]) -> Option<u64> {
    let is_plain = value.iter().all(u8::is_ascii_digit);
    std::str::from_utf8(value).ok().filter(|_| is_plain)?.parse().ok()
}

/// Decodes a name or value of a form.
fn decode(part: &[u8]) -> Result<Bytes, String> {
    let mut rest = part;
    while let Some(at) = rest.iter().position(|byte| *byte == b'%') {
        let escape = &rest[at..rest.len().min(at + 3)];
        if escape.len() < 3 || !escape[1..].iter().all(u8::is_ascii_hexdigit) {
            return Err(format!("invalid URL escape {:?}", String::from_utf8_lossy(escape)));
        }
        rest = &rest[at + 3..];
    }
    let part: Vec<u8> = part.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
    Ok(percent_decode(&part).collect::<Vec<u8>>().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_parsed_as_in_go() {
        let form = Form::read(b"value=a+b%26&ttl=", "value=other&dir=T&&wait&n=+1").unwrap();
        assert_eq!(form.get("value").unwrap(), "a b&");
        assert_eq!((form.bytes("ttl"), form.get("none")), (Bytes::new(), None));
        assert_eq!((form.flag("dir"), form.flag("none")), (Ok(Some(true)), Ok(None)));
        assert_eq!((form.flag("wait"), form.number("ttl")), (Err(InvalidParam), Err(InvalidParam)));
        assert_eq!(form.number("n"), Err(InvalidParam));
        for (query, reported) in [
            ("a=%zz1", "invalid URL escape \"%zz\""),
            ("%4", "invalid URL escape \"%4\""),
            ("a=1;b=2", "invalid semicolon separator in query"),
        ] {
            assert_eq!(Form::read(b"", query).unwrap_err(), reported);
        }
    }
}
