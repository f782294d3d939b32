//! The metrics of the usage of limited prefixes.

use quorate_client::monitoring::{MetricKind, MetricSet};
use quorate_kv_api::Usage;

/// Adds one sample of each metric for each prefix; that of a limit only if it is set.
pub(super) fn add_usage(all: &[Usage], set: &mut MetricSet) {
    let mut add = |name: &str, help: &str, value: fn(&Usage) -> Option<u64>| {
        let samples = all.iter().filter_map(|usage| Some((label(&usage.prefix), value(usage)?)));
        let mut samples = samples.peekable();
        if samples.peek().is_some() {
            set.add_labelled(
                MetricKind::Gauge,
                &format!("quorate_prefix_{name}"),
                help,
                "prefix",
                samples,
            );
        }
    };
    add("keys", "keys with the prefix", |usage| Some(usage.keys));
    add("keys_limit", "most keys allowed", |usage| usage.limits.keys_max);
    add("bytes", "size of the keys and values with the prefix", |usage| Some(usage.bytes));
    add("bytes_limit", "largest size allowed", |usage| usage.limits.bytes_max);
}

/// Returns a prefix as the value of a label. Bytes other than printable ASCII, and those that
/// have a meaning there, are written as in a URL.
fn label(prefix: &[u8]) -> String {
    let encode = |byte: &u8| match byte {
        b' '..=b'~' if !b"\"\\%".contains(byte) => char::from(*byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    prefix.iter().map(encode).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_prefix_cannot_end_its_label() {
        assert_eq!(super::label(b"a/\"} 1\n\\%\xff"), "a/%22} 1%0A%5C%25%FF");
    }
}
