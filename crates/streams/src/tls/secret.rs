//! The rules for the secrets of members and of clients.

use std::collections::BTreeSet;

/// What a refusal says about a secret that [ends with a newline](ends_with_newline).
pub const NEWLINE_HINT: &str =
    "ends with a newline, as files do, and so differs from the same text without one";

/// Checks that a secret can be used.
///
/// # Errors
///
/// What was found, and what is expected. Neither contains the secret.
pub fn check_secret(secret: &[u8]) -> Result<(), (String, String)> {
    match secret.len() {
        SIZE_MIN.. => Ok(()),
        size => Err((format!("{size} bytes"), format!("at least {SIZE_MIN}"))),
    }
}

/// Returns whether a secret is text that was read from a file with its line ending.
pub fn ends_with_newline(secret: &[u8]) -> bool {
    secret.is_ascii() && matches!(secret.last(), Some(b'\n' | b'\r'))
}

/// Returns why a secret is easy to guess, if that is obvious. Random bytes, and random text
/// in hexadecimal digits or Base64, pass.
pub fn weakness(secret: &[u8]) -> Option<&'static str> {
    let distinct: BTreeSet<u8> = secret.iter().copied().collect();
    if distinct.len() < DISTINCT_BYTES_MIN {
        return Some("it repeats a few characters");
    }
    let text = String::from_utf8_lossy(secret).to_lowercase();
    if WORDS_OF_EXAMPLES.iter().any(|word| text.contains(word)) {
        return Some("it contains a word that is common in examples");
    }
    let is_of_words = |byte: &u8| byte.is_ascii_lowercase() || b" -_.".contains(byte);
    secret.iter().all(is_of_words).then_some("it consists of words")
}

/// 128 random bits, too many for a brute-force search.
const SIZE_MIN: usize = 16;

/// 32 random hexadecimal digits contain fewer than 8 different ones once in ten million cases.
const DISTINCT_BYTES_MIN: usize = 8;

/// Words that tokens and passwords in tutorials and templates contain. Too long to occur in random
/// text.
const WORDS_OF_EXAMPLES: [&str; 9] =
    ["etcd", "cluster", "token", "secret", "passw", "example", "quorate", "changeme", "12345678"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_that_are_easy_to_guess_are_detected() {
        for weak in [
            "etcd-cluster-token-1",
            "my-etcd-cluster-01",
            "ClusterOfTheSecondFloor7",
            "aaaaaaaaaaaaaaaaaaaaaaaa",
            "correct horse battery staple",
        ] {
            assert!(weakness(weak.as_bytes()).is_some(), "{weak}");
        }
        for good in [
            "d41d8cd98f00b204e9800998ecf8427e",
            "1B2M2Y8AsgTpgAmY7PhCfg==",
            "4f9c2f9e-6d0e-4c39-9a5b-0f0a86d0f6c7",
        ] {
            assert_eq!(weakness(good.as_bytes()), None, "{good}");
        }
        assert_eq!(weakness(&(0..16).map(|byte| byte * 13).collect::<Vec<u8>>()), None);
    }
}
