//! The rules for the secrets of members and of clients.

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

/// 128 random bits, too many for a brute-force search.
const SIZE_MIN: usize = 16;
