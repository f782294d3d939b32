//! Sizes in bytes.

use std::fmt;

/// A size in bytes.
///
/// Printed with the largest binary unit that divides it.
///
/// ```
/// use quorate_types::ByteSize;
/// assert_eq!(ByteSize::kib(64).to_string(), "64 KiB");
/// assert_eq!(ByteSize::mib(1).bytes(), 1_048_576);
/// assert_eq!(ByteSize::new(1_500).to_string(), "1500 B");
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct ByteSize(u64);

impl ByteSize {
    /// Creates a size of `bytes` bytes.
    pub const fn new(bytes: u64) -> Self {
        Self(bytes)
    }

    /// Creates a size of `count` times 1,024 bytes.
    pub const fn kib(count: u64) -> Self {
        Self(count << 10)
    }

    /// Creates a size of `count` times 1,048,576 bytes.
    pub const fn mib(count: u64) -> Self {
        Self(count << 20)
    }

    /// Creates a size of `count` times 1,073,741,824 bytes.
    pub const fn gib(count: u64) -> Self {
        Self(count << 30)
    }

    /// Returns the number of bytes.
    pub const fn bytes(self) -> u64 {
        self.0
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (count, unit) = match self.0 {
            0 => (0, "B"),
            n if n % (1 << 30) == 0 => (n >> 30, "GiB"),
            n if n % (1 << 20) == 0 => (n >> 20, "MiB"),
            n if n % (1 << 10) == 0 => (n >> 10, "KiB"),
            n => (n, "B"),
        };
        write!(f, "{count} {unit}")
    }
}
/// The error for a text that is not a valid size.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ParseByteSizeError {
    text: String,
}

impl ParseByteSizeError {
    /// Returns `false`: the same text fails again.
    pub fn is_retryable(&self) -> bool {
        false
    }

    /// Returns `false`: parsing changes nothing.
    pub fn is_outcome_unknown(&self) -> bool {
        false
    }
}

impl fmt::Display for ParseByteSizeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "invalid size {:?}: expected a number and a unit such as B, KiB, MiB, GiB or Mi",
            self.text
        )
    }
}

impl std::error::Error for ParseByteSizeError {}

/// Parses the format in which [`ByteSize`] is displayed, with or without the space, and that of
/// Kubernetes.
///
/// | unit | bytes |
/// |---|---|
/// | none, `B` | 1 |
/// | `KiB`, `MiB`, `GiB`, `TiB`, or `Ki`, `Mi`, `Gi`, `Ti` | powers of 1,024 |
/// | `k`, `M`, `G`, `T` | powers of 1,000 |
///
/// A number with a unit may have a fraction, which is rounded up to a whole byte. `MB` and `m` are
/// refused, because programs differ in what they mean by them.
///
/// ```
/// use quorate_types::ByteSize;
/// assert_eq!("64 MiB".parse(), Ok(ByteSize::mib(64)));
/// assert_eq!("1.5Gi".parse(), Ok(ByteSize::mib(1_536)));
/// assert_eq!("512".parse(), Ok(ByteSize::new(512)));
/// assert!("64 MB".parse::<ByteSize>().is_err());
/// ```
impl std::str::FromStr for ByteSize {
    type Err = ParseByteSizeError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse_bytes(text).map(Self).ok_or_else(|| ParseByteSizeError { text: text.to_owned() })
    }
}

fn parse_bytes(text: &str) -> Option<u64> {
    let number_size = text.bytes().take_while(|it| it.is_ascii_digit() || *it == b'.').count();
    let (number, unit) = text.split_at(number_size);
    let unit: u128 = match unit.trim() {
        "" | "B" => 1,
        "KiB" | "Ki" => 1 << 10,
        "MiB" | "Mi" => 1 << 20,
        "GiB" | "Gi" => 1 << 30,
        "TiB" | "Ti" => 1 << 40,
        "k" => 1_000,
        "M" => 1_000_000,
        "G" => 1_000_000_000,
        "T" => 1_000_000_000_000,
        _ => return None,
    };
    let (whole, fraction) = match number.split_once('.') {
        Some(_) if unit == 1 => return None,
        Some(parts) => parts,
        None => (number, "0"),
    };
    let scale = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    let whole = u128::from(whole.parse::<u64>().ok()?);
    let fraction = u128::from(fraction.parse::<u64>().ok()?);
    (whole * unit + (fraction * unit).div_ceil(scale)).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_kubernetes_writes_them() {
        for (text, bytes) in [
            ("64Ki", 64 << 10),
            ("256Mi", 256 << 20),
            ("1Gi", 1 << 30),
            ("2 Ti", 2 << 40),
            ("500k", 500_000),
            ("256M", 256_000_000),
            ("1.05G", 1_050_000_000),
            ("0.1Ki", 103),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(text.parse(), Ok(ByteSize::new(bytes)), "{text}");
        }
    }

    #[test]
    fn ambiguous_and_malformed_sizes_are_refused() {
        let units = ["256m", "256MB", "256mi", "64K", "1e3", "Mi", ""];
        let numbers = ["1.5", "1.Gi", ".5Gi", "1.2.3Gi", "-1Mi", "+1Mi", "16777216Ti"];
        for text in units.into_iter().chain(numbers) {
            assert!(text.parse::<ByteSize>().is_err(), "{text}");
        }
    }
}
